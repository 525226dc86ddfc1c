"""The events that operators meet. Each takes the world and the dice, and returns when the cluster has recovered."""

import asyncio
import contextlib
from functools import partial

from tests.simulation.whole.clients import THROUGH, Client, Register
from tests.simulation.whole.cluster import BROKERS, CLIENT_ID, CONTROLLERS


async def _restart(world, dice, node_id, down_s, *, is_killed=False):
    world.crowd(dice, "write", 15, down_s, 0.6)
    await world.cluster.restart_broker(
        node_id,
        down_s,
        is_killed=is_killed,
        accepts_early=dice.random() < 0.4,
        opens_after_s=dice.choice((0, 0, 0.05, 0.4)),
        late_ms=dice.choice((0, 400, 400, 400)),
    )


async def broker_restart(world, dice):
    """A killed broker is fenced after 9 s."""
    node_id = dice.choice(list(BROKERS))
    await _restart(world, dice, node_id, dice.choice((0.2, 2, 6, 11, 11)), is_killed=dice.random() < 0.4)


async def rolling_restart(world, dice):
    """Each broker goes down together with a controller, as on combined nodes."""
    for node_id, controller_id in zip(BROKERS, CONTROLLERS, strict=True):
        restarting = asyncio.create_task(_restart(world, dice, node_id, 2))
        await asyncio.sleep(0.1)
        await world.cluster.restart_controllers([controller_id], 1.5, resign=True)
        await restarting
        await asyncio.sleep(dice.uniform(0.2, 2))


async def controllers_down(world, dice):
    """The longest outage outlasts the time for which a read waits through an election."""
    await world.cluster.restart_controllers(dice.sample(CONTROLLERS, dice.choice((2, 3))), dice.choice((4, 9, 26)))


async def failover(world, dice):
    """The active controller dies between the acknowledgement of a write and the request for the head."""
    world.cluster.write_answered.clear()
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(world.cluster.write_answered.wait(), 2)
    active_first = sorted(CONTROLLERS, key=lambda node_id: node_id != world.cluster.active_controller())
    # Without a second controller, the election takes as long as on a busy machine.
    count, down_s = dice.choice(((1, 5), (2, 3), (2, 7), (2, 7)))
    await world.cluster.restart_controllers(active_first[:count], down_s)


async def all_slow(world, dice):
    delay_s = dice.choice((0.3, 1.2, 1.2, 2))
    duration_s = dice.choice((4, 10))
    await asyncio.gather(*(world.cluster.slow_down(node_id, delay_s, duration_s) for node_id in BROKERS))


async def saturation(world, dice):
    """The request handlers of all brokers are busy, but their network threads still answer logins at once."""
    queue_s = dice.choice((0.4, 1.6, 1.6, 2))
    duration_s = dice.choice((4, 10, 25))
    await asyncio.gather(*(world.cluster.saturate(node_id, queue_s, duration_s) for node_id in BROKERS))


async def one_slow(world, dice):
    world.crowd(dice, "read", 30, 1, 0.3)
    await world.cluster.slow_down(dice.choice(list(BROKERS)), dice.choice((0.1, 0.5, 1.5)), 5)


async def pause(world, dice):
    """The session's broker falls silent, and a crowd of reads arrives around the deadline of the probe that follows."""
    for _ in range(2):
        world.crowd(dice, "read", 3, 0.28, 0.005)
        world.crowd(dice, "read", 40, 0.325, 0.08)
        await asyncio.sleep(0.3)
        node_id = world.cluster.last_read_at[f"{CLIENT_ID}-{THROUGH}"]
        pausing = world.cluster.pause_broker(node_id, dice.choice((0.25, 0.6, 0.6, 0.6, 1.3)))
        await asyncio.gather(pausing, world.cluster.load_machine(0.003, 0.3))
        await asyncio.sleep(dice.uniform(0.2, 1))


async def hang(world, dice):
    await world.cluster.pause_broker(dice.choice(list(BROKERS)), dice.choice((4, 12)))


async def dropped_connections(world, dice):
    for _ in range(3):
        node_id = dice.choice(list(BROKERS))
        if dice.random() < 0.6:
            world.cluster.drop_connections(node_id)
        else:
            world.cluster.silence_connections(node_id)
        await asyncio.sleep(dice.uniform(0.1, 2))


async def _format(world, dice, cluster_id):
    """The new log may be shorter or longer than the old log, and its leader epoch the same or lower."""
    cluster = world.cluster
    if dice.random() < 0.5:
        await cluster.restart_controllers([cluster.active_controller()], 1, resign=True)
        await asyncio.sleep(1)
    await cluster.format_again(cluster_id, dice.choice((0.2, 2, 6)), opens_after_s=dice.choice((0, 0, 0, 20)))
    world.crowd(dice, "write", 5, 0, 1)
    world.crowd(dice, "read", 10, 0, 2)
    # A setup script creates the topic of the producers again, under its old name.
    topic = world.registers[0]
    world.registers.append(topic)
    with contextlib.closing(Client(world, THROUGH, "setup", dice.choice(list(BROKERS)))) as client:
        await client.call("write", topic, topic.write(1, 25_000), value=1)


async def formatted_with_same_id(world, dice):
    if dice.random() < 0.6:
        # With so many records in the old log, no read can wait until the new log reaches the same offset.
        topic = Register("topic", "large")
        api_key, version, body = topic.write(1, 25_000)
        body["topics"][0]["num_partitions"] = 1000
        with contextlib.closing(Client(world, THROUGH, "large", 1)) as client:
            await client.call("write", topic, (api_key, version, body), value=1)
    await _format(world, dice, world.cluster.backend.settings.cluster_id)


async def formatted_with_new_id(world, dice):
    await _format(world, dice, "another-cluster")


