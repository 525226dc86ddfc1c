"""Adds to the cluster what only a command's seeds need: slow logs, hidden offsets, rejected logins, tunnels."""

import asyncio
import contextlib
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import patch

from tests.simulation.whole.clients import DIRECT, Client
from tests.simulation.whole.cluster import BROKERS, Cluster, _with_empty_disks
from tests.simulation.whole.logins import create_scram_user
from tests.simulation.whole.network import Port
from tidegate.backend.metadata.reads import dispatch
from tidegate.backend.metadata.writes.dispatch import WRITES
from tidegate.backend.net.broker.apis import BrokerApis
from tidegate.backend.net.broker.publication import Publication
from tidegate.backend.net.broker.request_handler import BrokerRequestHandler
from tidegate.codec import decode_response, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import peek_request, response_body_offset


class CommandCluster(Cluster):
    """Three brokers and one controller, with logins.

    Attributes:
        closes_at_next_write: the broker that commits the next write closes its connections instead of responding.
    """

    def __init__(self, note, *, has_noops, hidden):
        super().__init__(note, is_patched=False, controllers=1, has_logins=True)
        if not has_noops:
            self.backend = _with_empty_disks(replace(self.backend.settings, noop_interval_ms=0))
        self._hidden = hidden
        self.closes_at_next_write = False

    async def __aenter__(self):
        await super().__aenter__()
        self._first_image = self.backend.broker(1).publication.image

    @contextlib.contextmanager
    def like_kafka(self):
        """Also lets a broker answer ListOffsets only for the topics that it has applied."""
        list_offsets = dispatch.list_offsets

        def from_logs(request, reader):
            return list_offsets(request, replace(reader, image=reader.effective_image))

        with (
            super().like_kafka(),
            patch.object(dispatch, "list_offsets", from_logs),
            self._editing_responses(),
        ):
            yield

    def _editing_responses(self):
        handle = BrokerApis.handle

        async def respond(apis, payload, client, **named):
            response = await handle(apis, payload, client, **named)
            api_key, version, _ = peek_request(payload)
            if api_key in WRITES and self.closes_at_next_write:
                self.closes_at_next_write = False
                self.drop_connections(apis._node_info.node_id)
            if (edit := _EDITS.get((self._hidden, api_key))) is None:
                return response
            start = response_body_offset(response, api_key, version)
            body = edit(decode_response(api_key, version, response, start))
            return response[:start] + encode_response(api_key, version, body)

        return patch.object(BrokerApis, "handle", respond)

    async def break_tunnel(self, node_id, tunnel):
        """Lets the broker's address do one of the `TUNNELS`, or stay silent, until this is cancelled."""
        loop = asyncio.get_running_loop()
        port = loop.routes[BROKERS[node_id]] = Port(is_unreachable=tunnel == "drops packets")
        if tunnel == "leads to another cluster":
            address = "127.0.0.1", 39091
            other = Cluster(self.note, is_patched=False, addresses={1: address}, controllers=1, has_logins=True)
            other.backend = _with_empty_disks(replace(other.backend.settings, cluster_id="AAAAAAAAAAAAAAAAAAAAAg"))
            async with other:
                with contextlib.closing(Client(SimpleNamespace(cluster=other), DIRECT, "other", 1)) as client:
                    await client.open(address)
                    await client.ask(create_scram_user("job"))
                loop.routes[BROKERS[node_id]] = other.ports[1]
                await loop.create_future()
        elif tunnel == "stays silent":
            port.backlog = 1
        elif tunnel.startswith("closes"):
            port.backlog = 1
            port.on_readable = lambda: loop.call_later(1.5 if "slowly" in tunnel else 0, port.queue.popleft().close)

    def create_logs_slowly(self, node_id, duration_s, then=lambda: None):
        """The broker takes this long to apply its next image with a new topic. It calls ``then`` at the start."""
        broker = self.backend.broker(node_id)
        publication = broker.publication
        publish = publication.publish

        def publish_slowly(image):
            publish(image)
            if any(name not in publication.effective.topics.by_name for name in image.topics.by_name):
                self.note(f"broker {node_id} creates logs for {duration_s:.1f} s")
                publication.publish = publish
                broker.publish_delay_ms = round(1000 * duration_s)
                asyncio.get_running_loop().call_later(duration_s, setattr, broker, "publish_delay_ms", 0)
                then()

        publication.publish = publish_slowly

    async def reject_logins(self, node_id, duration_s):
        """The broker closes its connections, and for this long knows no SCRAM user."""
        publication = self.backend.broker(node_id).publication
        create = BrokerRequestHandler.__init__

        def create_without_users(handler, apis, security, own, *others, **named):
            known = Publication(self._first_image) if own is publication else own
            create(handler, apis, security, known, *others, **named)

        with patch.object(BrokerRequestHandler, "__init__", create_without_users):
            self.drop_connections(node_id)
            await asyncio.sleep(duration_s)

    def leaders_of(self, topics):
        """Returns the brokers that lead any of these topics."""
        images = (broker.publication.image for broker in self.backend.brokers.values())
        found = max(images, key=lambda image: image.highest_offset).topics.by_name
        return {found[name].partitions[0].leader for name in topics if name in found}

    def block(self, node_id):
        """The broker's port closes its connections, and refuses new ones."""
        self.ports[node_id].is_blocked = True
        self.drop_connections(node_id)

    def committed_value(self, register):
        return register.value_in(self._look_up_in(self.backend.controllers[3001].controller.image, 1, *register.read()))

    def value_at(self, node_id, register, *, is_applied):
        """Returns the register's value in the image that the broker has published, or in the one it has applied."""
        publication = self.backend.broker(node_id).publication
        image = publication.effective if is_applied else publication.image
        return register.value_in(self._look_up_in(image, node_id, *register.read()))


def _without_describe_quorum(versions):
    """Brokers that do not offer DescribeQuorum have an epoch that is no metadata offset."""
    return versions | {"api_keys": [each for each in versions["api_keys"] if each["api_key"] != ApiKey.DESCRIBE_QUORUM]}


_EDITS = {
    ("offsets", ApiKey.API_VERSIONS): _without_describe_quorum,
    ("quorum", ApiKey.DESCRIBE_QUORUM): lambda _: {"error_code": ErrorCode.CLUSTER_AUTHORIZATION_FAILED},
}
