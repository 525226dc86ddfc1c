"""A client program that works on many lines at once, and prints the first word of each with its result."""

import threading
from concurrent.futures import Future
from contextlib import contextmanager

from tests.support.kafka.java import end_group


@contextmanager
def line_program(process):
    """Yields a function that hands the program a line of words, and returns the future of its result."""
    results = {}
    writing = threading.Lock()

    def read():
        for line in process.stdout:
            name, _, result = line.rstrip("\n").partition(" ")
            results.pop(name).set_result(result)

    def send(name, *words):
        result = results[name] = Future()
        with writing:  # A stream of text is not safe for threads.
            print(name, *words, file=process.stdin, flush=True)
        return result

    # Java logs each refusal: after 128 rounds the pipe would be full, and the program would stop.
    readers = [threading.Thread(target=read), threading.Thread(target=process.stderr.read)]
    for reader in readers:
        reader.start()
    try:
        yield send
    finally:
        end_group(process)
        for reader in readers:
            reader.join()
        for stream in (process.stdin, process.stdout, process.stderr):
            stream.close()
