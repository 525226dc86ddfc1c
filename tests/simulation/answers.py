"""What a broker that holds state answers when the core sends a check.

As in Kafka, Metadata and DescribeUserScramCredentials come from the image. ListOffsets, DescribeAcls and a begun login
come from what the broker has applied, and reveal neither a topic's id, nor an ACL's id, nor a password.
"""

from functools import partial

from tests.simulation.brokers import Listener
from tests.simulation.changes import ITERATIONS, SCRAM_SHA_256, acl_of, response_payload
from tests.simulation.checks import Checks
from tests.simulation.images import ACL, TOPIC, USER
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.cluster.checks.write_checks import BeginLogin
from tidegate.sidecar.core.cluster.ids import OWN
from tidegate.sidecar.core.exchanges.events import BrokerAnswered, NoAnswer

_DEBUGGING_REPLICA_ID = -2


class Answers(Checks):
    """Sends checks on the probe connection. A login, and a check as a client's principal, take a new connection.

    Attributes:
        without_offset_ms: when each broker last answered a check although it refused the sidecar's own login.
    """

    def __init__(self, driver):
        super().__init__(driver)
        self.without_offset_ms = {}
        self._in_flight = {}

    def written(self, request, name, response):
        note = request.note
        if note.planned.change is None:
            return super().written(request, name, response)
        return response_payload(note.planned.change, note.result, response.error_code)

    def ask(self, question):
        driver = self._driver
        if question.node_id not in driver.watched:
            return
        is_login = isinstance(question.check, BeginLogin)
        link = driver.probes.open_link(question.node_id)
        if is_login or question.identity != OWN:
            link = driver.connect(question.node_id, on_open=partial(self._send, question), on_end=self.connection_lost)
            self._in_flight[question.number] = link
        elif link is not None:
            self._in_flight[question.number] = link
            self._send(question, link)
        else:
            is_refused = driver.world.nodes[question.node_id].listener is Listener.REFUSING
            failure = NoAnswer.LOGIN_REFUSED if is_refused else NoAnswer.UNREACHABLE
            driver.handle(BrokerAnswered(question.number, failure))

    def connection_lost(self, link):
        for number in [number for number, its in self._in_flight.items() if its is link]:
            self._answered(number, NoAnswer.UNREACHABLE)

    def _send(self, question, link):
        def work(process, then):
            check = question.check
            name = "login" if isinstance(check, BeginLogin) else ApiKey(check.api_key).name
            self._driver.world.counts[f"checks by {name}"] += 1
            then(_ANSWERS[name](check, process))

        def on_response(answer):
            if question.node_id in self._driver.observer.refusing_login:
                self.without_offset_ms[question.node_id] = self._driver.clock.now_ms
            if link not in self._driver.probes.links:
                link.close()
            self._answered(question.number, answer)

        link.send(work, on_response)

    def _answered(self, number, answer):
        del self._in_flight[number]
        self._driver.clock.after(0.0, self._driver.handle, BrokerAnswered(number, answer))


def _metadata(check, process):
    assert check.request["allow_auto_topic_creation"] is False, "a check must not create a topic"

    def described(name):
        if (topic := process.image.get((TOPIC, name))) is None:
            return {"error_code": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "topic_id": bytes(16), "partitions": []}
        partitions = [
            {"error_code": 0, "partition_index": index, "leader_id": ids[0], "replica_nodes": ids, "isr_nodes": ids}
            for index, ids in enumerate(map(list, topic.replicas))
        ]
        return {"error_code": 0, "topic_id": topic.uuid, "partitions": partitions}

    return {"topics": [{"name": each["name"], **described(each["name"])} for each in check.request["topics"]]}


def _list_offsets(check, process):
    def error_code(name, index):
        log = process.held.get((TOPIC, name), {}).get(index)
        if log is None and (TOPIC, name) not in process.image:
            return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        needs_leader = check.request["replica_id"] != _DEBUGGING_REPLICA_ID
        if log is None or (needs_leader and log.replicas[index][0] != process.node_id):
            return ErrorCode.NOT_LEADER_OR_FOLLOWER
        return ErrorCode.NONE

    def listed(topic):
        indexes = (each["partition_index"] for each in topic["partitions"])
        return [{"partition_index": index, "error_code": error_code(topic["name"], index)} for index in indexes]

    return {"topics": [{"name": topic["name"], "partitions": listed(topic)} for topic in check.request["topics"]]}


def _describe_acls(check, process):
    wanted = check.request.get("resource_name_filter")
    acls = [acl_of(name) for kind, name in process.held if kind == ACL and wanted in (None, name)]
    return {"error_code": 0, "resources": [acl | {"acls": [acl]} for acl in acls]}


def _describe_credentials(check, process):
    def described(name):
        if (USER, name) not in process.image:
            return {"error_code": ErrorCode.RESOURCE_NOT_FOUND, "credential_infos": []}
        return {"error_code": 0, "credential_infos": [{"mechanism": SCRAM_SHA_256, "iterations": ITERATIONS}]}

    return {"error_code": 0, "results": [{"user": u["name"], **described(u["name"])} for u in check.request["users"]]}


def _begin_login(check, process):
    parts = process.held.get((USER, check.username))
    return {} if parts is None else {"salt": parts[0].salt, "iterations": ITERATIONS}


_ANSWERS = {
    ApiKey.METADATA.name: _metadata,
    ApiKey.LIST_OFFSETS.name: _list_offsets,
    ApiKey.DESCRIBE_ACLS.name: _describe_acls,
    ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS.name: _describe_credentials,
    "login": _begin_login,
}
