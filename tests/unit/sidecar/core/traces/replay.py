"""Replays a trace against the real core, with the product's default settings. README.md explains the format.

``python -m tests.unit.sidecar.core.traces.replay`` rewrites the indented lines of all traces.
"""

import re
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from tests.unit.sidecar.core.conversation import Conversation, quorum, response_of, topics
from tests.unit.sidecar.core.routing.starts import config_of
from tidegate.codec import encode_request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import RequestHeader, encode_request_header
from tidegate.codec.registry import known_versions
from tidegate.codec.software import Software
from tidegate.sidecar.core.cluster.actions import CloseChannel, ListBrokers, LogMessage, OpenChannel, Probe, ProbeHead
from tidegate.sidecar.core.cluster.events import ProbeOpened
from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET
from tidegate.sidecar.core.exchanges import actions
from tidegate.sidecar.core.exchanges.consistency_state import Rejection
from tidegate.sidecar.core.exchanges.events import Tick
from tidegate.sidecar.core.sessions.apis import Kind, api_name
from tidegate.sidecar.core_settings import core_of, gate_settings

TRACES = sorted(Path(__file__).parent.glob("*.txt"))
ACTION = "    -> "
STATE = "    =  "
EVENT_MS = 3
"""The time after each event. Exceeds the shortest interval of probes, so that a probe is shown with its cause."""
EPOCH = 5

SENTENCES = []


def sentence(pattern):
    """Registers the method for a kind of line; the groups of the pattern are its arguments, numbers as integers."""

    def register(method):
        SENTENCES.append((re.compile(pattern), method))
        return method

    return register


class Step(NamedTuple):
    """A line of a trace that is not indented, and the indented lines below."""

    line: str
    results: list[str]


def steps_in(text):
    """Returns the steps as the trace has them."""
    steps = []
    for line in text.splitlines():
        if line.startswith(" "):
            steps[-1].results.append(line)
        else:
            steps.append(Step(line, []))
    return steps


def replayed(text):
    """Yields the steps with the results that the core gives now."""
    replay = Replay()
    for step in steps_in(text):
        is_event = step.line and not step.line.startswith("#")
        yield Step(step.line, replay.run(step.line) if is_event else [])


def rewritten(text):
    """Returns a trace with the same events and comments, and the results that the core gives now."""
    return "".join(f"{line}\n" for step in replayed(text) for line in (step.line, *step.results))


