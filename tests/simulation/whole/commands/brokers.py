"""Adds to the cluster what only a command's seeds need: slow log creation, hidden offsets, and rejected logins."""

import asyncio
import contextlib
from dataclasses import replace
from unittest.mock import patch

from tests.simulation.whole.cluster import Cluster, _with_empty_disks
from tidegate.backend.metadata.reads import dispatch
from tidegate.backend.net.broker.apis import BrokerApis
from tidegate.backend.net.broker.publication import Publication
from tidegate.backend.net.broker.request_handler import BrokerRequestHandler
from tidegate.codec import decode_response, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.headers import peek_request, response_body_offset


class CommandCluster(Cluster):
    """Three brokers and one controller, with logins."""

    def __init__(self, note, *, has_noops, has_offsets):
        super().__init__(note, is_patched=False, controllers=1, has_logins=True)
        if not has_noops:
            self.backend = _with_empty_disks(replace(self.backend.settings, noop_interval_ms=0))
        self._has_offsets = has_offsets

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
            contextlib.nullcontext() if self._has_offsets else _without_describe_quorum(),
        ):
            yield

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

    def value_at(self, node_id, register, *, is_applied):
        """Returns the register's value in the image that the broker has published, or in the one it has applied."""
        publication = self.backend.broker(node_id).publication
        image = publication.effective if is_applied else publication.image
        return register.value_in(self._look_up_in(image, node_id, *register.read()))


def _without_describe_quorum():
    """Returns a patch with which brokers do not offer DescribeQuorum, so that their epoch is no metadata offset."""
    handle = BrokerApis.handle

    async def respond(apis, payload, client, **named):
        response = await handle(apis, payload, client, **named)
        api_key, version, _ = peek_request(payload)
        if api_key != ApiKey.API_VERSIONS:
            return response
        start = response_body_offset(response, api_key, version)
        body = decode_response(api_key, version, response, start)
        body["api_keys"] = [each for each in body["api_keys"] if each["api_key"] != ApiKey.DESCRIBE_QUORUM]
        return response[:start] + encode_response(api_key, version, body)

    return patch.object(BrokerApis, "handle", respond)
