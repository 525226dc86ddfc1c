"""A fake broker that takes a producer's requests one at a time, and stops when the producer's connection has ended."""

import asyncio

from tidegate.codec.api_keys import ApiKey

RESPONSE_S = 0.1
UNNOTICED = 4
"""So many requests may still be taken: the broker, and a sidecar that is not reading, learn of a close late."""


def answer_in_turn(sidecar, producer, response_s=RESPONSE_S):
    """Returns the Produce requests that the brokers take. Like Kafka, a broker stops if a write has failed."""
    taken = []
    has_failed = False

    async def take(asked):
        nonlocal has_failed
        if has_failed:
            return None
        taken.append(asked)
        if not asked.body["acks"]:
            return None
        await asyncio.sleep(response_s)
        has_failed = producer.upstream.ended is not None
        return {}

    for broker in sidecar.brokers.values():
        broker.handlers[ApiKey.PRODUCE] = take
    return taken


def assert_had(taken, time_s):
    """The broker has taken as many requests as it would of a direct client that leaves after this time."""
    direct = max(1, round(time_s / RESPONSE_S))
    assert direct <= len(taken) <= direct + UNNOTICED
