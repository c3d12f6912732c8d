"""The RESP2 client of the checks. Unlike a client library, it repeats no command and converts no reply."""

import contextlib
import socket
import ssl
from collections.abc import Sequence
from typing import Any

Word = bytes | str | int
Words = Sequence[Word]


class ErrorReply(Exception):
    """The server has answered with an error."""


class Connection(contextlib.ExitStack):
    """A reply is bytes, an integer, None or a list of replies."""

    def __init__(self, address: str, seconds_max: float = 60, tls: tuple[ssl.SSLContext, str] | None = None) -> None:
        """`tls` has the name that the server's certificate must have."""
        super().__init__()
        host, _, port = address.rpartition(":")
        self.socket = self.enter_context(socket.create_connection((host, int(port)), seconds_max))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = self.enter_context(tls[0].wrap_socket(self.socket, server_hostname=tls[1]))
        self.replies = self.enter_context(self.socket.makefile("rb"))

    def call(self, *words: Word) -> Any:
        try:
            return self.pipeline([words])[0]
        except ErrorReply as error:
            error.add_note(repr(words[:2])[:100])
            raise

    def pipeline(self, commands: Sequence[Words]) -> list[Any]:
        self.send(commands)
        return [self.read() for _ in commands]

    def send(self, commands: Sequence[Words]) -> None:
        pieces = []
        for words in commands:
            parts = (word if isinstance(word, bytes) else str(word).encode() for word in words)
            pieces += [b"*%d\r\n" % len(words), *(b"$%d\r\n%b\r\n" % (len(part), part) for part in parts)]
        self.socket.sendall(b"".join(pieces))

    def read(self) -> Any:
        line = self.replies.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the server has closed the connection")
        match line[:1], line[1:-2]:
            case b"+", text:
                return text
            case b"-", text:
                raise ErrorReply(text.decode(errors="replace"))
            case b":", text:
                return int(text)
            case b"$" | b"*", b"-1":
                return None
            case b"$", text:
                return self.replies.read(int(text) + 2)[:-2]
            case b"*", text:
                return [self.read() for _ in range(int(text))]
        raise ValueError(f"not a RESP2 reply: {line!r}")