# The following faults hit a broker to which the running application has no connection, as after it has shed its
# clients. Each lasts long enough for a producer that starts in it to show whether it gets through.


async def stuck_broker(world, dice):
    world.start_tool(8)
    with world.cluster.stuck(world.weather.unused_broker):
        await asyncio.sleep(dice.choice((8, 15)))


async def _late_broker(world, dice, delay_s):
    """The crowd's reads keep the session ahead of the late broker, also if nobody writes."""
    world.crowd(dice, "read", 50, 0, 10)
    world.start_producers(dice, 12, 8)
    world.start_tool(12)
    await world.cluster.replay_late(world.weather.unused_broker, delay_s, 12)


async def slightly_late_broker(world, dice):
    await _late_broker(world, dice, 0.8)


async def very_late_broker(world, dice):
    await _late_broker(world, dice, 5)


async def fenced_broker(world, dice):
    """The broker responds. Either it has lost the controllers, or only its heartbeats are lost."""
    cluster = world.cluster
    fault = dice.choice((cluster.cut_off, cluster.cut_off, cluster.without_heartbeats))
    with fault(world.weather.unused_broker):
        await asyncio.sleep(dice.choice((16, 24)))


async def host_drops_packets(world, dice):
    with world.cluster.unreachable(world.weather.unused_broker):
        world.start_producers(dice, 4, 1.5)
        await asyncio.sleep(dice.choice((6, 14)))


async def broker_hangs(world, dice):
    """Unlike in `hang`, producers start before the sidecar's next probe can have timed out."""
    world.start_producers(dice, 4, 1.5)
    await world.cluster.pause_broker(world.weather.unused_broker, dice.choice((6, 14)))


async def _replace_pods(world, dice, addresses):
    """Restarts brokers at these addresses, by node id. DNS follows some time after they are back."""
    hosts = world.hosts
    restart = partial(world.cluster.restart_broker, is_killed=False, accepts_early=False, opens_after_s=0, late_ms=0)
    restarting = asyncio.gather(*(restart(node_id, 2) for node_id in addresses))
    await asyncio.sleep(1)
    for node_id in addresses:
        hosts.retire(hosts.addresses[node_id], drops=dice.random() < 0.5)
    for node_id, new in addresses.items():
        hosts.assign(node_id, new)
    await restarting
    await asyncio.sleep(dice.choice((1, 8)))
    for node_id in addresses:
        hosts.publish(node_id)


async def pods_swap_addresses(world, dice):
    first, second = dice.sample(list(BROKERS), 2)
    swapped = {first: world.hosts.addresses[second], second: world.hosts.addresses[first]}
    with world.cluster.period("misnamed", first), world.cluster.period("misnamed", second):
        await _replace_pods(world, dice, swapped)
    await asyncio.sleep(dice.choice((5, 40)))


async def pod_gets_new_address(world, dice):
    node_id = dice.choice(list(BROKERS))
    with world.cluster.period("moving", node_id):
        await _replace_pods(world, dice, {node_id: world.hosts.new_addresses()})
    await asyncio.sleep(5)


async def address_drains(world, dice):
    """The names of one broker or of all move to another load balancer. The former one keeps its connections."""
    hosts = world.hosts
    former = []
    for node_id in dice.sample(list(BROKERS), dice.choice((1, 1, 3))):
        former += hosts.addresses[node_id]
        hosts.assign(node_id, hosts.new_addresses())
        hosts.publish(node_id)
    await asyncio.sleep(dice.choice((0, 3)))
    hosts.retire(former, drops=dice.random() < 0.25)
    await asyncio.sleep(8)


async def answers_rotate(world, dice):
    """Each name gets more addresses, all of which work, and DNS tells one at a time."""
    hosts = world.hosts
    for node_id in BROKERS:
        hosts.assign(node_id, hosts.new_addresses(2) + hosts.addresses[node_id])
        hosts.publish(node_id)
    await asyncio.sleep(dice.choice((10, 40)))


async def dns_outage(world, dice):
    await world.hosts.stop_dns(dice.choice((4, 20)))


OF_CONTROLLERS = (controllers_down, failover)
OF_BROKERS = (broker_restart, all_slow, one_slow, pause, hang, dropped_connections)
FAULTS = (*OF_BROKERS, *OF_CONTROLLERS, rolling_restart, broker_restart)
"""Seeds take their first fault from here in turn."""
EXTENDED_OF_BROKERS = (*OF_BROKERS, saturation)
EXTENDED_FAULTS = (*FAULTS, saturation, formatted_with_same_id, formatted_with_new_id)
"""The same for the seeds from `world.EXTENDED_FROM` on."""
OF_SICK_BROKERS = (stuck_broker, fenced_broker, host_drops_packets, broker_hangs)
OF_ADDRESSES = (pods_swap_addresses, pod_gets_new_address, address_drains, answers_rotate, dns_outage)
NAMED_OF_BROKERS = (*EXTENDED_OF_BROKERS, *OF_SICK_BROKERS, *OF_ADDRESSES)
NAMED_FAULTS = (*OF_SICK_BROKERS, *OF_ADDRESSES, *EXTENDED_FAULTS)
"""The same for the seeds from `world.NAMED_FROM` on."""
OF_LATE_BROKERS = (slightly_late_broker, very_late_broker)
LIBRDKAFKA_OF_BROKERS = (*NAMED_OF_BROKERS, *OF_LATE_BROKERS)
LIBRDKAFKA_FAULTS = (*OF_LATE_BROKERS, *NAMED_FAULTS)
"""The same for the seeds from `world.LIBRDKAFKA_FROM` on."""
LOSE_SCRAM_USERS = (formatted_with_same_id, formatted_with_new_id)
