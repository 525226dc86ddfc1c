"""A client that looks for a coordinator."""

from dataclasses import replace

from tests.unit.sidecar.core.conversation import response_of
from tests.unit.sidecar.core.messages.sample_requests import payload_of
from tests.unit.sidecar.core.routing.writes.steps import patient
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.exchanges.events import ResponseReceived
from tidegate.sidecar.core.messages.disposition import plain_request
from tidegate.sidecar.core.routing.writes.coordinator_waits import REPEAT_AFTER_MS

FIND = ApiKey.FIND_COORDINATOR
GROUP, TRANSACTION, SHARE = range(3)
NOBODY = {"error_code": ErrorCode.COORDINATOR_NOT_AVAILABLE, "node_id": -1, "host": "", "port": -1}
ASKED, AGAIN, DELIVERED = ["ask 2: DescribeGroups"], ["send FindCoordinator upstream"], ["deliver"]


def broker(node_id=2):
    return {"node_id": node_id, "host": "sidecar", "port": 19100 + node_id}


def response(*found, version=4):
    """Names these coordinators, for the keys a, b and so on."""
    coordinators = [each | {"key": key} for key, each in zip("abc", found, strict=False)]
    return response_of(FIND, version, {**found[0], "coordinators": coordinators})


class Finder:
    """Clients of broker 1 look for coordinators; both brokers are at offset 10."""

    def __init__(self, talk=None, **settings):
        self.talk = talk or patient(**settings)

    def asks(self, key_type=GROUP, *, version=4, identity=0):
        payload = payload_of(FIND, version, {"key": "a", "coordinator_keys": ["a"], "key_type": key_type})
        self.client = self.talk.client(1, identity=identity)
        self.exchange = self.client.forward(replace(plain_request(FIND, version), payload=payload), 0, self.talk.now_ms)
        return self

    def gets(self, payload):
        return self.talk(ResponseReceived(self.client.upstream_responded(), payload))

    def finds(self, *found, key_type=GROUP, version=4):
        return self.asks(key_type, version=version).gets(response(*found, version=version))

    def finds_after_nobody(self):
        assert self.finds(NOBODY) + self.talk.wait(REPEAT_AFTER_MS) == AGAIN
        return self.gets(response(broker()))

    def coordinator_says(self, *errors, node_id=2):
        results = [{"error_code": ErrorCode[error]} for error in errors]
        return self.talk.answers(node_id, {"groups": results, "transaction_states": results})
