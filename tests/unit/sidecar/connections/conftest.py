"""Runs these tests on uvloop, as the sidecar does: it closes connections and TLS differently from asyncio."""

import uvloop


def pytest_asyncio_loop_factories(config, item):
    return {"uvloop": uvloop.new_event_loop}
