"""Drives probes/db_probe.c."""

import json
import os
import queue
import subprocess
import threading

NOTE = (
    "create schema probe; create table probe.notes(n bigint generated always as identity, x int);"
    "create function probe.note() returns table(n bigint) language sql as"
    " $$ insert into probe.notes(x) values (1) returning n $$;"
)


class Probe:
    """A process of db_probe.c."""

    def __init__(self, build, dsn, timeout_ms=30000, wait_for_standby=False, pooler=False):
        options = "w" * wait_for_standby + "p" * pooler + "-"
        self.process = subprocess.Popen(
            [os.path.join(build, "tests", "db_probe"), dsn, "probe", str(timeout_ms), options],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            bufsize=1,
        )
        self.heard = queue.Queue()
        threading.Thread(target=self._listen, daemon=True).start()

    def _listen(self):
        for line in self.process.stdout:
            self.heard.put(json.loads(line))

    def say(self, verb):
        self.process.stdin.write(verb + "\n")

    def hear(self, timeout=60):
        return self.heard.get(timeout=timeout)

    def ask(self, verb):
        self.say(verb)
        return self.hear()

    def close(self):
        self.process.stdin.close()
        assert self.process.wait(60) == 0
