"""A producer without idempotence that pipelines its requests, as librdkafka's does. It records, and judges nothing."""

import asyncio
import contextlib
import math
from collections import deque
from dataclasses import dataclass

from tests.simulation.whole.clients import RECONNECT_BACKOFF_S, Client
from tests.simulation.whole.producers.plans import TOPIC, Record, Refresh
from tests.support.simulated_time import elapsed_s, sleep_until
from tidegate.codec.api_keys import ApiKey

WARM_UP = Record(1 << 30, 100)
"""The record with which a producer becomes a running client before its plan begins."""
SUCCESSOR = Record(-1, 100)


@dataclass(eq=False)
class Attempt:
    """One request on one connection.

    Attributes:
        written_s: when the request's last byte was in the kernel.
        ended_s: when its response came, or its connection ended.
        partitions: the number that a Metadata response has shown.
    """

    request: Record | Refresh
    sent_s: float
    written_s: float = math.inf
    ended_s: float = math.inf
    is_answered: bool = False
    partitions: int | None = None

    @property
    def is_record(self):
        return isinstance(self.request, Record)


def partitions_in(response):
    """Returns how many partitions a Metadata response shows; None if it is an error."""
    return next((len(each["partitions"]) or None for each in response["topics"] if each["name"] == TOPIC), None)


def message_of(request, acks=1):
    if isinstance(request, Refresh):
        topics = None if request.topics is None else [{"name": name} for name in request.topics]
        return ApiKey.METADATA, 12, {"topics": topics, "allow_auto_topic_creation": True}
    records = request.number.to_bytes(4, signed=True).ljust(request.size)
    return ApiKey.PRODUCE, 9, {"acks": acks, "topic_data": [{"name": TOPIC, "partition_data": [{"records": records}]}]}


class Producer(Client):
    """One twin.

    Attributes:
        attempts: in the order in which they were sent.
        disconnects_s: when it has timed out, or lost its connection.
        exited_s: when it has closed its last connection.
    """

    def __init__(self, world, route, plan):
        super().__init__(world, route, plan.name, plan.node_id, plan.mechanism)
        self.route = route
        self.plan = plan
        self.attempts = []
        self.disconnects_s = []
        self.exited_s = math.inf
        self._queue = deque()
        self._in_flight = deque()
        self._has_more = True
        self._changed = asyncio.Condition()
        world.cluster.produce_times_s[self._client_id] = plan.produce_s

    @property
    def log(self):
        """The time and number of the records that the broker has appended for this producer and its successor."""
        return [each for each in self._world.cluster.logs[self._client_id] if each[1] != WARM_UP.number]

    async def start(self):
        await self._open()
        await self.ask(message_of(WARM_UP))
        await self.ask(message_of(Refresh()))

    async def follow_plan(self, began_s):
        application = asyncio.create_task(self._hand_over_bursts(began_s))
        delay_s = None if self.plan.exits_s == math.inf else began_s + self.plan.exits_s - elapsed_s()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(delay_s):
                await self._deliver_all()
                # A program that does not flush exits at its own time, whatever has become of its records.
                await asyncio.sleep(delay_s or 0)
        application.cancel()
        self._disconnect()
        self.exited_s = elapsed_s()
        if delay_s is not None:
            await asyncio.sleep(self.plan.successor_after_s)
            await self._open()
            await self.ask(message_of(SUCCESSOR))
            self.close()

    async def _open(self):
        await self.open(self._world.addresses[self.route][self.node_id])
        # Like a library, the producer keeps what the kernel does not take, and loses that at its exit.
        self._writer.transport.set_write_buffer_limits(high=0)

    def _disconnect(self):
        if self._writer is not None:
            self._writer.transport.abort()
        self._writer = None
        for attempt, _ in self._in_flight:
            attempt.ended_s = elapsed_s()

    async def _hand_over_bursts(self, began_s):
        for burst in self.plan.bursts:
            await sleep_until(began_s + burst.at_s)
            for request in burst.requests:
                self._queue.append(request)
                if burst.pause_s:
                    await self._announce()
                    await asyncio.sleep(burst.pause_s)
            await self._announce()
        self._has_more = False
        await self._announce()

    async def _deliver_all(self):
        """Returns once every request is written, and answered if it has a response."""
        while True:
            try:
                if self._writer is None:
                    await asyncio.sleep(RECONNECT_BACKOFF_S)
                    await self._open()
                async with asyncio.TaskGroup() as both:
                    receiving = both.create_task(self._receive())
                    await self._send()
                    receiving.cancel()
            except* (OSError, EOFError):
                self.disconnects_s.append(elapsed_s())
                self._disconnect()
                self._queue.extendleft(reversed([each.request for each, _ in self._in_flight if each.is_record]))
                self._in_flight.clear()
            else:
                return

    async def _send(self):
        while True:
            await self._until(lambda: self._is_done() or (self._queue and self._has_room()))
            if self._is_done():
                return
            attempt = Attempt(self._queue.popleft(), elapsed_s())
            self.attempts.append(attempt)
            sent = self.send(message_of(attempt.request, self.plan.acks))
            if self.plan.acks or not attempt.is_record:
                self._in_flight.append((attempt, sent))
                await self._announce()
            await self._writer.drain()
            attempt.written_s = elapsed_s()

    async def _receive(self):
        while True:
            await self._until(lambda: self._in_flight)
            attempt, sent = self._in_flight[0]
            async with asyncio.timeout(attempt.sent_s + self.plan.timeout_s - elapsed_s()):
                response = await self.receive(*sent)
            self._in_flight.popleft()
            attempt.ended_s = elapsed_s()
            attempt.is_answered = True
            if not attempt.is_record:
                attempt.partitions = partitions_in(response)
                self._world.has_seen(self.route, attempt.partitions)
            await self._announce()

    def _has_room(self):
        return len(self._in_flight) < self.plan.in_flight_max

    def _is_done(self):
        return not (self._has_more or self._queue or self._in_flight)

    async def _until(self, holds):
        async with self._changed:
            await self._changed.wait_for(holds)

    async def _announce(self):
        async with self._changed:
            self._changed.notify_all()
