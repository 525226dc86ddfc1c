"""Handles the requests to a controller's listener, from other nodes and from Kafka's tools.

    Vote, BeginQuorumEpoch, EndQuorumEpoch, Fetch, FetchSnapshot    the replica
    DescribeQuorum                                                  the replica, if a majority confirms that it leads
    BrokerRegistration, BrokerHeartbeat, Envelope, writes           the active controller
    DescribeCluster, DescribeConfigs, DescribeAcls, ApiVersions     every controller

Only nodes may send the requests of the quorum and of brokers, and the principals in their forwarded requests are
trusted: Kafka's ClusterAction on the cluster. Kafka's tools send the others with `--bootstrap-controller` (KIP-919), as
the principal of their certificate. If the brokers have logins, a tool without a certificate is refused. This module
calls the replica and the controller, and uses no socket.
"""

import asyncio
from collections.abc import Mapping
from typing import Any, Final, final

from tidegate.backend.metadata.access.authorizer import AclOperation
from tidegate.backend.metadata.access.client import ANONYMOUS, Client
from tidegate.backend.metadata.access.cluster_access import cluster_authorization_error
from tidegate.backend.metadata.error_responses import error_response
from tidegate.backend.metadata.reads.dispatch import handle_read
from tidegate.backend.metadata.reads.reader import Reader
from tidegate.backend.metadata.writes.write import WriteRequest
from tidegate.backend.net.controller.active_controller import NotRegistered, StaleBrokerEpoch
from tidegate.backend.net.controller.attempts import read_attempt
from tidegate.backend.net.controller.controller import Controller
from tidegate.backend.net.controller.envelope import broker_of, unwrap, wrap_response
from tidegate.backend.net.controller.peers import Network
from tidegate.backend.net.controller.registration_wire import read_registration
from tidegate.backend.net.listener.api_versions import MAX_VERSION, MIN_VERSION, api_versions, unsupported_api_versions
from tidegate.backend.net.listener.encoding import decode_body, encode_body
from tidegate.backend.net.listener.listener import (
    FRAME_BYTES_MAX,
    CloseAfterResponse,
    CloseWithoutResponse,
    ConnectionInfo,
)
from tidegate.backend.net.listener.node_info import NodeInfo, reader_for
from tidegate.backend.net.listener.security import NO_SECURITY, Security
from tidegate.backend.net.listener.supported_apis import SUPPORTED_APIS, HandledBy
from tidegate.backend.net.quorum.describe_quorum import describe_quorum
from tidegate.backend.net.quorum.driver import Driver, ReplicaStopped
from tidegate.backend.net.quorum.requests import ACCEPTED_VERSIONS, InvalidRequest, read_request, top_level_error
from tidegate.backend.net.quorum.responses import response_body
from tidegate.backend.net.quorum.turns import in_turns
from tidegate.backend.raft.interfaces import NotLeader
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import (
    RequestHeader,
    ResponseHeader,
    encode_response_header,
    peek_request,
    read_request_header,
)
from tidegate.codec.pausing import Pausing, finish

Body = Mapping[str, Any]

WRITES: Final = frozenset(key for key, offer in SUPPORTED_APIS.items() if offer.handled_by is HandledBy.CONTROLLER)
READS: Final = frozenset({ApiKey.DESCRIBE_CONFIGS, ApiKey.DESCRIBE_ACLS})
VERSIONS: Final[Mapping[int, tuple[int, int]]] = {
    **ACCEPTED_VERSIONS,
    **{key: (SUPPORTED_APIS[key].min_version, SUPPORTED_APIS[key].max_version) for key in (*WRITES, *READS)},
    ApiKey.API_VERSIONS: (MIN_VERSION, MAX_VERSION),
    ApiKey.DESCRIBE_QUORUM: (0, 2),
    ApiKey.BROKER_REGISTRATION: (0, 4),
    ApiKey.BROKER_HEARTBEAT: (0, 2),
    ApiKey.ENVELOPE: (0, 0),
    ApiKey.DESCRIBE_CLUSTER: (0, 2),
}
"""Minimum and maximum version of each API that a controller supports."""
CLUSTER_ACTIONS: Final = frozenset(
    {*ACCEPTED_VERSIONS, ApiKey.BROKER_REGISTRATION, ApiKey.BROKER_HEARTBEAT, ApiKey.ENVELOPE}
)
"""The APIs that only nodes may use."""

