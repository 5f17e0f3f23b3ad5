"""holdfast drill against the services of the test session: what it says, what it leaves, and that a broken product is not
passed."""
import json
import os
import signal
import socket
import subprocess
import sys
import threading
import time
import uuid

import pytest

from tests.lib.clock import Clock
from tests.lib.install import expand
from tests.lib.power import Power
from tests.lib.replica import Pair
from tests.lib.stack import HOST, ROOT, wait_until
from tests.lib.topics import names_of

sys.path.append(os.path.join(ROOT, "tests", "mutants"))
from mutants import MUTANTS  # noqa: E402

pytestmark = pytest.mark.timeout(240)


class Drill:
    """The command with a configuration for it; `start` and `wait` for what happens meanwhile."""

    def __init__(self, build, postgres, kafka, redis, folder):
        self.postgres, self.kafka = postgres, kafka
        self.binary = os.path.join(build, "cli", "holdfast")
        self.prefix = f"drill_{uuid.uuid4().hex[:8]}"
        self.report = os.path.join(folder, "report.json")
        self.config = os.path.join(folder, "holdfast.conf")
        with open(self.config, "w", encoding="utf-8") as out:
            out.write(f"[postgres]\ndsn = {postgres.dsn}\n[redis]\nurl = {redis.url}\n"
                      f"[kafka]\nbootstrap.servers = {kafka.bootstrap}\n"
                      "[topics]\npartitions = 4\nreplication_factor = 1\n[pod]\ndevelopment = true\n")
        self.process = None

    def start(self, *words):
        self.process = subprocess.Popen(
            [self.binary, "drill", *words, "--prefix", self.prefix, "--report", self.report, "-c", self.config],
            stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        return self.process

    def wait(self, limit=200):
        out, errors = self.process.communicate(timeout=limit)
        return self.process.returncode, json.loads(out.strip().splitlines()[-1]), errors

    def run(self, *words):
        self.start(*words)
        return self.wait()

    def run_with(self, power, commands, *words):
        """With a commands file of these lines; power carries out what the drill asks for."""
        file = os.path.join(os.path.dirname(self.report), "commands.toml")
        with open(file, "w", encoding="utf-8") as out:
            out.writelines(f"{name} = '{line}'\n" for name, line in commands.items())
        self.start(*words, "--commands", file)
        heard = []
        reader = threading.Thread(target=lambda: heard.append(self.wait(1400)), daemon=True)
        reader.start()
        power.serve_until(lambda: not reader.is_alive())
        return heard[0]

    def sql(self, text):
        return self.postgres.psql(text, self.postgres.database)

    def left(self):
        """Whatever of its prefix is there."""
        rows = self.sql(f"select nspname from pg_namespace where nspname like '{self.prefix}%'"
                        f" union all select rolname from pg_roles where rolname like '{self.prefix}%'").split()
        return rows + [name for name in names_of(self.kafka.bootstrap) if name.startswith(self.prefix)]

    def gone(self):
        """Nothing of its prefix is there; a topic's end reaches the brokers a moment after its answer."""
        wait_until(lambda: self.left() == [], 60, "all is taken away")
        return True

    def mutate(self, name):
        """Applies a mutant of tests/mutants as soon as the drill has installed its function. CI checks that it matches."""
        [(file, text, other)] = next(mutant.edits for mutant in MUTANTS if mutant.name == name)
        with open(os.path.join(ROOT, file), encoding="utf-8") as source:
            sql = expand(source.read().replace(text, other), self.prefix, self.prefix + "_")
        wait_until(lambda: self.sql(f"select count(*) from pg_roles where rolname = '{self.prefix}_pod'") == "1", 60,
                   "the drill's schema is made", every=0.02)
        self.sql(sql)


@pytest.fixture
def drill(build, postgres, kafka, redis, tmp_path):
    made = Drill(build, postgres, kafka, redis, str(tmp_path))
    yield made
    if made.process and made.process.poll() is None:
        made.process.terminate()
        made.process.wait(60)


def test_fast_letters_pass_and_nothing_is_left(drill):
    before = drill.sql("select has_database_privilege('public', current_database(), 'TEMPORARY')")
    code, said, errors = drill.run("A", "C", "D")
    assert (code, said["passed"], said["failed"]) == (0, 3, 0), errors
    assert set(said["letters"]) == {"A", "C", "D"}
    assert all(letter["asserted"] >= 5 for letter in said["letters"].values())
    assert drill.gone()
    assert drill.sql("select has_database_privilege('public', current_database(), 'TEMPORARY')") == before

    with open(drill.report, encoding="utf-8") as file:
        report = json.load(file)
    assert {"version", "servers", "settings", "began", "ended"} <= set(report)
    version = subprocess.run([drill.binary, "--version"], capture_output=True, text=True, check=True, timeout=60).stdout
    assert version == f"holdfast {report['version']}\n"
    assert "PostgreSQL" in report["servers"]["postgres"]
    letter = report["letters"]["C"]
    assert letter["result"] == "passed" and letter["injected"] and letter["steps"]
    assert {"what": "winners of 16 writers with revision 4", "wanted": "1", "observed": "1", "holds": True} in letter["asserted"]
    with open(drill.report + ".txt", encoding="utf-8") as file:
        text = file.read()
    assert "3 passed, 0 failed" in text and "holdfast drill: passed" in text


@pytest.mark.full
def test_a_stale_worker_is_refused(drill):
    code, said, errors = drill.run("B")
    assert (code, said["passed"]) == (0, 1), errors
    assert said["letters"]["B"]["asserted"] >= 20


@pytest.mark.full
def test_a_broken_product_is_not_passed(drill):
    drill.start("C")
    drill.mutate("revision")
    code, said, _ = drill.wait()
    assert code == 1 and said["letters"]["C"]["result"] == "failed" and said["failed"] == 1
    with open(drill.report + ".txt", encoding="utf-8") as report:
        assert "FAILED" in report.read()
    assert drill.gone()


def test_a_schema_that_no_drill_made_is_refused(drill):
    drill.sql(f"create schema {drill.prefix}; create table {drill.prefix}.mine (n integer)")
    code, said, _ = drill.run("A")
    assert code == 2 and "not created by a drill" in said["error"]
    assert drill.sql(f"select count(*) from {drill.prefix}.mine") == "0"
    drill.sql(f"drop schema {drill.prefix} cascade")


@pytest.mark.full
def test_topics_that_no_drill_made_are_refused(drill):
    subprocess.run([drill.binary, "topics", "apply", "--shards", "8", "-c", drill.config,
                    "--set", f"topics.prefix={drill.prefix}."], check=True, capture_output=True, timeout=60)
    code, said, _ = drill.run("A")
    assert code == 2 and "not created by a drill" in said["error"]
    assert len([name for name in drill.left() if "." in name]) == 7


@pytest.mark.full
def test_asked_to_end_it_takes_everything_away(drill):
    process = drill.start("B")
    errors = []
    reader = threading.Thread(target=lambda: errors.extend(process.stderr), daemon=True)
    reader.start()
    wait_until(lambda: any("is paused" in line for line in errors), 120, "a pod was stopped")
    process.send_signal(signal.SIGINT)
    out = process.stdout.read()
    assert process.wait(60) == 2
    assert "signal" in json.loads(out.strip().splitlines()[-1])["error"]
    assert drill.gone()


@pytest.mark.full
def test_what_was_kept_or_left_by_a_kill_is_taken_away_later(drill):
    code, _, errors = drill.run("A", "--keep")
    assert code == 0 and f"holdfast drill none --prefix {drill.prefix}" in errors
    assert drill.prefix in drill.left()
    code, said, _ = drill.run("none")
    assert code == 0 and said["letters"] == {}
    assert drill.gone()


@pytest.mark.parametrize("words, why", [(["Q"], "unknown experiment"), (["A", "--commands", "/nowhere.toml"], "/nowhere.toml"),
                                        (["A", "--set", "postgres.dsn=postgresql://nobody@127.0.0.1:1/x"], "PostgreSQL")])
def test_what_cannot_run_says_why(drill, words, why):
    began = time.monotonic()
    code, said, _ = drill.run(*words)
    assert code == 2 and why in said["error"], said
    assert said["letters"] == {} and time.monotonic() - began < 60


@pytest.mark.full
def test_what_is_missing_is_said_and_never_passed(drill):
    code, said, errors = drill.run("H", "J", "M", "N")
    assert (code, said["not_applicable"], said["passed"]) == (0, 4, 0), errors
    assert all(said["letters"][name]["result"] == "not_applicable" for name in "HJMN")
    assert said["letters"]["J"]["missing"] == ["--commands: restart_kafka"]
    assert said["letters"]["M"]["missing"] == ["--commands: step_database_clock", "--commands: wrong_pod_clock"]
    assert said["letters"]["N"]["missing"] == [f"--commands: redis_{what}" for what in ("stop", "start", "fill", "empty")]
    assert said["letters"]["H"]["missing"]


def redis_memory(redis, limit):
    with socket.create_connection((HOST, redis.port), timeout=5) as connection:
        connection.sendall(f"CONFIG SET maxmemory {limit}\r\n".encode())
        assert connection.recv(64).startswith(b"+OK")


def powers(pair, kafka, redis):
    return {"restart_kafka": lambda: kafka.restart(), "step_database_clock": pair.now.clock.set, "redis_stop": redis.kill,
            "redis_start": redis.start, "redis_fill": lambda: redis_memory(redis, 1), "redis_empty": lambda: redis_memory(redis, 0),
            "cut_standby": pair.cut, "fence_primary": pair.fence, "promote_standby": pair.promote,
            "return_primary": pair.come_back, "rejoin_standby": pair.rejoin}


def play(build, kafka, redis, folder, letters, strict=False):
    """The letters with all commands, on a primary and a standby of their own."""
    with Clock() as clock, Pair(strict, clock) as pair, Power(powers(pair, kafka, redis)) as power:
        drill = Drill(build, pair, kafka, redis, folder)
        if strict:
            with open(drill.config, "a", encoding="utf-8") as out:
                out.write("[failover]\nmode = strict\n")
        lines = {name: power.line(name) for name in power.verbs} | {
            "step_database_clock": power.line("step_database_clock", "{seconds}"), "wrong_pod_clock": clock.before("{seconds}")}
        code, said, errors = drill.run_with(power, lines, *letters)
        assert (code, said["failed"], said["not_applicable"]) == (0, 0, 0), errors
        assert drill.gone()
        return said, set(power.done)


@pytest.mark.full
@pytest.mark.timeout(1500)
def test_all_letters_with_power_over_the_servers(build, kafka, redis, tmp_path):
    said, done = play(build, kafka, redis, str(tmp_path), ["all"])
    assert "".join(said["letters"]) == "ABCDEFGHIJKLMNO" and said["passed"] == 15
    assert all(said["letters"][name]["asserted"] >= 10 for name in "HJMNO")
    assert {"restart_kafka", "redis_fill", "redis_empty", "redis_stop", "redis_start", "step_database_clock -3600",
            "promote_standby", "return_primary", "rejoin_standby"} <= done


@pytest.mark.full
def test_a_synchronous_failover_loses_nothing(build, kafka, redis, tmp_path):
    said, _ = play(build, kafka, redis, str(tmp_path), ["H"], strict=True)
    assert said["letters"]["H"]["asserted"] >= 10


@pytest.mark.full
@pytest.mark.parametrize("limit, line, why", [(20, "echo canary-5Zk; exit 3; # {seconds}", "exit code 3"),
                                              (1, "echo canary-5Zk; sleep 60; # {seconds}", "within 1 s")])
def test_a_command_that_fails_is_no_passed_letter(drill, tmp_path, limit, line, why):
    file = tmp_path / "commands.toml"
    file.write_text(f"limit_s = {limit}\nstep_database_clock = '{line}'\nwrong_pod_clock = 'env CANARY=canary-5Zk {{seconds}}'\n",
                    encoding="utf-8")
    code, said, errors = drill.run("M", "--commands", str(file))
    assert code == 1 and said["letters"]["M"]["result"] == "failed", errors
    assert "step_database_clock" in said["letters"]["M"]["not_reached"] and why in said["letters"]["M"]["not_reached"]
    assert errors.count("step_database_clock 0") == 1, "it is not tried again"
    written = errors + json.dumps(said)
    for path in (drill.report, drill.report + ".txt"):
        with open(path, encoding="utf-8") as report:
            written += report.read()
    assert "canary" not in written, "a command line may hold a password"


@pytest.mark.parametrize("line, why", [("restart_everything = 'x'", "no such command"), ("redis_stop = x", "name ="),
                                       ("redis_stop = ''", "empty"), ("redis_stop = 'a' 'b'", "unexpected text"),
                                       ("limit_s = 0", "1 to 600 seconds"), ("limit_s = 5 s", "1 to 600 seconds"),
                                       ("step_database_clock = 'date'", "{seconds}"), ("redis_start = 'b'", "twice")])
def test_a_wrong_line_of_the_commands_is_named(drill, tmp_path, line, why):
    file = tmp_path / "commands.toml"
    file.write_text(f"# mine\nredis_start = \"a\\\"b\"  # fine\n{line}\n", encoding="utf-8")
    code, said, _ = drill.run("A", "--commands", str(file))
    assert code == 2 and "line 3" in said["error"] and why in said["error"]
