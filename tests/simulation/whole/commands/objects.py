"""The objects that a command writes, besides the topics and configs of `Register`. The value 0 means absent."""

from dataclasses import dataclass

from tests.simulation.whole.logins import create_scram_user
from tidegate.codec.api_keys import ApiKey

_ANN = {"entity_type": "user", "entity_name": "ann"}


@dataclass(frozen=True)
class Acl:
    """Lets a user read a group. No client of the simulation uses groups."""

    user: str
    group: str
    kind = "acl"

    def filter(self):
        return _of_user(self.user) | {"resource_name_filter": self.group}

    def read(self):
        return ApiKey.DESCRIBE_ACLS, 3, self.filter()

    def value_in(self, response):
        return int(bool(response["resources"]))


@dataclass(frozen=True)
class Quota:
    """One key of a user's quota."""

    key: str
    kind = "quota"

    def read(self):
        components = [{"entity_type": "user", "match_type": 0, "match": "ann"}]
        return ApiKey.DESCRIBE_CLIENT_QUOTAS, 1, {"components": components, "strict": True}

    def value_in(self, response):
        values = (value for entry in response["entries"] for value in entry["values"])
        return next((int(each["value"]) for each in values if each["key"] == self.key), 0)


@dataclass(frozen=True)
class Credential:
    """One mechanism of a SCRAM user. The value is the number of iterations."""

    user: str
    mechanism: int = 1
    kind = "credential"

    def read(self):
        return ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS, 0, {"users": [{"name": self.user}]}

    def value_in(self, response):
        infos = response["results"][0]["credential_infos"]
        return next((each["iterations"] for each in infos if each["mechanism"] == self.mechanism), 0)


@dataclass(frozen=True)
class ConfigKey:
    """One key of the old topic's config."""

    key: str
    kind = "config"

    def read(self):
        resource = {"resource_type": 2, "resource_name": "old", "configuration_keys": [self.key]}
        return ApiKey.DESCRIBE_CONFIGS, 3, {"resources": [resource]}

    def value_in(self, response):
        return next((int(each["value"]) for each in response["results"][0]["configs"] if each["config_source"] == 1), 0)


@dataclass(frozen=True)
class Step:
    """One request, which sets some objects of one kind to a value.

    Attributes:
        is_broad: the request deletes ACLs by their principal, or replaces all configs of the topic.
    """

    objects: tuple
    value: int
    is_broad: bool = False

    def request(self):
        objects, value = self.objects, self.value
        match objects[0]:
            case Acl() if value:
                acl = {
                    "resource_type": 3,
                    "resource_pattern_type": 3,
                    "host": "*",
                    "operation": 3,
                    "permission_type": 3,
                }
                acls = [acl | {"principal": f"User:{each.user}", "resource_name": each.group} for each in objects]
                return ApiKey.CREATE_ACLS, 3, {"creations": acls}
            case Acl(user):
                filters = [_of_user(user)] if self.is_broad else [each.filter() for each in objects]
                return ApiKey.DELETE_ACLS, 3, {"filters": filters}
            case Quota():
                changes = [{"key": each.key, "value": value, "remove": not value} for each in objects]
                return ApiKey.ALTER_CLIENT_QUOTAS, 1, {"entries": [{"entity": [_ANN], "ops": changes}]}
            case Credential():
                (new,) = create_scram_user()[2]["upsertions"]
                names = [{"name": each.user, "mechanism": each.mechanism} for each in objects]
                upsertions = [new | name | {"iterations": value} for name in names]
                return (
                    ApiKey.ALTER_USER_SCRAM_CREDENTIALS,
                    0,
                    {"upsertions": upsertions} if value else {"deletions": names},
                )
            case ConfigKey():
                configs = [{"name": each.key, "value": str(value)} for each in objects]
                resources = [{"resource_type": 2, "resource_name": "old", "configs": configs}]
                if self.is_broad:
                    return ApiKey.ALTER_CONFIGS, 2, {"resources": resources}
                for config in configs:
                    config["config_operation"] = int(not value)
                return ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, {"resources": resources}
        api_key, version, body = objects[0].write(value, 30_000)
        if "topics" in body:
            # Every broker gets a replica of a new topic.
            body["topics"] = [body["topics"][0] | {"name": each.topic, "replication_factor": 3} for each in objects]
        return api_key, version, body


def _of_user(user):
    anything = {"resource_type_filter": 3, "resource_name_filter": None, "pattern_type_filter": 3, "host_filter": None}
    return anything | {"principal_filter": f"User:{user}", "operation": 1, "permission_type": 1}
