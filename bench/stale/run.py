#!/usr/bin/env python3
"""Tests which actions job queues accept from a paused worker after another worker has taken over its job.

    bench/stale/run [PEER…] [--json]

River, graphile-worker, pg-boss, Procrastinate, DBOS and Absurd are installed from their registries and used through
their public interfaces, with short documented timeouts, on a private PostgreSQL. Each runs twice:
the stale worker completes the job, or fails it. holdfast runs a scenario test with the same five actions.

The driver controls the order, so timing does not matter. The stale worker acts while the new one is blocked in its handler,
so any change to the job's row comes from the stale worker.

  accepted   the stale worker changed the job
  rejected   it did not, and the library raised an error, logged or exited
  ignored    it did not, and nothing was reported
  sent       an external call was sent (only holdfast registers calls before sending them)
  n/a        the system has no such action

The last line of standard output is one JSON object. Exit 0: holdfast rejected all five actions; 1: it did not, or a peer's
test failed; 2: could not run (see `error`).
"""
import argparse
import contextlib
import http.server
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time

import psycopg

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(HERE))
sys.path.insert(0, ROOT)
from tests.lib.stack import HOST, Postgres, die_with_parent, wait_until  # noqa: E402

WORK = os.path.join(ROOT, "build", "stale")
ACTS = ("complete", "fail", "renew", "save", "dispatch")
TAKEOVER_S = 120  # the longest that a peer at these settings was seen to take is a third of it
SETTLE_S = 5      # within which a library writes what its handler has answered
PYTHON = os.path.join(WORK, "py", "venv", "bin", "python")


class Peer:
    """A queue: its programs, and the SQL that tells, while B is in mid-job, whether A's act changed the job: completed,
    failed, saved (booleans), and renewed (a text that a renewal changes)."""

    def __init__(self, name, command, completed, failed, saved=None, renewed=None, folder="node"):
        self.name, self.command, self.folder = name, command, os.path.join(WORK, folder)
        self.sql = {"complete": completed, "fail": failed, "save": saved, "renew": renewed}

    def version(self):
        if self.folder.endswith("node"):
            package = {"Absurd": "absurd-sdk"}.get(self.name, self.name)
            with open(os.path.join(self.folder, "node_modules", package, "package.json"), encoding="utf-8") as text:
                return json.load(text)["version"]
        if self.folder.endswith("py"):
            return subprocess.check_output([PYTHON, "-c", f"import importlib.metadata as m; print(m.version('{self.name.lower()}'))"],
                                           text=True).strip()
        with open(os.path.join(HERE, "river", "go.mod"), encoding="utf-8") as text:
            return next(line.split()[1].lstrip("v") for line in text if "riverqueue/river " in line)


OF_A = "LIKE '%handler of A fails%'"
PEERS = [
    Peer("River", [os.path.join(WORK, "river", "peer")], "SELECT state = 'completed' FROM river_job",
         f"SELECT coalesce(errors::text {OF_A}, false) FROM river_job",
         saved="SELECT metadata::text LIKE '%resumable_cursor%' FROM river_job", folder="river"),
    Peer("graphile-worker", ["node", os.path.join(HERE, "node", "graphile.mjs")],
         "SELECT count(*) = 0 FROM graphile_worker._private_jobs",
         f"SELECT coalesce(last_error {OF_A}, false) FROM graphile_worker._private_jobs"),
    Peer("pg-boss", ["node", os.path.join(HERE, "node", "pgboss.mjs")], "SELECT state = 'completed' FROM pgboss.job WHERE name = 'job'",
         f"SELECT coalesce(output::text {OF_A}, false) FROM pgboss.job WHERE name = 'job'",
         renewed="SELECT heartbeat_on::text FROM pgboss.job WHERE name = 'job'"),
    Peer("Procrastinate", [PYTHON, os.path.join(HERE, "py", "procrastinate_peer.py")],
         "SELECT status = 'succeeded' FROM procrastinate_jobs WHERE task_name = 'job'",
         "SELECT status <> 'doing' FROM procrastinate_jobs WHERE task_name = 'job'", folder="py"),
    Peer("DBOS", [PYTHON, os.path.join(HERE, "py", "dbos_peer.py")], "SELECT status = 'SUCCESS' FROM dbos.workflow_status",
         "SELECT status = 'ERROR' FROM dbos.workflow_status",
         saved="SELECT count(*) > 0 FROM dbos.operation_outputs WHERE function_name LIKE '%save%'", folder="py"),
    Peer("Absurd", ["node", os.path.join(HERE, "node", "absurd.mjs")], "SELECT state = 'completed' FROM absurd.t_default",
         "SELECT state <> 'running' FROM absurd.r_default ORDER BY attempt DESC LIMIT 1",
         saved="SELECT count(*) > 0 FROM absurd.c_default",
         renewed="SELECT claim_expires_at::text FROM absurd.r_default ORDER BY attempt DESC LIMIT 1"),
]


