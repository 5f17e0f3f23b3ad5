"""The servers of the scenes: one PostgreSQL and one Kafka for all, a database, a topic prefix and a Redis per scene."""
import os
import re
import socket
import tempfile

import stack
from clock import Clock
from language import SceneError
from tests.lib.deployment import SOURCES_READ_EVERYTHING, Deployment, execute
from tests.lib.proxy import Wire
from tests.lib.remote_client import Remote

HERE = os.path.dirname(os.path.abspath(__file__))
HANDLERS = os.path.join(HERE, "handlers")
TOPICS = ("tasks", "intents", "wakeups", "completions", "results", "dead-letters", "relay")

LOGINS = "".join(
    f"do $$ begin if not exists (select from pg_roles where rolname = 'scene_{login}') then"
    f" create role scene_{login} login in role {groups}; end if; end $$;\n"
    for login, groups in (("pod", "holdfast_worker"), ("operator", "holdfast_operator"), ("viewer", "holdfast_viewer")))


class Services:
    """Started for all scenes; give() makes a scene's own part of them."""

    def __init__(self, directory, binary):
        self.binary = binary
        self.clock = Clock()
        # Most of the broker's CPU time goes into creating and syncing the files of each scenario's topics.
        self.kafka_data = tempfile.TemporaryDirectory(prefix="holdfast-kafka-", dir=stack.memory_folder())
        self.stack = stack.Stack("pg", "kafka", folder=os.path.join(directory, "stack"),
                                 pg={"clock": self.clock, "settings": {"autovacuum_naptime": "1d"}},
                                 kafka={"settings": {"log.dirs": self.kafka_data.name}})
        self.redis_servers, self.templates = {}, {}
        self.psql = os.path.join(stack.Postgres.bindir(), "psql")

    def __enter__(self):
        self.stack.__enter__()
        return self

    def __exit__(self, *_):
        for server in self.redis_servers.values():
            server.close()
        self.stack.kafka.discard()
        self.stack.close()
        self.kafka_data.cleanup()
        self.clock.close()

    def template(self, binary):
        """A database that this binary has migrated. Copying it is cheaper than a migration for each scene."""
        if binary not in self.templates:
            name = f"template_{len(self.templates)}"
            execute(Deployment(binary, self.stack.pg.create_database(name), self.stack.kafka.bootstrap).argv("migrate"))
            with open(os.path.join(HERE, "acts.sql"), encoding="utf-8") as acts:
                # The upgrade tests install releases that lack some of the functions that acts.sql calls.
                self.stack.pg.psql(LOGINS + SOURCES_READ_EVERYTHING + "set check_function_bodies = off;\n" + acts.read(), database=name)
            self.templates[binary] = name
        return self.templates[binary]

    def give(self, world):
        name = re.sub(r"\W", "_", world.name.lower())
        world.database = f"scene_{name}"
        self.stack.pg.psql(f'drop database if exists "{world.database}" with (force)')
        self.stack.pg.copy_database(self.template(world.binary), world.database)
        world.server, world.dsn = self.stack.pg, self.stack.pg.url(world.database)
        world.schema, world.bootstrap, world.prefix = "holdfast", self.stack.kafka.bootstrap, f"{name}."
        redis = stack.Redis(os.path.join(world.dir, "redis"))
        redis.start()
        self.redis_servers[world] = redis
        world.sections = Deployment(world.binary, world.dsn, world.bootstrap, prefix=world.prefix).sections({
            "redis.url": redis.url, "topics.partitions": "4", "topics.replication_factor": "1",
            "admin.listen": "127.0.0.1:0", "log.level": "debug"})
        world.variables.update(HANDLERS=HANDLERS, SCHEMA=world.schema, PREFIX=world.prefix, DIR=world.dir)
        world.run_command("topics", "apply", within=60)
        world.set("postgres", "dsn", self.dsn_of(world, "pod"))

    def dsn_of(self, world, role):
        """As a pod or a person logs in: with no more rights than the role has."""
        return world.server.url(world.database, user=f"scene_{role}")

    def standby(self, world):
        """Of the server all scenes share, with a wire between; pods know both, and go to the one that is writable."""
        from replica import Standby
        world.link = Wire(self.stack.pg.port)
        world.standby = Standby(self.stack.pg, world.link.port)
        world.standbys.append(world.standby)
        world.standby.start()
        hosts = ",".join(f"{stack.HOST}:{server.port}" for server in (self.stack.pg, world.standby))
        world.set("postgres", "dsn", f"postgresql://scene_pod@{hosts}/{world.database}?target_session_attrs=read-write"
                                     "&connect_timeout=2")

    def lose(self, world):
        """From here on nothing of what the primary acknowledges reaches the standby."""
        world.standby.caught_up()
        world.link.cut()

    def promote(self, world):
        """The primary vanishes, with what has not passed a wire that was cut; from here on the scene looks at the promoted server."""
        if world.link.forwards_down:
            world.standby.caught_up()
        self.stack.pg.kill()
        world.standby.promote()
        self.look_at(world, world.standby)

    def look_at(self, world, server):
        world.server, world.dsn = server, server.url(world.database)

    def come_back(self, world):
        """The old primary, as it was, beside the promoted server: nobody has fenced it. The scene looks at the old one."""
        self.stack.pg.start()
        self.look_at(world, self.stack.pg)

    def fence(self, world):
        """The old primary is gone for good; the scene looks at the promoted server."""
        self.stack.pg.kill()
        self.look_at(world, world.standby)

    def synchronous(self, world):
        """Whoever takes writes now has a standby, and commits wait for it."""
        from replica import Standby
        if world.server is not self.stack.pg:
            world.standbys.append(Standby(world.server))
            world.standbys[-1].start()
        for statement in ("alter system set synchronous_standby_names = '*'", "select pg_reload_conf()"):
            world.server.psql(statement)
        world.wait("no standby is synchronous", lambda: world.server.psql(
            "select count(*) from pg_stat_replication where sync_state = 'sync'") != "0", 30)

    def backup(self, world):
        from replica import Copy
        world.standby = Copy(self.stack.pg)
        world.standbys.append(world.standby)
        world.standby.prepare()

    def restore(self, world):
        """What the backup has, on another machine; pods are told its address."""
        self.stack.pg.kill()
        world.standby.start()
        self.look_at(world, world.standby)
        world.set("postgres", "dsn", self.dsn_of(world, "pod"))

    def remote(self, world, name):
        return Remote(name=name)

    def redis(self, world, what):
        server = self.redis_servers[world]
        if what == "down":
            server.kill()
        elif what == "up":
            server.start()
        elif what == "pause":
            server.pause()
        elif what == "resume":
            server.resume()
        else:
            raise SceneError("redis down|up|pause|resume")

    def redis_does(self, world, words):
        """One command, as a person at redis-cli gives it; its answer."""
        with socket.create_connection((stack.HOST, self.redis_servers[world].port), timeout=5) as connection:
            connection.sendall(" ".join(words).encode() + b"\r\n")
            return connection.makefile().readline().strip()

    @staticmethod
    def shared(server, what):
        {"down": lambda: server.kill(), "up": server.start, "pause": server.pause, "resume": server.resume}[what]()

    def group_member(self, world):
        """Speaks for the pods' group without joining it."""
        from confluent_kafka import Consumer
        return Consumer({"bootstrap.servers": world.bootstrap, "group.id": world.sections["ingest"]["group"],
                         "enable.auto.commit": False, "log_level": 0})

    @staticmethod
    def partitions(member, topic):
        from confluent_kafka import TopicPartition
        return [TopicPartition(topic, n) for n in member.list_topics(topic, 10).topics[topic].partitions]

    def rewind(self, world, topic, limit):
        from confluent_kafka import KafkaException
        member = self.group_member(world)
        parts = self.partitions(member, world.prefix + topic)
        for part in parts:
            part.offset = 0

        def fact():   # refused as long as the group has members whose session has not run out
            try:
                return all(not p.error for p in member.commit(offsets=parts, asynchronous=False))
            except KafkaException:
                return False
        try:
            world.wait("the group cannot be rewound", fact, limit)
        finally:
            member.close()

    def lag(self, world, topic):
        member = self.group_member(world)
        try:
            return sum(member.get_watermark_offsets(part, 10)[1] - max(part.offset, 0)
                       for part in member.committed(self.partitions(member, world.prefix + topic), 10))
        finally:
            member.close()

    def servers(self, world):
        """All that served this scene."""
        return [self.stack.pg, self.stack.kafka, *world.standbys, *filter(None, [self.redis_servers.get(world)])]

    def take_back(self, world):
        server = self.redis_servers.pop(world, None)
        if server:
            server.close()
        self.clock.set(0)
        for part in filter(None, (*reversed(world.standbys), world.link)):
            part.close()
        for server in (self.stack.pg, self.stack.kafka):   # a scene that failed may have left them so
            if server.alive():
                server.resume()
            else:
                server.start()
        self.stack.pg.psql("alter system reset synchronous_standby_names")
        self.stack.pg.psql("select pg_reload_conf()")
