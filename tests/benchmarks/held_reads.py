"""What thousands of held reads cost a producer on another connection.

    python -m tests.benchmarks.held_reads [--reads 10000]

Each read has a connection of its own. They arrive within two seconds, after a write that none of three fake brokers
shows. The brokers' positions then move every 50 ms for two seconds without reaching it, and at last they catch up.
Meanwhile a producer in another process sends a small request every 5 ms.
"""

import argparse
import asyncio
import gc
import multiprocessing
import selectors
import socket
import sys
import time
from collections.abc import Sequence

import uvloop

from tests.benchmarks.processes import clients_max
from tests.support.fake_broker import FakeCluster
from tests.support.sidecar import NO_BARRIER, SidecarProcess
from tests.unit.sidecar.net.messages import request
from tidegate.codec.api_keys import ApiKey

ARRIVING_S = HELD_S = 2.0
STEP_S = 0.05
WAIT_TIMEOUT_MS = 6000
METADATA = request(ApiKey.METADATA, 12, 1, {"topics": []})


def ask(connection, frame):
    connection.sendall(frame)
    return connection.recv(int.from_bytes(connection.recv(4, socket.MSG_WAITALL)), socket.MSG_WAITALL)


def brokers(pipe):
    """Runs the cluster; each message is a number of records to commit, and by how many the brokers stay behind."""

    async def serve():
        async with FakeCluster(3) as cluster:
            cluster.brokers[1].handlers[ApiKey.CREATE_TOPICS] = lambda asked: {}
            cluster.brokers[1].handlers[ApiKey.PRODUCE] = lambda asked: {}
            pipe.send(str(cluster.brokers[1].address))
            while (order := await asyncio.to_thread(pipe.recv)) is not None:
                cluster.offset += order[0]
                for broker in cluster.brokers.values():
                    broker.position = cluster.offset - order[1]
                    broker.asked.clear()
                pipe.send(None)

    # The brokers must not add pauses of their own.
    gc.disable()
    uvloop.run(serve())


def producer(address, pipe):
    """Sends back when each request was sent, and how long it took."""
    frame, found = request(ApiKey.PRODUCE, 9, 1, {"acks": 1}), []
    with socket.create_connection(address) as connection:
        while not pipe.poll(0.005):
            sent_s = time.monotonic()
            ask(connection, frame)
            found.append((sent_s, time.monotonic() - sent_s))
    pipe.send(found)


def measure(count):
    """Returns the producer's times in ms by phase, how many reads failed, and how long their release took."""
    cluster, theirs = multiprocessing.Pipe()
    serving = multiprocessing.Process(target=brokers, args=(theirs,), daemon=True)
    serving.start()

    def commit(records, behind):
        cluster.send((records, behind))
        cluster.recv()

    consistency = {**NO_BARRIER, "wait_timeout_ms": WAIT_TIMEOUT_MS}
    settings = {"consistency": consistency, "limits": {"connections": 2 * count + 10}}
    with SidecarProcess(cluster.recv(), settings=settings) as sidecar, selectors.DefaultSelector() as unanswered:
        readers = []
        for number in range(count):
            readers.append(socket.create_connection(sidecar.nodes[1 + number % 3]))
            ask(readers[-1], METADATA)
        results, theirs = multiprocessing.Pipe()
        multiprocessing.Process(target=producer, args=(sidecar.nodes[1], theirs), daemon=True).start()
        phases = {"before": time.monotonic()}
        time.sleep(1)
        behind = round(HELD_S / STEP_S) + 1
        commit(behind, behind)
        ask(readers[0], request(ApiKey.CREATE_TOPICS, 7, 1, {}))
        phases["arriving"] = time.monotonic()
        for number, reader in enumerate(readers):
            time.sleep(max(0.0, phases["arriving"] + ARRIVING_S * number / count - time.monotonic()))
            reader.sendall(METADATA)
            unanswered.register(reader, selectors.EVENT_READ)
        phases["held"] = time.monotonic()
        for left in range(behind - 1, 0, -1):
            commit(0, left)
            time.sleep(STEP_S)
        assert not unanswered.select(0), "every read is held"
        phases["released"] = time.monotonic()
        commit(0, 0)
        failed = 0
        while unanswered.get_map():
            for key, _ in unanswered.select():
                unanswered.unregister(key.fileobj)
                failed += b"127.0.0.1" not in key.fileobj.recv(4096)
        ends = [*list(phases.values())[1:], time.monotonic()]
        results.send(None)
        found = results.recv()
        for reader in readers:
            reader.close()
    cluster.send(None)
    serving.join()
    times = {
        phase: sorted(took * 1000 for sent, took in found if start <= sent + took and sent < end)
        for (phase, start), end in zip(phases.items(), ends, strict=True)
    }
    return times, failed, ends[-1] - phases["released"]


def main(arguments: Sequence[str] | None = None) -> None:
    """Prints the table."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.held_reads", description=main.__doc__)
    parser.add_argument("--reads", type=int, default=10_000, help="fewer if the limit of open files is too low")
    count = min(parser.parse_args(arguments).reads, clients_max())
    times, failed, released_s = measure(count)
    sys.stdout.write(f"| {count} reads | produces | median ms | p99 | longest |\n|---|---|---|---|---|\n")
    for phase, ms in times.items():
        cells = f"{len(ms)} | {ms[len(ms) // 2]:.1f} | {ms[len(ms) * 99 // 100]:.1f} | {ms[-1]:.1f}"
        sys.stdout.write(f"| {phase} | {cells} |\n")
    sys.stdout.write(
        f"{failed} reads failed; the last was answered {released_s:.1f} s after the brokers had caught up\n"
    )


if __name__ == "__main__":
    main()