def install(peers):
    """What the peers need, from their registries, under build/stale."""
    def run(words, folder, log):
        with open(os.path.join(WORK, log), "a", encoding="utf-8") as out:
            done = subprocess.run(words, cwd=folder, stdout=out, stderr=subprocess.STDOUT, check=False, timeout=600)
        if done.returncode:
            raise RuntimeError(f"{' '.join(words)} failed: see {os.path.relpath(os.path.join(WORK, log), ROOT)}")

    for folder in ("node", "py", "river"):
        os.makedirs(os.path.join(WORK, folder), exist_ok=True)
        shutil.copytree(os.path.join(HERE, folder), os.path.join(WORK, folder), dirs_exist_ok=True)
    if any(p.folder.endswith("node") for p in peers):
        print("stale: packages of npm", file=sys.stderr)
        run(["npm", "install", "--no-audit", "--no-fund"], os.path.join(WORK, "node"), "npm.log")
        for peer in PEERS:  # the programs run from the folder that has the packages
            peer.command = [word.replace(os.path.join(HERE, "node"), os.path.join(WORK, "node")) for word in peer.command]
    if any(p.folder.endswith("py") or p.name == "Absurd" for p in peers):
        print("stale: packages of PyPI", file=sys.stderr)
        run([sys.executable, "-m", "venv", os.path.join(WORK, "py", "venv")], WORK, "pip.log")
        run([PYTHON, "-m", "pip", "install", "-q", "-r", "requirements.txt"], os.path.join(WORK, "py"), "pip.log")
    if any(p.name == "River" for p in peers):
        print("stale: River", file=sys.stderr)
        run(["go", "build", "-o", "peer", "."], os.path.join(WORK, "river"), "go.log")


class Driver:
    """Holds the workers in their handlers, lets them go on, and counts what reaches the outside world."""

    def __init__(self):
        self.started, self.did, self.effects = {}, [], []
        self.acts, self.changed = {}, threading.Condition()
        outer = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):  # pylint: disable=invalid-name
                body = json.loads(self.rfile.read(int(self.headers["content-length"])))
                answer = json.dumps(getattr(outer, "on_" + self.path.strip("/"))(body)).encode()
                with contextlib.suppress(OSError):
                    self.send_response(200)
                    self.send_header("content-length", str(len(answer)))
                    self.end_headers()
                    self.wfile.write(answer)

            def log_message(self, *_):  # pylint: disable=arguments-differ
                pass

        self.server = http.server.ThreadingHTTPServer((HOST, 0), Handler)
        self.server.daemon_threads = True
        self.url = f"http://{HOST}:{self.server.server_port}"
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def on_start(self, body):
        with self.changed:
            self.started[body["worker"]] = body
            self.changed.notify_all()
            self.changed.wait_for(lambda: body["worker"] in self.acts, 600)
            return {"acts": self.acts.get(body["worker"], [])}

    def on_effect(self, body):
        self.effects.append(body["worker"])
        return {}

    def on_did(self, body):
        with self.changed:
            self.did.append(body)
            self.changed.notify_all()
        return {}

    def let(self, worker, acts):
        with self.changed:
            self.acts[worker] = acts
            self.changed.notify_all()

    def wait_for(self, fact, seconds, what):
        with self.changed:
            if not self.changed.wait_for(fact, seconds):
                raise RuntimeError(f"{what}: not within {seconds} s")

    def close(self):
        self.server.shutdown()
        self.server.server_close()