class Replay:
    """One core, and what its cluster has last reported. Plays the driver, but decides nothing."""

    def __init__(self):
        self._settings = {}
        self._talk = None
        self._clients = {}
        self._positions = {}
        self._head = UNKNOWN_OFFSET
        self._topic = ""
        self._lines = []
        self._required = ""
        self._hides_probes = False

    def run(self, line):
        """Reports the event of a line; returns what follows."""
        self._lines = []
        matches = [(method, found) for pattern, method in SENTENCES if (found := pattern.fullmatch(line))]
        assert matches, f"no such event: {line}"
        ((method, found),) = matches
        method(self, *(int(group) if group and group.isdigit() else group for group in found.groups()))
        if self._talk is None:
            return []
        self._let_pass(EVENT_MS, answers_probes=False)
        lines = [] if line.startswith("given ") else self._lines
        if (required := self._requirement()) != self._required:
            self._required = required
            lines.append(f"{STATE}the session requires {required}")
        return lines

    # The start

    @sentence(r"given (\w+): (\w+)")
    def _set(self, key, value):
        self._settings[key] = value

    @sentence(r"given (\w) is Java's admin client")
    def _be_java(self, name):
        self._clients[name].software = Software.JAVA

    @sentence(r"given (\d+) brokers( with KIP-1243)? at offset (\d+), and (client .*)")
    def _start(self, count, has_kip, offset, clients):
        """Runs the sidecar until its session requires just this offset, and channels to all brokers are open."""
        config = config_of(**self._settings)
        talk = self._talk = Conversation(
            brokers=count,
            settings=gate_settings(config),
            probe_settings=core_of(config).cluster.probe_settings,
            carries_state=bool(has_kip),
            fast=True,
        )
        self._watch(talk.core)
        self._positions = dict.fromkeys(range(1, count + 1), offset)
        self._head = offset
        talk.up(*self._positions, at=offset)
        for node_id in self._positions:
            talk.channel(node_id)
        for name, node_id in re.findall(r"(\w) at broker (\d+)", clients):
            self._clients[name] = talk.client(int(node_id))
        for name, client in self._clients.items():
            self._read(name)
            self._let_pass(100)
            self._respond(client.node_id, name)
            talk.probe_soon(*self._positions)
            self._let_pass(100)

    # Clients

    @sentence(r"(\w) sends Metadata")
    def _read(self, name):
        talk = self._talk
        seen = len(self._lines)
        lines = talk.request(self._clients[name], ApiKey.METADATA, api_version=12, names=topics())
        if lines and len(self._lines) == seen:
            # The fast path returns no actions.
            self._show(actions.Send(talk.last[-1], talk.last[-1].channel))

    @sentence(r"(\w) sends CreateTopics for (\w+)")
    def _create(self, name, topic):
        key = ApiKey.CREATE_TOPICS
        version = known_versions(key)[-1]
        header = encode_request_header(RequestHeader(api_key=key, api_version=version, correlation_id=0, client_id=""))
        payload = header + encode_request(key, version, {"topics": [{"name": topic}]})
        self._topic = topic
        client = self._clients[name]
        self._talk.request(client, key, payload=payload, api_version=version, names=topics(topic), client_id=name)

    @sentence(r"(\w) sends OffsetCommit for (\w+)")
    def _commit(self, name, topic):
        if self._talk.uses(self._clients[name], ApiKey.OFFSET_COMMIT, topics(topic)) is None:
            self._show(actions.ResumeClient(self._clients[name]))
        else:
            self._lines.insert(0, f"{ACTION}hold {name}'s OffsetCommit")

    @sentence(r"(\w) creates (\d+) topics, one by one; broker (\d+) is (\d+) s late with each")
    def _create_many(self, name, count, late, seconds):
        """Shows only the log. A later record proves each topic, so the brokers need not answer their checks."""
        for number in range(count):
            self._create(name, f"topic{number}")
            self._respond(self._clients[name].node_id, name)
            self._head += 3
            self._positions |= {node_id: self._head for node_id in self._positions if node_id != late}
            self._let_pass(1000 * seconds)
            self._positions[late] = self._head
            self._let_pass(100)
            self._head += 1
            self._positions = dict.fromkeys(self._positions, self._head)
            self._let_pass(100)
            self._talk.questions.clear()
        self._lines = [line for line in self._lines if line.startswith(f"{ACTION}log")]

    # Brokers

    @sentence(r"broker (\d+) responds to (\w)(?:, with token (\d+))?")
    def _respond(self, node_id, name, token=None):
        exchange = self._in_flight(node_id, name)
        request = exchange.request
        payload = b"response"
        if request.kind is Kind.WRITE:
            payload = response_of(request.api_key, request.api_version, {"topics": [{"name": self._topic}]})
        seen = len(self._lines)
        lines = self._talk.respond(exchange, token=token, payload=payload)
        if "deliver" not in lines:
            self._lines.insert(seen, f"{ACTION}hold the response to {name}")
        elif len(self._lines) == seen:
            # The fast path returns no actions.
            self._show(actions.Deliver(exchange.connection))

    @sentence(r"broker (\d+) responds to (\w) with STALE_METADATA")
    def _refuse(self, node_id, name):
        self._talk.reject(self._in_flight(node_id, name), Rejection.STALE)

    def _in_flight(self, node_id, name):
        exchange = self._clients[name].exchanges[-1]
        assert exchange.channel is not None, f"the request of {name} was not sent"
        assert exchange.channel.node_id == node_id, f"the request of {name} is at broker {exchange.channel.node_id}"
        return exchange

    @sentence(r"broker (\d+) reports position (\d+)")
    def _report_position(self, node_id, offset):
        assert node_id in self._talk.probes, f"no probe of broker {node_id} is in flight"
        self._positions[node_id] = offset
        self._talk.probed(node_id, offset)

    @sentence(r"broker (\d+) lists (\w+), with leader (\d+)")
    def _describe_topic(self, node_id, topic, leader_id):
        self._talk.answers(node_id, {"topics": [{"name": topic, "partitions": [{"leader_id": leader_id}]}]})

    @sentence(r"broker (\d+) does not know (\w+)")
    def _lack_topic(self, node_id, topic):
        self._talk.answers(node_id, {"topics": [{"name": topic, "error_code": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}]})

    @sentence(r"broker (\d+) has the log of (\w+)")
    def _list_offsets(self, node_id, topic):
        self._talk.answers(node_id, {"topics": [{"name": topic, "partitions": [{"error_code": 0}]}]})

    @sentence(r"broker (\d+) closes the sidecar's connections")
    def _stop(self, node_id):
        self._talk.close_channel(node_id)
        self._talk.down(node_id)

    @sentence(r"the probe connection to broker (\d+) opens")
    def _reconnect(self, node_id):
        self._talk(ProbeOpened(node_id))

    @sentence(r"a channel to broker (\d+) opens")
    def _open_channel(self, node_id):
        self._talk.channel(node_id)

    # Controllers and time

    @sentence(r"the controller(?: of epoch (\d+))? reports head (\d+)(?:; its followers last fetched (\d+) ms ago)?")
    def _report_head(self, epoch, offset, fetched_ms_ago):
        assert self._talk.head_probes, "no probe of the head is in flight"
        self._head = offset
        lease = {} if fetched_ms_ago is None else {"fetched_ms_ago": fetched_ms_ago}
        self._respond_with_head(quorum(offset, epoch=epoch or EPOCH, **lease))

    def _respond_with_head(self, response):
        """Lets the leader's clock run with the sidecar's."""
        elapsed_ms = int(self._talk.now_ms)
        voters = tuple(
            replace(
                voter,
                last_fetch_ms=voter.last_fetch_ms + elapsed_ms,
                last_caught_up_ms=voter.last_caught_up_ms + elapsed_ms,
            )
            for voter in response.voters
        )
        self._talk.head_response(replace(response, voters=voters))

    @sentence(r"(\d+) ms pass")
    def _wait(self, ms):
        self._let_pass(ms, answers_probes=False)

    @sentence(r"(\d+) s pass, in which all probes find the same as before")
    def _wait_long(self, seconds):
        self._let_pass(1000 * seconds)

    def _let_pass(self, ms, *, answers_probes=True):
        """Sends the ticks that the core asks for. Probes that are answered here are not shown."""
        talk = self._talk
        end_ms = talk.now_ms + ms
        self._hides_probes = answers_probes
        while True:
            if answers_probes and talk.probes:
                node_id = next(iter(talk.probes))
                talk.probed(node_id, self._positions[node_id])
            elif answers_probes and talk.head_probes:
                self._respond_with_head(quorum(self._head, epoch=EPOCH))
            elif talk.core.wakeup_ms() <= end_ms:
                talk.now_ms = max(talk.now_ms, talk.core.wakeup_ms())
                talk(Tick())
            else:
                break
        talk.now_ms = end_ms
        self._hides_probes = False
        for client in self._clients.values():
            talk.delivered(client)

    # Results

    def _watch(self, core):
        """Shows all actions of the core, including the probes that a `Conversation` leaves out."""
        handle = core.handle

        def handle_and_show(event, now_ms):
            found = handle(event, now_ms)
            for action in found:
                self._show(action)
            return found

        core.handle = handle_and_show

    def _show(self, action):
        if self._hides_probes and isinstance(action, Probe | ProbeHead):
            return
        if (words := self._words(action)) is not None:
            self._lines.append(ACTION + words)

    def _words(self, action):
        """Returns None for an action that only feeds the metrics, or keeps up the sidecar's own connections."""
        match action:
            case Probe(node_id):
                return f"probe broker {node_id}"
            case ProbeHead():
                return "probe the head"
            case actions.Decided(exchange, "hold"):
                return f"hold {self._request(exchange)}"
            case actions.Decided(exchange, "unproven"):
                return f"count {self._request(exchange)} as unproven"
            case actions.Send(exchange, channel):
                stamp = "" if exchange.stamp is None else f", stamped with {exchange.stamp.consistency_token}"
                verb = "forward" if channel is exchange.connection.upstream else "route"
                return f"{verb} {self._request(exchange)} to broker {channel.node_id}{stamp}"
            case actions.Deliver(connection):
                return f"deliver the response to {self._name(connection)}"
            case actions.ResumeClient(connection):
                return f"forward {self._name(connection)}'s OffsetCommit to broker {connection.node_id}"
            case actions.Refuse(exchange, reason):
                return f"fail {self._request(exchange)}: {reason}"
            case actions.CloseClient(connection, cause):
                return f"close {self._name(connection)}: {cause}"
            case actions.AskBroker(_, node_id, check):
                return f"check broker {node_id} with {api_name(check.api_key)}"
            case actions.GaveUp(exchange, node_ids, cause):
                return f"report that {self._request(exchange)} skips broker {', '.join(map(str, node_ids))}: {cause}"
            case ListBrokers(via=node_id):
                return f"ask broker {node_id} for the list of brokers (unchanged)"
            case OpenChannel(node_id):
                return f"open a channel to broker {node_id}"
            case CloseChannel(node_id):
                return f"close the channel to broker {node_id}"
            case LogMessage(_, message):
                return f"log: {message.split('. ')[0]}"
        return None

    def _name(self, connection):
        return next(name for name, client in self._clients.items() if client is connection)

    def _request(self, exchange):
        return f"{self._name(exchange.connection)}'s {api_name(exchange.request.api_key)}"

    def _requirement(self):
        bound = self._talk.core.sessions.find("service").bound
        parts = [f"offset {bound.visible}"]
        if bound.head_promised:
            parts.append("the next head")
        parts += [f"what broker {node_id} had" for node_id in sorted(bound.brokers)]
        return ", and ".join(parts)


if __name__ == "__main__":
    for path in TRACES:
        path.write_text(rewritten(path.read_text(encoding="utf-8")), encoding="utf-8")
