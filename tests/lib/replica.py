"""A standby of a test's PostgreSQL, and the wire between them: what an acknowledged commit of an asynchronous primary is
worth is decided by what has passed that wire when the primary vanishes.

    with Postgres() as primary, Wire(primary.port) as link, Standby(primary, link.port) as standby:
        link.cut()          # from here on nothing passes, and nobody is told
        primary.kill()
        standby.promote()
"""
import os
import pwd
import subprocess
import tempfile
import time

from tests.lib.proxy import Wire
from tests.lib.stack import HOST, Postgres, StackError, wait_until


class Copy(Postgres):
    """A base backup of another server, taken when it is prepared; started it is that server, set back."""

    def __init__(self, primary, port=None, standby=False, settings=None):
        super().__init__(database=primary.database, settings=settings, clock=primary.clock)
        self.primary, self.standby = primary, standby
        self.source = port or primary.port

    def prepare(self):
        self.data = tempfile.mkdtemp(prefix="holdfast-pgdata-", dir="/tmp")
        if self.user:
            entry = pwd.getpwnam(self.user)
            os.chown(self.data, entry.pw_uid, entry.pw_gid)
        made = subprocess.run(
            [os.path.join(self.bindir(), "pg_basebackup"), "-h", HOST, "-p", str(self.source), "-U", "postgres", "-D", self.data,
             *(["-R"] if self.standby else []), "-X", "stream", "-c", "fast", "--no-sync"], capture_output=True, text=True,
            cwd="/", timeout=120, preexec_fn=self._before_exec, check=False)
        if made.returncode:
            raise StackError(f"pg_basebackup failed: {made.stderr}")
        with open(os.path.join(self.data, "postgresql.auto.conf"), "a", encoding="utf-8") as conf:
            for key, value in self.settings.items():
                conf.write(f"{key} = '{value}'\n")
        self.prepared = True


def dump(server, database):
    """The script that makes this database, and the roles of its server, on another system."""
    def of(program, *words):
        return subprocess.run([os.path.join(server.bindir(), program), "-d", server.url(database), *words],
                              capture_output=True, text=True, timeout=120, check=True).stdout
    roles = of("pg_dumpall", "--roles-only").replace("CREATE ROLE postgres;\n", "")  # every system has that one
    return roles + of("pg_dump", "--create")


class Standby(Copy):
    """It streams from its primary, through `port` where a wire is between them."""

    def __init__(self, primary, port=None, settings=None):
        super().__init__(primary, port, True, settings)

    def caught_up(self, timeout=60):
        """It has replayed all that its primary has written up to now."""
        place = self.primary.psql("SELECT pg_current_wal_lsn()")
        wait_until(lambda: self.psql(f"SELECT pg_last_wal_replay_lsn() >= '{place}'") == "t", timeout,
                   f"the standby has replayed {place}")

    def promote(self):
        """Returns how long it took, in seconds."""
        began = time.monotonic()
        if self.psql("SELECT pg_promote(true, 60)") != "t":
            raise StackError(f"the standby was not promoted\n{self.log_tail()}")
        return time.monotonic() - began


class Pair:
    """A primary and its standby behind one connection string that leads to whichever takes writes; what a person who fails
    over does to them. Stands for a Postgres where a test only asks."""

    def __init__(self, strict=False, clock=None):
        self.strict = strict
        self.servers = [Postgres(clock=clock, settings={"synchronous_standby_names": "*"} if strict else None)]

    def __enter__(self):
        self.old = self.now = self.servers[0]
        try:
            if self.strict:  # nothing could be committed before there is a standby
                self.old.settings["synchronous_commit"] = "local"
            self.old.start()
            self.link = Wire(self.old.port)
            self.standby = self.started(Standby(self.old, self.link.port))
            self.standby.caught_up()
            self.declare()
            return self
        except BaseException:
            self.close()
            raise

    def started(self, server):
        self.servers.append(server)
        return server.start()

    def declare(self):
        """The declared mode holds from here on."""
        if self.strict:
            self.now.psql("ALTER SYSTEM SET synchronous_commit = 'on'")
            self.now.psql("SELECT pg_reload_conf()")

    @property
    def database(self):
        return self.now.database

    @property
    def dsn(self):
        hosts = ",".join(f"{HOST}:{server.port}" for server in (self.old, self.standby))
        return f"postgresql://postgres@{hosts}/{self.database}?target_session_attrs=read-write"

    def psql(self, *words):
        return self.now.psql(*words)

    def cut(self):
        self.standby.caught_up()
        self.link.cut()

    def fence(self):
        self.old.kill()

    def promote(self):
        self.standby.promote()
        self.now = self.standby

    def come_back(self):
        self.old.start()

    def rejoin(self):
        """By a new base backup; it stands where nobody looks for a primary."""
        self.old.kill()
        self.started(Standby(self.now)).caught_up()
        self.declare()

    def close(self):
        if hasattr(self, "link"):
            self.link.close()
        for server in reversed(self.servers):
            server.close()

    def __exit__(self, *_):
        self.close()
