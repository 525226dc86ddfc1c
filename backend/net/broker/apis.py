"""Handles the requests of a broker's clients. A request can carry a consistency token in its ConsistencyState field
(KIP-1243). The token is a metadata offset that the broker must reach before it responds.

    1  decode the request
    2  cluster id of another cluster        -> INCONSISTENT_CLUSTER_ID
    3  token above the broker's offset      -> wait; STALE_METADATA on timeout
       no token, but linearizable reads     -> wait for a high watermark confirmed after the request's arrival;
                                               on timeout, as `codec.timeouts` says
    4  build the response, then read the broker's metadata offset, then encode the header

The order of step 4 matters. The offset in the response header may be newer than the response body, but not older.
Otherwise the consistency token would cover less than the client has seen. This module uses the images, the controller
and the quorum only through values and interfaces, and knows no socket.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping
from typing import Any, Final, final

from tidegate.backend.metadata.access.client import ANONYMOUS_CLIENT, Client
from tidegate.backend.metadata.access.cluster_access import cluster_authorization_error
from tidegate.backend.metadata.error_responses import error_response
from tidegate.backend.metadata.image.image import Image
from tidegate.backend.metadata.image.records import Batch
from tidegate.backend.metadata.reads.cluster import describe_cluster
from tidegate.backend.metadata.reads.dispatch import handle_read
from tidegate.backend.metadata.reads.reader import Reader
from tidegate.backend.metadata.reads.records import NO_RECORDS, final_error
from tidegate.backend.metadata.writes.write import WriteRequest
from tidegate.backend.net.broker.missing_topics import MissingTopics
from tidegate.backend.net.broker.publication import Publication
from tidegate.backend.net.broker.state_check import EFFECTIVE_APIS, GATED_APIS, MESSAGES, StateCheck, check_state
from tidegate.backend.net.controller.active_controller import ActiveController
from tidegate.backend.net.controller.channel import ControllerUnavailable
from tidegate.backend.net.listener.api_versions import api_versions, unsupported_api_versions
from tidegate.backend.net.listener.encoding import decode_body, encode_body
from tidegate.backend.net.listener.listener import CloseWithoutResponse, ResetWithoutResponse
from tidegate.backend.net.listener.node_info import NodeInfo, reader_for
from tidegate.backend.net.listener.security import NO_SECURITY, Security
from tidegate.backend.net.listener.supported_apis import SUPPORTED_APIS, HandledBy, api_version_ranges
from tidegate.backend.net.quorum.describe_quorum import describe_quorum
from tidegate.backend.net.quorum.turns import in_turns
from tidegate.backend.raft.interfaces import HighWatermarkUnconfirmed, Observer
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import STALE_METADATA, ConsistencyState
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import (
    RequestHeader,
    ResponseHeader,
    encode_response_header,
    peek_request,
    read_request_header,
)
from tidegate.codec.pausing import Pausing
from tidegate.codec.software import Software
from tidegate.codec.timeouts import ClusterFacts, ends_by_reset, timeout_response

log = logging.getLogger("tidegate.broker")

NO_OFFSET: Final = -1

Body = Mapping[str, Any]
Read = Callable[[int, int, Body, Reader], Pausing[dict[str, Any]]]


@final
class BrokerApis:
    """Handles the requests of one broker.

    Args:
        state_wait_ms: How long a request may wait for the broker to reach its consistency token. With 0, the broker
            responds at once.
        security: The authorizer and the settings for delegation tokens.
        linearizable: Whether reads without a consistency token include everything committed before they arrived.
        read: Builds the responses that come from the metadata image.
        is_topic_coming: Returns whether a topic has been created that the image does not have yet.
    """

    def __init__(
        self,
        node_info: NodeInfo,
        publication: Publication,
        observer: Observer[Batch, Image],
        controller: ActiveController,
        *,
        state_wait_ms: int,
        security: Security = NO_SECURITY,
        linearizable: bool = False,
        read: Read = handle_read,
        is_topic_coming: Callable[[str], bool] = lambda _: False,
        missing_topics: MissingTopics | None = None,
    ) -> None:
        self._node_info = node_info
        self._publication = publication
        self._observer = observer
        self._controller = controller
        self._state_wait_ms = state_wait_ms
        self._security = security
        self._linearizable = linearizable
        self._read = read
        self._is_topic_coming = is_topic_coming
        self._missing_topics = missing_topics or MissingTopics()
        self._long_requests = asyncio.Lock()
        self._explained: set[int] = set()

    def check_version(self, api_key: int, api_version: int) -> None:
        """Raise `CloseWithoutResponse` if the broker does not support this version of the API.

        Raises:
            CloseWithoutResponse: The API or the version is not supported.
        """
        api = SUPPORTED_APIS.get(api_key)
        if api is None:
            raise CloseWithoutResponse(f"unsupported API key {api_key}")
        if not api.min_version <= api_version <= api.max_version:
            name = ApiKey(api_key).name
            raise CloseWithoutResponse(
                f"unsupported {name} v{api_version}; supported: v{api.min_version}-{api.max_version}"
            )

    async def handle(
        self,
        payload: bytes,
        client: Client = ANONYMOUS_CLIENT,
        *,
        reads_tags: bool = True,
        software: Software = Software.OTHER,
    ) -> bytes:
        """Handle one request, and return the payload of the response.

        Args:
            reads_tags: Whether the client can read tagged fields in a response header. If not, the response has a
                ConsistencyState only if the request has one, which a sidecar has added.
            software: The client's library. It decides how a linearizable read fails on a timeout, and which error codes
                are used.

        Raises:
            CloseWithoutResponse: The API or version is not supported, a linearizable read has timed out, or records
                were sent with `acks=0`.
            CodecError: The request is malformed.
        """
        api_key, api_version, correlation_id = peek_request(payload)
        if api_key == ApiKey.API_VERSIONS and not 0 <= api_version <= SUPPORTED_APIS[api_key].max_version:
            return unsupported_api_versions(correlation_id)
        self.check_version(api_key, api_version)
        header, at = read_request_header(payload)
        request = await in_turns(decode_body(api_key, api_version, payload, at), self._long_requests)
        arrival = asyncio.get_running_loop().time()
        offset = NO_OFFSET
        error = await self._wait_for_state(header, arrival)
        if error == ErrorCode.REQUEST_TIMED_OUT:
            response = self._timed_out(header, request, client, software)
        elif error:
            response = error_response(api_key, api_version, request, error, MESSAGES[error])
        else:
            try:
                response, offset = await self._respond(header, request, client, software)
            except ControllerUnavailable as timeout:
                response = error_response(api_key, api_version, request, ErrorCode.REQUEST_TIMED_OUT, str(timeout))
        body = await in_turns(encode_body(api_key, api_version, response), self._long_requests)
        # Read the offset only after the body is built. See step 4 in the module's docstring.
        position = ConsistencyState(
            cluster_id=self._node_info.cluster_id, consistency_token=max(self._publication.offset, offset)
        )
        state = position if reads_tags or header.consistency_state is not None else None
        response_header = ResponseHeader(correlation_id=correlation_id, consistency_state=state)
        return encode_response_header(response_header, api_key, api_version) + body

    async def _wait_for_state(self, header: RequestHeader, arrival: float) -> int:
        """Wait until the broker has reached the metadata offset that the request requires, if it requires one. Return 0
        on success, and otherwise a Kafka error code.
        """
        state = header.consistency_state
        publication = self._publication
        if self._linearizable and header.api_key in GATED_APIS and (state is None or state.consistency_token < 0):
            if state is not None and state.cluster_id not in (None, self._node_info.cluster_id):
                return ErrorCode.INCONSISTENT_CLUSTER_ID
            return await self._wait_for_committed(header.api_key, arrival + self._state_wait_ms / 1000)
        image = publication.effective if header.api_key in EFFECTIVE_APIS else publication.image
        check = check_state(state, header.api_key, self._node_info.cluster_id, image.highest_offset)
        if check is StateCheck.PROCEED or state is None:
            return ErrorCode.NONE
        if check is StateCheck.WRONG_CLUSTER:
            return ErrorCode.INCONSISTENT_CLUSTER_ID
        if self._state_wait_ms == 0:
            return STALE_METADATA
        token = state.consistency_token
        wait = publication.wait_effective if header.api_key in EFFECTIVE_APIS else publication.wait_published
        reached = await self._reach_token(token, wait(token), arrival + self._state_wait_ms / 1000)
        return ErrorCode.NONE if reached else STALE_METADATA

    async def _wait_for_committed(self, api_key: int, deadline: float) -> int:
        """Wait until the broker has every metadata record that was committed before this call (KIP-650). Return 0 on
        success, or REQUEST_TIMED_OUT.
        """
        wait = self._publication.wait_effective if api_key in EFFECTIVE_APIS else self._publication.wait_published
        try:
            async with asyncio.timeout_at(deadline):
                head = await self._observer.confirmed_high_watermark()
                await wait(head.offset)
        except (TimeoutError, HighWatermarkUnconfirmed):
            return ErrorCode.REQUEST_TIMED_OUT
        return ErrorCode.NONE

    def _timed_out(self, header: RequestHeader, request: Body, client: Client, software: Software) -> dict[str, Any]:
        """Return the error response for a read that timed out while it waited for the broker to get the latest
        committed metadata.

        Only a linearizable read waits in this way.

        Raises:
            CloseWithoutResponse: An error response is not safe, because some clients would mistake it for a result,
                such as an empty list of topics.
        """
        described = describe_cluster(0, {"include_cluster_authorized_operations": False}, self._reader(client))
        cluster = ClusterFacts(
            cluster_id=self._node_info.cluster_id,
            controller_id=described["controller_id"],
            brokers=tuple((b["broker_id"], b["host"], b["port"], b["rack"]) for b in described["brokers"]),
        )
        reason = f"the quorum has no leader, or this broker has not caught up with it within {self._state_wait_ms} ms"
        response = timeout_response(header.api_key, header.api_version, request, cluster, reason, software)
        if response is None:
            close = ResetWithoutResponse if ends_by_reset(software) else CloseWithoutResponse
            raise close(f"a linearizable read has timed out: {reason}")
        return response

    async def _reach_token(self, token: int, reached: asyncio.Future[None], deadline: float) -> bool:
        """Wait until the broker's metadata offset reaches `token`, and return whether that happened before the
        deadline.

        Return False early if the metadata log does not contain that offset.
        """
        checking = asyncio.ensure_future(self._may_exist(token))
        try:
            async with asyncio.timeout_at(deadline):
                await asyncio.wait((reached, checking), return_when=asyncio.FIRST_COMPLETED)
                if not reached.done() and not checking.result():
                    return False
                await reached
                return True
        except TimeoutError:
            return False
        finally:
            reached.cancel()
            checking.cancel()

    async def _may_exist(self, token: int) -> bool:
        """Return whether the metadata offset `token` is possibly committed. This asks the quorum's leader, and returns
        False only if `token` is beyond the leader's last committed offset.

        If the quorum does not respond, the result is True.
        """
        try:
            head = await self._observer.confirmed_high_watermark()
        except HighWatermarkUnconfirmed:
            return True
        return head.offset >= token

    async def _respond(
        self, header: RequestHeader, request: Body, client: Client, software: Software
    ) -> tuple[dict[str, Any], int]:
        """Process a request, and return the response body and a metadata offset. If the broker called the controller,
        this offset is the last committed offset that the controller reported. Otherwise the offset is `NO_OFFSET`.
        """
        match SUPPORTED_APIS[header.api_key].handled_by:
            case HandledBy.IMAGE:
                reading = self._from_image(header, request, client, software)
                return await in_turns(reading, self._long_requests), NO_OFFSET
            case HandledBy.NOBODY:
                return self._refuse(header, request, software), NO_OFFSET
            case HandledBy.CONTROLLER:
                result = await self._controller.write(
                    WriteRequest(
                        api_key=header.api_key,
                        api_version=header.api_version,
                        body=request,
                        client=client,
                        broker_id=self._node_info.node_id,
                    )
                )
                return result.response, result.offset
            case HandledBy.LEADER:
                access = self._reader(client).access
                refused = cluster_authorization_error(header.api_key, header.api_version, request, access)
                if refused is not None:
                    return refused, NO_OFFSET
                state = await self._controller.describe()
                response = describe_quorum(request, state, self._node_info.controllers)
                return response, state.high_watermark - 1
            case HandledBy.CONNECTION:
                image = self._publication.image
                return api_versions(header.api_version, request, api_version_ranges(), image), NO_OFFSET

    def _from_image(
        self, header: RequestHeader, request: Body, client: Client, software: Software
    ) -> Pausing[dict[str, Any]]:
        response = yield from self._read(header.api_key, header.api_version, request, self._reader(client))
        if header.api_key == ApiKey.FIND_COORDINATOR:
            self._log_first_refusal(header.api_key, "has refused a client of a group or transaction")
        elif header.api_key == ApiKey.METADATA and request.get("allow_auto_topic_creation"):
            response["topics"] = (self._note_missing(topic, header.client_id, software) for topic in response["topics"])
        return response

    def _note_missing(self, topic: dict[str, Any], client_id: str | None, software: Software) -> Body:
        """Log a warning if a client keeps asking for a topic that does not exist. Return `topic`, which is one entry of
        a Metadata response.

        If `MissingTopics.refuses` is set, the entry also gets an error that the client does not retry.
        """
        if topic["error_code"] != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            return topic
        name = topic["name"]
        now_ms = asyncio.get_running_loop().time() * 1000
        if self._missing_topics.is_overdue(client_id, name, now_ms) and not self._is_topic_coming(name):
            self._log_first_refusal(
                ApiKey.METADATA, f"does not create the missing topic {name}, which a client keeps asking for"
            )
            if self._missing_topics.refuses:
                topic["error_code"] = final_error(ErrorCode.INVALID_TOPIC_EXCEPTION, client_id, software)
        return topic

    def _refuse(self, header: RequestHeader, request: Body, software: Software) -> dict[str, Any]:
        """Return the error response to a Produce or Fetch request. This broker stores no records, so it refuses both.

        Raises:
            CloseWithoutResponse: The producer uses `acks=0`, and so expects no response. Kafka also reports errors to
                such a producer by closing the connection.
        """
        if header.api_key == ApiKey.FETCH:
            who, code = "a consumer", final_error(ErrorCode.INVALID_REQUEST, header.client_id, software)
        elif request["acks"] == 0:
            raise CloseWithoutResponse(NO_RECORDS)
        else:
            who, code = "a producer", ErrorCode.POLICY_VIOLATION
        self._log_first_refusal(header.api_key, f"has refused {who}")
        return error_response(header.api_key, header.api_version, request, code, NO_RECORDS)

    def _log_first_refusal(self, api_key: int, what: str) -> None:
        """Log why a request was refused, but only once for each API.

        The log line is needed because many clients show only the name of the error code.
        """
        if api_key not in self._explained:
            self._explained.add(api_key)
            log.warning("broker %d %s. %s", self._node_info.node_id, what, NO_RECORDS)

    def _reader(self, client: Client) -> Reader:
        published = self._publication
        return reader_for(self._node_info, self._security, client, image=published.image, effective=published.effective)
