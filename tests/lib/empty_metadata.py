"""A proxy that makes Kafka list no brokers, as a real broker does for a moment during a restart."""

import struct

from tests.lib.proxy import HOST, Wire
from tests.lib.stack import wait_until

BROKERS_AT = 13  # after the size, correlation ID, tags and throttle time, in Metadata v9 and later
ONE_BROKER = 1 + 4 + 1 + len(HOST) + 4 + 1 + 1  # count, ID, host, port, no rack, no tags


class EmptyMetadata(Wire):
    """Clients must refresh their metadata often, and Kafka must have one broker."""

    def __init__(self, kafka):
        self.asked, self.emptied, self.hiding = {}, set(), False
        super().__init__(kafka.port, "kafka", self.note)
        self.bootstrap = f"{HOST}:{self.port}"

    def note(self, message):
        if message.kind == "Metadata":
            self.asked.setdefault(message.link, set()).add(message.correlation)

    def rewrite(self, link, response):
        response = super().rewrite(link, response)
        if not self.hiding or struct.unpack_from(">i", response, 4)[0] not in self.asked.get(link, ()):
            return response
        assert response[BROKERS_AT] == 2, "the response is of an old version, or lists several brokers"
        self.emptied.add(link)
        body = response[4:BROKERS_AT] + b"\x01" + response[BROKERS_AT + ONE_BROKER :]
        return struct.pack(">i", len(body)) + body

    def refreshing(self):
        """The open connections that ask for metadata repeatedly."""
        return {link for link, asked in self.asked.copy().items() if len(asked) > 3 and not link.ended}

    def hide_brokers(self, clients):
        """Lists no brokers until each client has dropped its connection. Waits for that many clients first."""
        links = wait_until(lambda: len(found := self.refreshing()) >= clients and found, 60, f"{clients} clients")
        self.hiding = True
        wait_until(lambda: all(link.ended for link in links), 60, "the clients drop their broker")
        self.hiding = False
        assert self.emptied