class Round:
    """One job of one peer, once through: stopped, taken over, woken up, and what the woken worker's acts did."""

    def __init__(self, peer, postgres, ending):
        self.peer, self.ending = peer, ending
        self.database = f"{peer.name}_{ending}".lower().replace("-", "_").replace(" ", "_")
        self.postgres, self.driver, self.workers = postgres, Driver(), {}
        self.logs = tempfile.mkdtemp(prefix="stale-", dir=WORK)

    def environment(self, worker):
        return {**os.environ, "PEER_DSN": self.postgres.url(self.database), "DRIVER": self.driver.url,
                "WORKER": worker, "CLAIM_S": "6" if worker == "A" else "60", "PYTHONUNBUFFERED": "1", "NO_LOG_SUCCESS": "1",
                "PATH": os.path.join(WORK, "py", "venv", "bin") + ":" + os.environ["PATH"]}

    def once(self, *words):
        done = subprocess.run([*self.peer.command, *words], cwd=self.peer.folder, env=self.environment("loader"), timeout=120,
                              capture_output=True, text=True, check=False)
        if done.returncode:
            raise RuntimeError(f"{self.peer.name} {' '.join(words)}: {done.stdout[-400:]}{done.stderr[-800:]}")

    def worker(self, name, *words):
        with open(self.log_of(name), "w", encoding="utf-8") as log:
            self.workers[name] = subprocess.Popen(
                [*self.peer.command, "work", *words], cwd=self.peer.folder, env=self.environment(name), stdout=log,
                stderr=subprocess.STDOUT, stdin=subprocess.DEVNULL, preexec_fn=die_with_parent)

    def log_of(self, name):
        return os.path.join(self.logs, name)

    def said(self):
        with open(self.log_of("A"), encoding="utf-8", errors="replace") as log:
            return log.read()

    def one(self, sql):
        with psycopg.connect(self.postgres.url(self.database), autocommit=True) as connection:
            row = connection.execute(sql).fetchone()
            return row[0] if row else None

    def take_over(self):
        """A has the job and is stopped; B gets it by whatever way this peer has."""
        self.worker("A")
        self.once("load")
        self.driver.wait_for(lambda: "A" in self.driver.started, 60, f"{self.peer.name}: A starts the job")
        wait_until(self.stopped_between_transactions, 30, f"{self.peer.name}: A is between two transactions")
        if self.peer.name == "graphile-worker":
            self.once("take_over", self.driver.started["A"]["session"])
        self.worker("B", *(["A"] if self.peer.name == "DBOS" else []))
        self.driver.wait_for(lambda: "B" in self.driver.started, TAKEOVER_S, f"{self.peer.name}: B takes the job over")

    def stopped_between_transactions(self):
        """Stopped inside one it would hold locks that keep B from anything: another story than this one."""
        self.workers["A"].send_signal(signal.SIGSTOP)
        holds = ("SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid() "
                 "AND backend_xid IS NOT NULL")  # it has written, or locked a row
        end = time.monotonic() + 0.5
        while self.one(holds) and time.monotonic() < end:
            time.sleep(0.02)  # a statement that was sent ends by itself
        if not self.one(holds):
            return True
        self.workers["A"].send_signal(signal.SIGCONT)
        return False

    def act(self):
        """A wakes up and acts while B is in mid-job. Returns act -> verdict."""
        quiet, lease = len(self.said()), self.now("renew")
        self.driver.let("A", ["fail"] if self.ending == "fail" else ["renew", "save", "call", "complete"])
        self.workers["A"].send_signal(signal.SIGCONT)
        wait_until(lambda: self.died() or self.ending in self.told(), 60, f"{self.peer.name}: A finishes")
        end = time.monotonic() + SETTLE_S
        while time.monotonic() < end and not self.now(self.ending):
            time.sleep(0.05)
        if "B" in {d["worker"] for d in self.driver.did} or self.workers["B"].poll() is not None:
            raise RuntimeError(f"{self.peer.name}: B left its handler early")
        own = ("the handler of A fails", " ")  # that a handler failed is logged by all; here it is about the refusal
        lines = [line for line in self.said()[quiet:].splitlines() if line.strip() and not line.startswith(own[1]) and own[0] not in line]
        loud = bool(lines) or self.died()

        def verdict(act, changed):
            if self.peer.sql[act] is None or (act in ("save", "renew") and act not in self.told()):
                return "n/a"
            return "accepted" if changed else "rejected" if self.told().get(act) or loud else "ignored"

        found = {self.ending: verdict(self.ending, self.now(self.ending))}
        if self.ending == "complete":
            found |= {"save": verdict("save", self.now("save")), "renew": verdict("renew", self.now("renew") != lease),
                      "dispatch": "sent" if "A" in self.driver.effects else "not sent"}
        return found

    def now(self, act):
        return self.one(self.peer.sql[act]) if self.peer.sql[act] else None

    def told(self):
        return {d["act"]: d["error"] for d in self.driver.did if d["worker"] == "A"}

    def died(self):
        return self.workers["A"].poll() is not None

    def run(self):
        try:
            self.postgres.psql(f'CREATE DATABASE "{self.database}"')
            if self.peer.name == "Absurd":
                subprocess.run([os.path.join(WORK, "py", "venv", "bin", "absurdctl"), "init"], check=True, timeout=60,
                               capture_output=True, env={**os.environ, "PGDATABASE": self.postgres.url(self.database)})
            self.once("setup")
            self.take_over()
            return self.act()
        finally:
            for process in self.workers.values():
                process.kill()
                process.wait()
            self.driver.close()


