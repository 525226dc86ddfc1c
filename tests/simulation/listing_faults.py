"""Faults where brokers hold state: records fence and unfence late brokers, and listeners of live brokers fail."""

from functools import partial

from tests.simulation.brokers import Listener
from tests.simulation.faults import Faults
from tests.simulation.scenario import Kind


class ListingFaults(Faults):
    """Adds the faults that change which brokers a write has to await."""

    def _choices(self):
        faults = super()._choices()
        faults[Kind.MEMBERSHIP] += [self._unfence_late, self._unfence_stranger] * 6
        # These seeds have long pauses, in which no other write asks for a later list of brokers.
        faults[Kind.ELECTIONS] += [self._unfence_late, self._unfence_stranger] * 4
        faults[Kind.NETWORK] += [self._fail_listener] * 10
        return faults

    def _unfence_late(self):
        """Fences a broker that is cut off. It returns without having caught up, and is unfenced after a write."""
        world, node = self._world, self._any()
        if len(world.unfenced) > 1 and node.node_id in world.unfenced and node.listener is Listener.OPEN:
            self._set_listener(node, Listener.UNREACHABLE)
            self._record_fencing(node, is_fenced=True)
            self._clock.after(self._random.uniform(20, 200), self._return, node)

    def _unfence_stranger(self):
        """Starts a broker that the sidecar has never seen. It falls behind, and is unfenced after a write."""
        node_id = len(self._nodes) + 1
        self._world.fenced.add(node_id)
        self._world.join(node_id)
        self._return(self._nodes[node_id])

    def _return(self, node):
        if not self._world.healed:
            self._set_listener(node, Listener.OPEN)
            self._world.writes.before_write.append(partial(self._unfence_during_write, node))

    def _unfence_during_write(self, node):
        """Lets a listed broker be late too, so that the write is probably still held when ``node`` is unfenced."""
        random = self._random
        late_ms = random.uniform(200, 600)
        self._nodes[random.choice(self._world.unfenced)].pause(late_ms)
        node.pause(late_ms + random.uniform(100, 1000))
        self._disturb(0)
        self._clock.after(random.uniform(0.3, 0.9) * late_ms, partial(self._record_fencing, node, is_fenced=False))

    def _record_fencing(self, node, *, is_fenced):
        world = self._world

        def committed(offset):
            if world.healed:
                return
            (world.fenced.add if is_fenced else world.fenced.discard)(node.node_id)
            world.register_brokers(offset)
            world.counts["fenced by a record" if is_fenced else "unfenced by a record"] += 1
            self._disturb(0)
            self._clock.after(self._random.uniform(0, 30 if is_fenced else 1000), world.describe)

        if not world.healed:
            self._log.append(committed)

    def _fail_listener(self):
        """Lets a late broker refuse the sidecar's login, or be unreachable, in any order. The broker stays unfenced."""
        node, random = self._nodes[self._members[-1]], self._random
        if len(self._members) < 2:
            return
        at_ms = 0.0
        failures = random.sample((Listener.REFUSING, Listener.UNREACHABLE), random.choice((1, 2, 2)))
        for listener in (*failures, Listener.OPEN):
            self._clock.after(at_ms, self._set_listener, node, listener)
            at_ms += random.uniform(50, 400)
        node.pause(at_ms)

    def _set_listener(self, node, listener):
        if self._world.healed:
            return
        self._trace(f"the listener of broker {node.node_id} is {listener.name}")
        self._world.counts[f"listener {listener.name}"] += 1
        self._disturb(0)
        node.listener = listener
        for link in node.process.links if node.process is not None and listener is not Listener.OPEN else ():
            link.end(reset=True)
