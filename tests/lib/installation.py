"""The installation of one test: a database and topics on shared servers, its configuration, commands and pods.

pod() starts tests/integration/probes/outbox_probe.c; start() and start_pod() start `holdfast run`.
"""
import contextlib
import hashlib
import json
import os
import select
import signal
import subprocess
import sys
import time
import urllib.error
import urllib.request
import uuid
from functools import cached_property
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import (AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ConfigSource, NewTopic,
                                   ResourceType)

from tests.lib.deployment import SOURCES_READ_EVERYTHING, Deployment, execute
from tests.lib.pod import Pod
from tests.lib.remote_client import Remote
from tests.lib.stack import HOST, ROOT, free_port, wait_until

sys.path.insert(0, os.path.join(ROOT, "tests", "sql"))
from database import Database, intent, item  # noqa: E402

SHARDS = 2
# For tests that count steps or epochs: with the default timeouts, a stall of a few seconds repeats a step.
STALL_TOLERANT = """\
[postgres]
connect_timeout_ms = 30000
call_timeout_ms = 30000
[lease]
ttl_ms = 45000
heartbeat_timeout_ms = 15000
"""


class OutboxProbe(Pod):
    """A process of the outbox. Its log is JSON lines on standard error, kept in a file."""

    def __init__(self, build, folder, path, stops, name, environment):
        super().__init__(name, os.path.join(folder, f"{name}.log"), stops)
        self.launch([os.path.join(build, "tests", "outbox_probe"), path], environment,
                    stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        self.buffer = b""
        first = self.hear()
        assert first == {"started": True}, first

    def hear(self, timeout=60):
        end = time.monotonic() + timeout
        while b"\n" not in self.buffer:
            ready, _, _ = select.select([self.process.stdout], [], [], max(0, end - time.monotonic()))
            assert ready, f"no line of the probe within {timeout} s\n{self.tail()}"
            chunk = os.read(self.process.stdout.fileno(), 1 << 16)
            assert chunk, f"the probe ended with {self.process.wait(60)}\n{self.tail()}"
            self.buffer += chunk
        line, self.buffer = self.buffer.split(b"\n", 1)
        return json.loads(line)

    def say(self, text):
        self.process.stdin.write(text.encode() + b"\n")

    def health(self):
        self.say("health")
        return self.hear()

    def stop(self, grace_ms=2000):
        if self.process.poll() is None:
            self.signal(signal.SIGCONT)
            self.say(f"stop {grace_ms}")
            code = self.process.wait(60)
            assert code == 0, f"the probe ended with {code}\n{self.tail()}"
        self.process.stdin.close()
        self.process.stdout.close()


def template(postgres):
    """A database with the schema, made once for each server and copied for each test."""
    name = f"template_{SHARDS}"
    if not getattr(postgres, "has_template", False):
        script = subprocess.run([sys.executable, os.path.join(ROOT, "tests", "lib", "install.py"), "--shards", str(SHARDS)],
                                capture_output=True, text=True, check=True, timeout=60).stdout
        postgres.create_database(name)
        postgres.psql(script, name, extra=("--single-transaction",))
        postgres.psql("CREATE ROLE pod LOGIN IN ROLE holdfast_worker; "
                      "CREATE ROLE boss LOGIN IN ROLE holdfast_operator, holdfast_worker", name)
        postgres.psql(SOURCES_READ_EVERYTHING, name)
        postgres.has_template = True
    return name


class Installation(Deployment):
    """Schema, topics and pods of one test."""
    program = "holdfast"  # holdfast-test has stop points
    log_level = "debug"
    environment = {}  # of commands and whole pods
    replicas = 1  # of each topic
    topic_names = ("tasks", "intents", "wakeups", "dead-letters")
    installed = True  # False: the test creates the schema and the topics
    shipped_settings = False  # True: the setup function keeps the default leases, timeouts and delays
    expects_clean_exit = False  # True: a `with` block ends with finish()

    def __init__(self, build, postgres, kafka, folder, setup=None, *arguments, **options):
        """`options` replace the class attributes above. setup(site, *arguments) adds a suite's settings and clients."""
        for name, value in options.items():
            assert hasattr(self, name), f"unknown option {name}"
            setattr(self, name, value)
        self.build, self.postgres, self.kafka, self.folder = build, postgres, kafka, str(folder)
        self.stops = os.path.join(self.folder, "stops")
        os.makedirs(self.stops)
        self.pods, self.processes, self.remotes = [], [], []
        self.settings, self.cleanup = {}, contextlib.ExitStack()
        self.database = f"d{uuid.uuid4().hex[:12]}"
        postgres.copy_database(template(postgres) if self.installed else "template1", self.database)
        super().__init__(os.path.join(build, "cli", self.program), postgres.url(self.database, "pod"), kafka.bootstrap)
        self.boss_dsn = postgres.url(self.database, "boss")  # an operator who may also do what a pod does
        self.db = Database(postgres.url(self.database))
        self.admin = AdminClient({"bootstrap.servers": kafka.bootstrap})
        if self.installed:
            self.make_topics()
        if setup:
            setup(self, *arguments)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self.expects_clean_exit:
            self.finish()
        else:
            self.close()

    def reconnect(self):
        self.db.close()
        self.db = self.db.another()

    def write_config(self, text="", name="pod", dsn=None):
        """Writes NAME.conf with this installation's settings and `text`, and returns its path."""
        settings = {"postgres.dsn": dsn or self.pod_dsn, "pod.name": name, "log.level": self.log_level}
        return self.config_file(os.path.join(self.folder, f"{name}.conf"), text, settings)

    def holdfast(self, *words, config=None, dsn=None, code=0, stdin="", wrapper=()):
        """Runs a command with `config`, by default self.config. Returns the CompletedProcess."""
        login = ["--set", f"postgres.dsn={dsn}"] if dsn else []
        command = [*wrapper, self.binary, *words, "-c", config or self.config, *login]
        return execute(command, code, input=stdin, env=os.environ | self.environment)

    def cli(self, *words, code=0, **options):
        """Like holdfast(), but returns standard output, followed by standard error if the command must fail."""
        done = self.holdfast(*words, code=code, **options)
        return done.stdout + (done.stderr if code else "")

    def doctor_checks(self, *words, **options):
        report = self.cli("doctor", "--json", *words, code=None, **options).splitlines()[-1]
        return json.loads(report)["checks"]

    def until(self, query):
        wait_until(lambda: self.db.one(f"SELECT {query}"), 120, query)

    def create_topics(self, *names, partitions=2):
        for made in self.admin.create_topics([NewTopic(self.topic(name), partitions, 1) for name in names]).values():
            made.result(60)

    def make_topics(self):
        size = max(2, self.replicas), self.replicas
        topics = [NewTopic(self.topic(name), *size) for name in self.topic_names]
        topics.append(NewTopic(self.topic("results"), *size, config={"message.timestamp.type": "LogAppendTime"}))
        topics.append(NewTopic(self.topic("relay"), SHARDS, self.replicas, config={"cleanup.policy": "compact"}))
        for made in self.admin.create_topics(topics).values():
            made.result(60)

    def set_topic(self, name, key, value):
        self._set(ResourceType.TOPIC, self.topic(name), ConfigSource.DYNAMIC_TOPIC_CONFIG, key, value)

        def applied():  # the controller responds before the broker has the change
            [described] = self.admin.describe_configs([ConfigResource(ResourceType.TOPIC, self.topic(name))]).values()
            return described.result(60)[key].value == value
        wait_until(applied, 60, f"{key} of {name} is {value}")

    def set_broker(self, key, value):
        self._set(ResourceType.BROKER, "1", ConfigSource.DYNAMIC_BROKER_CONFIG, key, value)

    def _set(self, kind, name, source, key, value):
        entry = ConfigEntry(key, value, source=source, incremental_operation=AlterConfigOpType.SET)
        resource = ConfigResource(kind, name, incremental_configs=[entry])
        for done in self.admin.incremental_alter_configs([resource]).values():
            done.result(60)

    def remote(self):
        self.remotes.append(Remote())
        return self.remotes[-1]

    def pod(self, *sections, name=None, **environment):
        """Starts one; sections are texts like "[relay]\\nlanes = 1"."""
        name = name or f"pod-{len(self.pods) + 1}"
        config = self.write_config("\n".join(sections), name)
        pod = OutboxProbe(self.build, self.folder, config, self.stops, name, environment)
        self.pods.append(pod)
        return pod

    # Stop points (base/stop_point.h)

    def arm(self, point, how):
        with open(os.path.join(self.stops, f"{point}.{how}"), "w", encoding="utf-8"):
            pass

    def disarm(self, point, how):
        os.unlink(os.path.join(self.stops, f"{point}.{how}"))

    def await_reached(self, point, timeout=60):
        def reached():
            return [f for f in os.listdir(self.stops) if f.startswith(point + ".") and f.endswith(".reached")]
        wait_until(reached, timeout, f"the stop point {point} is reached")

    # Kafka

    def read(self, name, count, timeout=60, settle=False):
        """The first `count` records of a topic as a read_committed consumer sees them, all partitions; settle: then
        also that no more come before every partition's end as it is now."""
        consumer = Consumer({"bootstrap.servers": self.kafka.bootstrap, "group.id": uuid.uuid4().hex,
                             "isolation.level": "read_committed", "enable.auto.commit": "false"})
        topic = self.topic(name)
        try:
            partitions = consumer.list_topics(topic, 60).topics[topic].partitions
            consumer.assign([TopicPartition(topic, p, 0) for p in partitions])
            records = []

            def enough():
                record = consumer.poll(0.2)
                if record is not None and record.error() is None:
                    records.append(record)
                return len(records) >= count
            wait_until(enough, timeout, f"{count} records on {topic}", every=0)
            while settle and self.unread(consumer, topic, partitions):
                records += [record for record in consumer.consume(1000, 0.2) if record.error() is None]
            return records
        finally:
            consumer.close()

    def written(self, name):
        """Where each partition of a topic ends, with what was aborted or is under way."""
        consumer = Consumer({"bootstrap.servers": self.kafka.bootstrap, "group.id": uuid.uuid4().hex,
                             "isolation.level": "read_uncommitted"})
        try:
            topic = self.topic(name)
            return [consumer.get_watermark_offsets(TopicPartition(topic, p), timeout=60)[1]
                    for p in sorted(consumer.list_topics(topic, 60).topics[topic].partitions)]
        finally:
            consumer.close()

    @staticmethod
    def unread(consumer, topic, partitions):
        for place in consumer.position([TopicPartition(topic, p) for p in partitions]):
            _, high = consumer.get_watermark_offsets(TopicPartition(topic, place.partition), timeout=60)
            if max(place.offset, 0) < high:
                return True
        return False

    def produce(self, name, key, value, partition=None):
        producer = Producer({"bootstrap.servers": self.kafka.bootstrap})
        arguments = {} if partition is None else {"partition": partition}
        producer.produce(self.topic(name), key=key, value=json.dumps(value) if isinstance(value, dict) else value, **arguments)
        assert producer.flush(60) == 0

    # The ledger

    def run_of(self, task, owner="test/1"):
        """A run held by the test."""
        run_id = self.db.submit(task=task)[0].run_id
        [got] = self.db.acquire(owner, run_id, ttl_ms=300000)
        assert got.outcome == "acquired", got
        return got

    def register(self, got, steps, owner="test/1", park=True, **members):
        """Registers one intent per step and parks the run on them; returns the operation ids."""
        intents = []
        for step in steps:
            one = intent(got, step, **({"tool": "pay", "body": {"step": step}} | members))
            one["digest"] = digest_of(one["body"])
            intents.append(one)
        ids = [one["operation_id"] for one in intents]
        wait = {"wait_mode": "all", "waits": ids, "release": True} if park else {}
        [done] = self.db.commit(item(got, owner, intents=intents, **wait))
        assert done.outcome == "ok", done
        return ids

    def hint(self, operation_id):
        row = self.db.operation(operation_id)
        self.produce("intents", str(row.run_id), {
            "operation_id": operation_id, "run_id": str(row.run_id), "tool_name": row.tool_name,
            "request_digest": row.request_digest})

    def await_status(self, operation_id, status, timeout=60):
        def fact():
            row = self.db.operation(operation_id)
            return row.status == status and row
        try:
            return wait_until(fact, timeout, f"{operation_id} is {status}")
        except Exception as error:
            raise AssertionError(f"{error}: {self.db.operation(operation_id)} {self.evidence(operation_id)}\n"
                                 + "\n".join(pod.tail() for pod in self.pods)) from None

    def evidence(self, operation_id):
        return self.db.sql("SELECT kind, attempt, detail FROM @schema@.operation_evidence WHERE operation_id = %s "
                           "ORDER BY evidence_id", operation_id)

    # Whole pods

    @cached_property
    def port(self):
        return free_port()

    def admin_section(self):
        """Configures the listener that get() reads."""
        return f"[admin]\nlisten = {HOST}:{self.port}\n"

    def get(self, path):
        """The body of the admin listener's response, whatever its status."""
        try:
            response = urllib.request.urlopen(f"http://{HOST}:{self.port}{path}", timeout=30)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            return response.read().decode()

    def start_pod(self, text="", **environment):
        """Writes self.config and starts a pod with it."""
        self.config = self.write_config(text)
        return self.full_pod(self.config, **environment)

    def full_pod(self, config, **environment):
        name = f"p{len(self.processes) + 1}"
        log = os.path.join(self.folder, f"{name}.log")
        command = [self.binary, "run", "-c", config, "--name", name]
        process = Pod(name, log).launch(command, self.environment | environment).process
        process.log = log
        self.processes.append(process)
        return process

    def end_pods(self):
        for process in self.processes:
            if process.poll() is None:
                process.send_signal(signal.SIGTERM)
                process.wait(60)

    def assert_clean_exit(self):
        """Stops the pods. In a sanitizer build, status 0 also means that nothing leaked."""
        self.end_pods()
        assert {process.returncode for process in self.processes} == {0}, self.logs()[-4000:]

    def logs(self):
        return "".join(open(p.log, encoding="utf-8", errors="replace").read() for p in self.processes)

    def submit(self, task, handler, **value):
        self.produce("tasks", task, {"task_id": task, "handler": handler, "input": value})

    def run_status(self, task):
        row = self.db.sql("SELECT r.status, r.run_id FROM @schema@.agent_tasks t JOIN @schema@.agent_runs r "
                          "ON r.run_id = t.active_run_id WHERE t.task_id = %s", task)
        return row[0] if row else None

    def await_run(self, task, status, timeout=60):
        def fact():
            row = self.run_status(task)
            return row and row.status == status and str(row.run_id)
        try:
            return wait_until(fact, timeout, f"the run of {task} is {status}")
        except Exception as error:
            raise AssertionError(f"{error}: {self.run_status(task)}\n{self.logs()[-6000:]}") from None

    def command(self, *words, settings=None):
        return self.argv(*words, settings=self.settings | (settings or {}))

    def start(self, settings=None, flags=(), stop_at=None):
        """Starts a pod with self.settings and `settings`."""
        name = f"p{len(self.pods) + 1}"
        pod = Pod(name, f"{self.folder}/{name}.log", f"{self.stops}/{name}")
        if stop_at:
            Path(pod.stops, f"{stop_at}.stop").touch()
        self.pods.append(pod)
        return pod.launch(self.command("run", "--name", name, *flags, settings=settings))

    def finish(self):
        """Checks that the pods shut down cleanly, which includes leak detection in a sanitizer build."""
        try:
            alive = [pod for pod in self.pods if pod.alive()]
            for pod in alive:
                if not pod.events("pod.signal"):
                    pod.signal(signal.SIGTERM)
                pod.signal(signal.SIGCONT)
            for pod in alive:
                assert pod.wait(120) == 0, pod.tail()
        finally:
            self.close()

    def close(self):
        for process in self.processes:
            if process.poll() is None:
                process.send_signal(signal.SIGCONT)
                process.kill()
                process.wait(60)
        for pod in self.pods:
            pod.kill()
        for remote in self.remotes:
            remote.close()
        self.db.close()
        self.admin = None  # ends its threads, which would otherwise run until the next garbage collection
        self.cleanup.close()


def digest_of(body):
    """Canonical JSON of what these tests use: plain keys, texts and small numbers."""
    text = json.dumps(body, sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    return "sha256:" + hashlib.sha256(text.encode()).hexdigest()
