"""Runs the command of one seed with its sidecar, and records the exit code and what the brokers hold at the exit."""

import asyncio
import contextlib
from unittest.mock import patch

from tests.simulation.whole.clients import DIRECT, THROUGH, Client, Register
from tests.simulation.whole.cluster import BROKERS
from tests.simulation.whole.commands import plans
from tests.simulation.whole.commands.brokers import CommandCluster
from tests.simulation.whole.commands.objects import Step
from tests.simulation.whole.commands.oracles import ORACLES
from tests.simulation.whole.logins import create_scram_user, keys_without_threads, scram_security
from tests.simulation.whole.network import LateClock, Link, Network
from tests.simulation.whole.run import Run
from tests.support.simulated_time import elapsed_s
from tests.unit.sidecar.net.messages import request
from tidegate.child_sidecar.starting import serve_command
from tidegate.cli.run_command import DRAIN_MS
from tidegate.config.sidecar import SidecarConfig
from tidegate.sidecar.app import App

COMMANDS_FROM = 4_000_000_000
PROBE = {"min_interval_ms": 40}
"""The only setting that is not the default: with 2 ms, nearly all time of a run would go to probes."""
FAULTY = 3
"""The broker that a fault of one broker affects. The command writes at broker 1."""


class CommandWorld(Run):
    """
    Attributes:
        written: the value that the command's writes have left in each register. A write without a response counts if
            the controller has committed it by the exit.
        has_sent_write: the command has sent a complete write.
        lacks_response: the sidecar may have got no response to one of the writes.
        doubt: why `run` exits with 4; None if it exits with 0.
        unused: the warning that no client has used the sidecar, or None.
        waited_s: the time from the command's end to the exit.
        unapplied: the unfenced brokers that had not applied ``written`` at the exit.
        unpublished: those of them whose responses did not include it either.
        leaders: the brokers that lead the written topics.
        at_head: the brokers whose image included the whole log at the exit.
        refusing: the brokers that refused connections at the exit.
    """

    def __init__(self, seed, plan=None):
        super().__init__(seed, ORACLES)
        self.plan = self.weather = plan or plans.draw(self._dice("plan"))
        self.addresses = {DIRECT: BROKERS}
        self.written = {}
        self.has_sent_write = self.lacks_response = False
        self.daemon_writes = 0
        self._unanswered = []
        self._loop = Network(LateClock(self._dice("clock"), 0.0002), 0.0002)
        self._faults = []

    @property
    def warnings(self):
        return [text for _, text in self.story if text.startswith("WARNING")]

    def counts(self):
        return {"exits with 4": int(self.doubt is not None)}

    async def _run(self):
        plan = self.plan
        self.cluster = CommandCluster(self.note, has_noops=plan.has_noops, hidden=plan.hidden)
        # Like a kernel, a connection tells how much of its input is unread.
        unread = patch.object(Link, "get_read_buffer_size", lambda link: sum(map(len, link._unread)), create=True)
        with self.cluster.like_kafka(), keys_without_threads(), unread:
            async with self.cluster:
                await self._prepare()
                await self._run_command()
                for fault in self._faults:
                    fault.cancel()
                await asyncio.gather(*self._faults, return_exceptions=True)

    async def _ask(self, route, *requests):
        with contextlib.closing(Client(self, route, "command", 1)) as client:
            await client.connect()
            return await client.ask(*requests)

    async def _prepare(self):
        """Creates an old topic, and the user of the sidecar, as an earlier step of the job."""
        plan, cluster = self.plan, self.cluster
        await self._ask(DIRECT, Step((Register("topic", "old"),), 1).request())
        if plan.job.startswith("old ACLs"):
            await self._ask(DIRECT, Step(plans.OLD_ACLS, 1).request())
        if plan.hidden == "head":
            # Once the cluster has any ACL, a user without an ACL may not describe it.
            api_key, version, body = Register("acl", "kafka-cluster").write(1, 0)
            body["creations"][0] |= {"resource_type": 4, "operation": 8}
            await self._ask(DIRECT, (api_key, version, body))
        if not plan.may_describe:
            await self._ask(DIRECT, Register("acl", "orders").write(1, 0))
        await asyncio.sleep(1)
        if plan.fault == "one refuses the login":
            self._start(self._get_stuck(FAULTY))
        elif plan.fault == "one is never reached":
            self._start(cluster.break_tunnel(FAULTY, plan.tunnel))
            await asyncio.sleep(2)
            self._start(self._get_stuck(FAULTY))
        await self._ask(DIRECT, create_scram_user("job"))
        await asyncio.sleep(0.1)
        if plan.is_early:
            self._begin_fault()
            if plan.fault.endswith("logs"):
                await self._ask(DIRECT, Step((Register("topic", "early"),), 1).request())
            await asyncio.sleep(self._dice("early").uniform(0.01, 1))

    async def _run_command(self):
        servers = ["{}:{}".format(*BROKERS[1])]
        cluster = {"bootstrap_servers": servers, "security": scram_security("job"), "probe": PROBE}
        config = SidecarConfig.model_validate({"cluster": cluster, "consistency": {"write_barrier": self.plan.barrier}})
        ready = asyncio.Event()
        app = App(config, lambda _line: ready.set())
        running = asyncio.create_task(app.run())
        await ready.wait()
        bind = app.config.listeners[0].bind
        self.addresses[THROUGH] = dict.fromkeys(BROKERS, (bind.host, bind.port))
        ended = asyncio.create_task(self._command())
        self.doubt, self.unused = await serve_command(ended, app, running, DRAIN_MS, lambda _: self.plan.is_strict)
        self.waited_s = elapsed_s() - ended.result()
        self.note(f"run exits with {0 if self.doubt is None else f'4: {self.doubt}'}")
        self._record_brokers()

    async def _command(self):
        """Returns the time at which the command has ended."""
        plan = self.plan
        await asyncio.sleep(plan.idles_s + self._dice("start").uniform(0.2, 1.5))
        if plan.fault == "all lag":
            # NoOp records keep arriving late, so the brokers' offsets rise although they lack the writes.
            for broker in self.cluster.backend.brokers.values():
                broker.replay_delay_ms = round(1000 * plan.fault_s)
            await asyncio.sleep(plan.fault_s)
        if plan.tests_port:
            (await asyncio.open_connection(*self.addresses[THROUGH][1]))[1].close()
        with contextlib.closing(Client(self, DIRECT if plan.bypasses else THROUGH, "command", 1)) as client:
            await client.connect()
            if not plan.is_early:
                self._begin_fault()
            await self._write(client)
            if plan.resets:
                client.reset()
        # A process closes its sockets before its parent learns of its exit.
        await asyncio.sleep(0.002)
        if plan.daemon:
            self._start(self._keep_writing())
        if plan.fault == "one begins to refuse the login":
            self._start(self.cluster.reject_logins(FAULTY, plan.fault_s))
            await asyncio.sleep(1)
        for node_id, port in self.cluster.ports.items():
            if plan.fault == "the command stops the cluster":
                self.cluster.block(node_id)
            elif plan.fault == "the network fails":
                port.is_unreachable = True
                port.pause()
        self.note("the command has ended")
        return elapsed_s()

    async def _write(self, client):
        plan = self.plan
        if plan.pipelines:
            client.send(Register("topic", "old").read())
        for step in plan.steps:
            may_leave = plan.leaves_after_s is not None and step is plan.steps[-1]
            if may_leave and plan.leaves_after_s < 0:
                api_key, version, body = step.request()
                client.send_bytes(request(api_key, version, 0, body)[:-1])
                return
            self.has_sent_write = True
            self.lacks_response |= plan.resets and (may_leave or plan.pipelines)
            self._unanswered.append(step)
            if plan.pipelines:
                client.send(step.request())
                await asyncio.sleep(plan.leaves_after_s if may_leave else 0)
                continue
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(plan.leaves_after_s if may_leave else None):
                    await self._ask_until_answered(client, step)
                self.written |= dict.fromkeys(self._unanswered.pop().objects, step.value)

    async def _ask_until_answered(self, client, step):
        try:
            response = await client.ask(step.request())
        except EOFError:
            await client.connect()
            await client.ask(step.request())
        else:
            results = (each for items in response.values() if isinstance(items, list) for each in items)
            assert not any(result["error_code"] for result in results), response

    async def _keep_writing(self):
        await asyncio.sleep(0.01)
        with contextlib.closing(Client(self, THROUGH, "daemon", 1)) as client, contextlib.suppress(OSError, EOFError):
            await client.connect()
            while True:
                await client.ask(Step((Register("topic", f"daemon-{self.daemon_writes}"),), 1).request())
                self.daemon_writes += 1
                await asyncio.sleep(0.2)

    def _begin_fault(self):
        plan, cluster = self.plan, self.cluster
        match plan.fault:
            case "one is late" | "one begins to refuse the login":
                self._start(self._get_stuck(FAULTY))
            case "all are late" | "the command stops the cluster" | "the network fails":
                for node_id in BROKERS:
                    self._start(self._get_stuck(node_id))
            case "one pauses":
                self._start(cluster.pause_broker(FAULTY, plan.fault_s))
            case "one closes during a write":
                cluster.closes_at_next_write = self.lacks_response = True
            case "one creates logs":
                cluster.create_logs_slowly(FAULTY, plan.fault_s)
            case "all create logs":
                for node_id in BROKERS:
                    cluster.create_logs_slowly(node_id, plan.fault_s)
            case "one pauses while it creates logs":
                cluster.create_logs_slowly(FAULTY, plan.fault_s, lambda: self._start(self._pause(FAULTY)))

    def _start(self, fault):
        self._faults.append(asyncio.create_task(fault))

    async def _get_stuck(self, node_id):
        with self.cluster.stuck(node_id):
            await asyncio.sleep(self.plan.fault_s)

    async def _pause(self, node_id):
        await asyncio.sleep(0.5)
        await self.cluster.pause_broker(node_id, self.plan.fault_s - 0.5)

    def _record_brokers(self):
        cluster = self.cluster
        for register in (each for step in self._unanswered for each in step.objects):
            self.written[register] = cluster.committed_value(register)
        unfenced = [node_id for node_id in BROKERS if node_id not in cluster.fenced_anywhere()]

        def lacks(node_id, *, is_applied):
            # A deleted topic counts as applied once the broker no longer lists it.
            return any(
                cluster.value_at(node_id, register, is_applied=is_applied and (value or register.kind != "topic"))
                != value
                for register, value in self.written.items()
            )

        self.unapplied = {node_id for node_id in unfenced if lacks(node_id, is_applied=True)}
        self.unpublished = {node_id for node_id in unfenced if lacks(node_id, is_applied=False)}
        self.leaders = cluster.leaders_of(register.topic for register in self.written if register.kind == "topic")
        head = cluster.backend.head_offset
        self.at_head = {node_id for node_id in BROKERS if cluster.backend.broker(node_id).publication.offset >= head}
        self.refusing = {node_id for node_id, port in cluster.ports.items() if port.is_blocked}
