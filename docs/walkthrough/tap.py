"""Forwards connections to broker 2, and prints the Metadata requests of client.py for `tidegate inspect`.

This script stands in for tcpdump, which needs root.
"""

import asyncio
from contextlib import closing, suppress

TAP = ("127.0.0.1", 9594)
BROKER = ("127.0.0.1", 9595)
METADATA_API_KEY = b"\x00\x03"
CLIENT_ID = b"orders-app"


async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, *, are_requests: bool) -> None:
    """Copies frames in one direction until the connection ends."""
    with closing(writer), suppress(asyncio.IncompleteReadError, ConnectionError):
        while True:
            size = await reader.readexactly(4)
            payload = await reader.readexactly(int.from_bytes(size))
            if are_requests and payload.startswith(METADATA_API_KEY) and CLIENT_ID in payload:
                print("request", (size + payload).hex(), flush=True)
            writer.write(size + payload)
            await writer.drain()


async def serve(from_sidecar: asyncio.StreamReader, to_sidecar: asyncio.StreamWriter) -> None:
    """Connects one connection of the sidecar to the broker."""
    with closing(to_sidecar), suppress(ConnectionError):
        from_broker, to_broker = await asyncio.open_connection(*BROKER)
        await asyncio.gather(
            forward(from_sidecar, to_broker, are_requests=True),
            forward(from_broker, to_sidecar, are_requests=False),
        )


async def main() -> None:
    """Serves until the process is stopped."""
    server = await asyncio.start_server(serve, *TAP)
    await server.serve_forever()


asyncio.run(main())
