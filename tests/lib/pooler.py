"""A private PgBouncer."""

import os
import socket

from tests.lib import stack


class Pooler(stack.Server):
    """PgBouncer in transaction mode with one server connection, so that its clients share it for certain."""

    name = "pgbouncer"

    def __init__(self, primary):
        super().__init__()
        self.primary = primary
        self.port = stack.free_port()

    def prepare(self):
        self.file = os.path.join("/tmp", f"holdfast-pgbouncer-{self.port}.ini")
        with open(self.file, "w", encoding="utf-8") as ini:
            ini.write(
                f"[databases]\n{self.primary.database} = host={stack.HOST} port={self.primary.port}"
                f" dbname={self.primary.database} user=postgres\n[pgbouncer]\nlisten_addr = {stack.HOST}\n"
                f"listen_port = {self.port}\nauth_type = any\npool_mode = transaction\ndefault_pool_size = 1\n"
                "unix_socket_dir =\n"
            )

    def command(self):
        drop = ["-u", "postgres"] if os.geteuid() == 0 else []
        return ["pgbouncer", *drop, self.file]

    def ready(self):
        with socket.socket() as s:
            return s.connect_ex((stack.HOST, self.port)) == 0

    def close(self):
        super().close()
        os.unlink(self.file)
