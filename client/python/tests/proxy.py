"""A proxy before one node, which loses or replaces replies."""

import asyncio
from contextlib import closing, suppress

from clients import HOST, PORTS, loop, resolve


class Proxy:
    def __init__(self):
        # Pairs of text in a request and a function. That returns the reply, or None to disconnect.
        self.faults = []
        self.is_silent = False
        self.requests = []
        self.server = resolve(asyncio.start_server(self.serve, HOST, 0))
        self.port = self.server.sockets[0].getsockname()[1]
        self.tasks = []

    def close(self):
        loop.call_soon_threadsafe(self.server.close)

    def lose_reply(self, text):
        self.answer(text, None)

    def answer(self, text, reply):
        self.faults.append((text, lambda: reply))

    async def serve(self, from_client, to_client):
        from_node, to_node = await asyncio.open_connection(HOST, PORTS["plain"][0])
        pending = []

        def request(data):
            self.requests.append(data)
            if self.faults and self.faults[0][0] in data:
                pending.append(self.faults.pop(0)[1])
            return data

        def reply(data):
            if pending:
                return pending.pop()()
            return b"" if self.is_silent else data

        both = asyncio.gather(copy(from_client, to_node, request), copy(from_node, to_client, reply))
        self.tasks.append(both)


async def copy(reader, writer, change):
    with closing(writer), suppress(ConnectionError):
        while (data := await reader.read(1 << 16)) and (data := change(data)) is not None:
            writer.write(data)