BROKER_ENDPOINT: Final = 1
CONTROLLER_ENDPOINT: Final = 2
OPERATIONS_OMITTED: Final = -(2**31)
_NOT_CONTROLLER: Final = "This controller is not the active one."
_NOT_LEADER: Final = "This controller does not lead the quorum, or no majority confirms that it does."
_NO_LOGIN: Final = (
    "The brokers have logins, and this controller's port has none. Connect to a broker instead (--bootstrap-server), "
    "or set quorum.ssl in the backend's configuration and present a certificate."
)


@final
class ControllerRequestHandler:
    """Handles the requests of one connection to a controller."""

    frame_bytes_max = FRAME_BYTES_MAX

    def __init__(self, apis: "ControllerApis", network: Network, connection: ConnectionInfo) -> None:
        self._apis = apis
        self._network = network
        self._connection = connection

    async def handle(self, payload: bytes) -> bytes:
        """Handle one request of this connection, and return the encoded response."""
        is_node = self._network.is_node(self._connection.subject)
        return await self._apis.handle(payload, self._connection.client, is_node=is_node)


@final
class ControllerApis:
    """Handles the requests of one controller's listener."""

    def __init__(
        self, node_info: NodeInfo, driver: Driver, controller: Controller, security: Security = NO_SECURITY
    ) -> None:
        self._node_info = node_info
        self._driver = driver
        self._controller = controller
        self._security = security
        self._long_requests = asyncio.Lock()

    async def handle(self, payload: bytes, client: Client, *, is_node: bool) -> bytes:
        """Handle one request, and return the encoded response.

        Args:
            payload: The request.
            client: The client, whom ACLs match unless it forwards a request.
            is_node: Whether the client is a node.

        Raises:
            CloseAfterResponse: Only nodes may send this request.
            CloseWithoutResponse: The API or version is not supported, or the node is stopping.
            CodecError: The request is malformed.
        """
        api_key, api_version, correlation_id = peek_request(payload)
        if api_key not in VERSIONS:
            raise CloseWithoutResponse(f"unsupported API key {api_key} for a controller")
        first, last = VERSIONS[api_key]
        if not first <= api_version <= last:
            if api_key == ApiKey.API_VERSIONS:
                return unsupported_api_versions(correlation_id)
            raise CloseWithoutResponse(f"unsupported {ApiKey(api_key).name} v{api_version}; supported: v{first}-{last}")
        if api_key in CLUSTER_ACTIONS and not is_node:
            error = _unauthorized(api_key, api_version, correlation_id)
            keys = "quorum.allowed_subjects, or `local` if this process runs all nodes"
            reason = f"{ApiKey(api_key).name} of {client.principal}, who is not a node; see {keys}"
            raise CloseAfterResponse(error, reason)
        header, at = read_request_header(payload)
        request = await in_turns(decode_body(api_key, api_version, payload, at), self._long_requests)
        refused = None if is_node else self._authorization_error(header, request, client)
        response = await self._respond(header, request, client) if refused is None else refused
        return await in_turns(_encode(api_key, api_version, correlation_id, response), self._long_requests)

    def _authorization_error(self, header: RequestHeader, request: Body, client: Client) -> Body | None:
        """Return the error response if the client lacks the required permission on the cluster. Return None if the
        client is authorized.
        """
        api_key, access = header.api_key, self._reader(client).access
        if self._security.has_logins and client.principal == ANONYMOUS and api_key != ApiKey.API_VERSIONS:
            # Whatever the cluster allows everybody, with or without an authorizer, is meant for clients that log in.
            code = ErrorCode.CLUSTER_AUTHORIZATION_FAILED
            return error_response(api_key, header.api_version, request, code, _NO_LOGIN)
        if api_key == ApiKey.DESCRIBE_CLUSTER and not access.allows_on_cluster(AclOperation.ALTER):
            # Only a controller requires this permission. A broker describes the cluster to every client.
            code = ErrorCode.CLUSTER_AUTHORIZATION_FAILED
            return error_response(api_key, header.api_version, request, code, "Cluster authorization failed.")
        return cluster_authorization_error(api_key, header.api_version, request, access)

    async def _respond(self, header: RequestHeader, request: Body, client: Client) -> Body:
        api_key, api_version = header.api_key, header.api_version
        if api_key in ACCEPTED_VERSIONS:
            return await self._forward_to_replica(api_key, api_version, request)
        if api_key in WRITES:
            return await self._write(header, request, client)
        if api_key in READS:
            return await in_turns(handle_read(api_key, api_version, request, self._reader(client)), self._long_requests)
        match api_key:
            case ApiKey.DESCRIBE_QUORUM:
                return await self._describe_quorum(api_version, request)
            case ApiKey.BROKER_REGISTRATION:
                return await self._register(header, request)
            case ApiKey.BROKER_HEARTBEAT:
                return await self._heartbeat(header, request)
            case ApiKey.ENVELOPE:
                return await self._handle_envelope(header, request)
            case ApiKey.DESCRIBE_CLUSTER:
                return self._describe_cluster(request)
            case _:
                return api_versions(api_version, request, _SUPPORTED_VERSIONS, self._controller.image)

    async def _forward_to_replica(self, api_key: int, api_version: int, request: Body) -> Body:
        try:
            message = read_request(api_key, request, self._node_info.cluster_id, self._node_info.node_id)
        except InvalidRequest as error:
            return error.body
        try:
            return response_body(await self._driver.receive(message), api_version)
        except ReplicaStopped as error:
            raise CloseWithoutResponse("the replica has stopped") from error

    async def _describe_quorum(self, api_version: int, request: Body) -> Body:
        try:
            state = await self._controller.describe()
        except NotLeader:
            return error_response(
                ApiKey.DESCRIBE_QUORUM, api_version, request, ErrorCode.NOT_LEADER_OR_FOLLOWER, _NOT_LEADER
            )
        return describe_quorum(request, state, self._node_info.controllers)

    async def _write(self, header: RequestHeader, request: Body, client: Client) -> Body:
        write = WriteRequest(
            api_key=header.api_key,
            api_version=header.api_version,
            body=request,
            client=client,
            broker_id=self._node_info.node_id,
        )
        try:
            return (await self._controller.write(write)).response
        except NotLeader:
            return error_response(
                header.api_key, header.api_version, request, ErrorCode.NOT_CONTROLLER, _NOT_CONTROLLER
            )

    async def _handle_envelope(self, header: RequestHeader, request: Body) -> Body:
        write, correlation_id = unwrap(request, broker_of(header.client_id))
        if write.api_key not in WRITES:
            return {"response_data": None, "error_code": ErrorCode.INVALID_REQUEST}
        try:
            result = await self._controller.write(write, read_attempt(header.unknown_tags))
        except NotLeader:
            return {"response_data": None, "error_code": ErrorCode.NOT_CONTROLLER}
        data = wrap_response(write, correlation_id, result.response, result.offset)
        return {"response_data": data, "error_code": ErrorCode.NONE}

    async def _register(self, header: RequestHeader, request: Body) -> Body:
        if request["cluster_id"] != self._node_info.cluster_id:
            return {"throttle_time_ms": 0, "error_code": ErrorCode.INCONSISTENT_CLUSTER_ID}
        try:
            epoch = await self._controller.register(read_registration(request), read_attempt(header.unknown_tags))
        except NotLeader:
            return {"throttle_time_ms": 0, "error_code": ErrorCode.NOT_CONTROLLER}
        return {"throttle_time_ms": 0, "error_code": ErrorCode.NONE, "broker_epoch": epoch}

    async def _heartbeat(self, header: RequestHeader, request: Body) -> Body:
        code = ErrorCode.NONE
        is_fenced = True
        shutting_down = request["want_shut_down"]
        epoch, offset = request["broker_epoch"], request["current_metadata_offset"]
        try:
            is_fenced = await self._controller.heartbeat(
                request["broker_id"],
                epoch,
                # A broker that requests fencing stays fenced, even if it is caught up.
                -1 if request["want_fence"] else offset,
                shutting_down=shutting_down,
                attempt=read_attempt(header.unknown_tags),
            )
        except NotLeader:
            code = ErrorCode.NOT_CONTROLLER
        except NotRegistered:
            code = ErrorCode.BROKER_ID_NOT_REGISTERED
        except StaleBrokerEpoch:
            code = ErrorCode.STALE_BROKER_EPOCH
        return {
            "throttle_time_ms": 0,
            "error_code": code,
            "is_caught_up": code == ErrorCode.NONE and offset >= epoch,
            "is_fenced": is_fenced,
            "should_shut_down": code == ErrorCode.NONE and shutting_down,
        }

    def _describe_cluster(self, request: Body) -> Body:
        """Respond to DescribeCluster with the list of controllers (KIP-919). A request for the list of brokers gets an
        error.
        """
        code, message = ErrorCode.NONE, None
        endpoint_type = request.get("endpoint_type", BROKER_ENDPOINT)
        if endpoint_type == BROKER_ENDPOINT:
            code = ErrorCode.MISMATCHED_ENDPOINT_TYPE
            message = "The request was sent to an endpoint of type CONTROLLER, but we wanted an endpoint of type BROKER"
        elif endpoint_type != CONTROLLER_ENDPOINT:
            code, message = ErrorCode.UNSUPPORTED_ENDPOINT_TYPE, f"Unsupported endpoint type {endpoint_type}"
        controllers = self._node_info.controllers.items() if code == ErrorCode.NONE else ()
        return {
            "throttle_time_ms": 0,
            "error_code": code,
            "error_message": message,
            "endpoint_type": CONTROLLER_ENDPOINT,
            "cluster_id": self._node_info.cluster_id,
            "controller_id": self._driver.leader.leader_id,
            "brokers": [
                {"broker_id": node_id, "host": host, "port": port, "rack": None, "is_fenced": False}
                for node_id, (host, port) in sorted(controllers)
            ],
            "cluster_authorized_operations": OPERATIONS_OMITTED,
        }

    def _reader(self, client: Client) -> Reader:
        image = self._controller.image
        return reader_for(self._node_info, self._security, client, image=image, effective=image)


def _unauthorized(api_key: int, api_version: int, correlation_id: int) -> bytes:
    code = ErrorCode.CLUSTER_AUTHORIZATION_FAILED
    body: Body = {"throttle_time_ms": 0, "error_code": code}
    if api_key in ACCEPTED_VERSIONS:
        body = top_level_error(api_key, code)
    elif api_key == ApiKey.ENVELOPE:
        body = {"response_data": None, "error_code": code}
    return finish(_encode(api_key, api_version, correlation_id, body))


def _encode(api_key: int, api_version: int, correlation_id: int, body: Body) -> Pausing[bytes]:
    header = ResponseHeader(correlation_id=correlation_id)
    return encode_response_header(header, api_key, api_version) + (yield from encode_body(api_key, api_version, body))


_SUPPORTED_VERSIONS: Final = [
    {"api_key": int(api_key), "min_version": first, "max_version": last}
    for api_key, (first, last) in sorted(VERSIONS.items())
]