def of_peer(peer, postgres, results):
    row = {"peer": peer.name, "version": None}
    try:
        row["version"] = peer.version()
        for ending in ("complete", "fail"):
            once = Round(peer, postgres, ending)
            row.update(once.run())
            shutil.rmtree(once.logs)  # kept where it failed
    except Exception as problem:  # pylint: disable=broad-except
        row["error"] = f"{type(problem).__name__}: {problem}"
    results.append(row)
    print(f"stale: {peer.name} is done", file=sys.stderr, flush=True)


def of_holdfast():
    """The same five acts in the scene of the stale-worker pack, which asserts each refusal and that it was kept."""
    row = {"peer": "holdfast", "version": "this tree"}
    scene = os.environ.get("HOLDFAST_STALE_SCENE", "stale_worker_pack")
    done = subprocess.run([sys.executable, os.path.join(ROOT, "tests", "scenario", "run.py"), "--binary",
                           os.path.join(ROOT, "build", "debug", "cli", "holdfast-test"), scene],
                          cwd=ROOT, capture_output=True, text=True, timeout=600, check=False)
    if done.returncode == 0 and "1 passed" in done.stdout:
        row.update({act: "rejected" for act in ACTS if act != "dispatch"}, dispatch="not sent")
    else:
        row["error"] = (done.stdout + done.stderr)[-2000:]
    return row


def table(rows):
    words = ["peer", "version", *ACTS]
    cells = [words, *[[str(row.get(word) or ("see below" if "error" in row else "")) for word in words] for row in rows]]
    widths = [max(len(line[i]) for line in cells) for i in range(len(words))]
    lines = ["| " + " | ".join(text.ljust(width) for text, width in zip(line, widths)) + " |" for line in cells]
    return "\n".join([lines[0], "|" + "|".join("-" * (width + 2) for width in widths) + "|", *lines[1:]])


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("peers", nargs="*", metavar="PEER", help=", ".join(p.name for p in PEERS) + "; all when none is named")
    parser.add_argument("--json", action="store_true", help="only the last line")
    arguments = parser.parse_args()
    unknown = set(arguments.peers) - {p.name for p in PEERS} - {"holdfast"}
    if unknown:
        parser.error(f"no peer {', '.join(sorted(unknown))}; known: {', '.join(p.name for p in PEERS)}, holdfast")
    chosen = [p for p in PEERS if not arguments.peers or p.name in arguments.peers]
    try:
        os.makedirs(WORK, exist_ok=True)
        install(chosen)
        rows = []
        with Postgres(settings={"max_connections": 300}) as postgres:
            threads = [threading.Thread(target=of_peer, args=(peer, postgres, rows)) for peer in chosen]
            for thread in threads:
                thread.start()
            for thread in threads:
                thread.join()
        rows.sort(key=lambda row: [p.name for p in PEERS].index(row["peer"]))
        if not arguments.peers or "holdfast" in arguments.peers:
            rows.append(of_holdfast())
    except (OSError, RuntimeError, subprocess.SubprocessError) as problem:
        print(json.dumps({"error": str(problem)}))
        return 2
    if not arguments.json:
        print(table(rows))
        for row in rows:
            if "error" in row:
                print(f"\n{row['peer']}: {row['error']}")
    print(json.dumps({"peers": rows}))
    return 1 if any("error" in row for row in rows) else 0


if __name__ == "__main__":
    sys.exit(main())
