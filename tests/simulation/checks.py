"""Writes with real bodies, and what simulated brokers without state answer when the core asks for their objects.

These brokers pass a check exactly when they have applied the write. For brokers that hold state, see `answers`.
"""

from functools import cache
from math import inf

from tidegate.codec import encode_request, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import RequestHeader, ResponseHeader, encode_request_header, encode_response_header
from tidegate.sidecar.core.exchanges.events import BrokerAnswered, NoAnswer

ASK_MS = 2.0
"""How long a broker takes to answer a check."""


@cache
def request_payload(api_key, api_version, name):
    """A write that creates or deletes the topic of this name, or creates an ACL for it."""
    header = RequestHeader(api_key=api_key, api_version=api_version, correlation_id=0, client_id="")
    body = {"topics": [{"name": name}], "topic_names": [name], "creations": [{"resource_name": name}]}
    # No read shows a config of this type, so the core sends no checks for AlterConfigs.
    body["resources"] = [{"resource_type": 0, "resource_name": name}]
    return encode_request_header(header) + encode_request(api_key, api_version, body)


@cache
def response_payload(api_key, api_version, name, error_code):
    header = encode_response_header(ResponseHeader(correlation_id=0), api_key, api_version)
    result = {"name": name, "error_code": error_code}
    body = {"topics": [result], "responses": [result], "results": [result]}
    return header + encode_response(api_key, api_version, body)


class Checks:
    """Answers on the probe connections, so only the process that the core knows can respond.

    Attributes:
        offsets: of each object whose write was committed, by name.
        deleted: the offset at which a topic was deleted again, by name.
        untold: the names whose writes only the log head can locate, because a broker could not be asked, or because an
            older object looks the same.
    """

    def __init__(self, driver):
        self._driver = driver
        self.offsets = {}
        self.deleted = {}
        self.untold = set()

    def written(self, request, name, response):
        """Records the object of a write; returns the payload of the response."""
        if response.offset >= 0 and request.api_key != ApiKey.DELETE_TOPICS:
            self.offsets[name] = max(response.offset, self.offsets.get(name, 0))
        if request.api_key == ApiKey.ALTER_CONFIGS or request.note.planned.recreates:
            self.untold.add(name)
        return response_payload(request.api_key, request.api_version, name, response.error_code)

    def ask(self, question):
        self._driver.clock.after(ASK_MS, self._respond, question)

    def connection_lost(self, link):
        """Fails the checks in flight on a connection. These checks need none."""

    def _respond(self, question):
        driver = self._driver
        broker = driver.core.cluster.view.brokers.get(question.node_id)
        if not driver.dead and broker is not None:
            process = driver.process_of.get((broker.node_id, broker.incarnation))
            is_alive = process is not None and process.alive
            answer = self._answer(question.check, process) if is_alive else NoAnswer.UNREACHABLE
            driver.handle(BrokerAnswered(question.number, answer))

    def _answer(self, check, process):
        name = check.request.get("resource_name_filter") or check.request["topics"][0]["name"]
        offset = self.offsets.get(name, inf)
        if (offset + process.node_id) % 5 == 0:
            self._driver.world.counts["checks unsupported"] += 1
            self.untold.add(name)
            return NoAnswer.UNSUPPORTED
        is_shown, has_effect = process.visible >= offset, process.effective >= offset
        self._driver.world.counts[f"checks {'passed' if has_effect else 'too early'}"] += 1
        if check.api_key == ApiKey.DESCRIBE_ACLS:
            return {"error_code": 0, "resources": [{}] * has_effect}
        if check.api_key == ApiKey.LIST_OFFSETS:
            error_code = 0 if has_effect else ErrorCode.NOT_LEADER_OR_FOLLOWER
            return {"topics": [{"name": name, "partitions": [{"partition_index": 0, "error_code": error_code}]}]}
        if not is_shown or process.visible >= self.deleted.get(name, inf):
            return {"topics": [{"name": name, "error_code": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "partitions": []}]}
        # Every broker has a replica, as the leader or as a follower.
        replicas = sorted(self._driver.world.nodes)
        leader_id = replicas[offset % len(replicas)]
        partitions = [{"partition_index": 0, "leader_id": leader_id, "replica_nodes": replicas, "isr_nodes": []}]
        return {"topics": [{"name": name, "error_code": 0, "partitions": partitions}]}
