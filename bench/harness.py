#!/usr/bin/env python3
"""Runs one benchmark: product and other side in turn, several times, on servers of its own (PostgreSQL with fsync).

Prints a table with PostgreSQL's own account of each side, then one JSON object (acceptance.md section 5): `ratio` is
the median of the paired repetitions, turned so that more is better; `bar` is what it is held against.
"""
import json
import os
import resource
import statistics
import subprocess
import sys
import time

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(HERE)
sys.path.insert(0, os.path.join(ROOT, "tests", "lib"))
import psycopg  # noqa: E402
import stack as servers  # noqa: E402
import usage  # noqa: E402
from options import Options  # noqa: E402

PROGRAMS = os.environ.get("HOLDFAST_BUILD", os.path.join(ROOT, "build", "bench"))
HOLDFAST = os.path.join(PROGRAMS, "cli", "holdfast")
PG_SETTINGS = {"shared_buffers": "512MB", "max_wal_size": "4GB", "log_lock_waits": "off", "track_io_timing": "off",
               "deadlock_timeout": "1s"}


class Account:
    """What PostgreSQL says of a stretch of work: transactions, WAL, dead tuples, lock waits, autovacuum."""

    QUERY = """
        SELECT (SELECT xact_commit FROM pg_stat_database WHERE datname = current_database()),
               pg_current_wal_lsn() - '0/0'::pg_lsn,
               (SELECT wal_sync FROM pg_stat_wal),
               (SELECT coalesce(sum(n_dead_tup), 0) FROM pg_stat_user_tables),
               (SELECT coalesce(sum(autovacuum_count), 0) FROM pg_stat_user_tables),
               (SELECT deadlocks FROM pg_stat_database WHERE datname = current_database())"""
    NAMES = ("transactions", "wal_bytes", "fsyncs", "dead_tuples", "autovacuums", "deadlocks")

    def __init__(self, connection, pid):
        self.connection, self.pid, self.waits = connection, pid, 0

    def look(self):
        self.connection.execute("SELECT pg_stat_clear_snapshot()")
        return [int(value) for value in self.connection.execute(self.QUERY).fetchone()]

    def __enter__(self):
        self.connection.execute("CHECKPOINT")
        self.before, self.cpu = self.look(), family_cpu(self.pid)
        return self

    def sample(self):
        """Called while the work goes on: how many backends wait for a lock right now."""
        self.waits = max(self.waits, self.connection.execute(
            "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'").fetchone()[0])

    def __exit__(self, *_):
        time.sleep(0.6)  # backends report their statistics at most twice a second
        self.facts = dict(zip(self.NAMES, (b - a for a, b in zip(self.before, self.look()))))
        self.facts["most_waiting_for_locks"] = self.waits
        self.facts["postgres_cpu_s"] = round(family_cpu(self.pid) - self.cpu, 2)


def family_cpu(pid):
    return usage.cpu_seconds({"all": [pid]})["all"]


def watched(account, command, **options):
    """Runs a program to its end while the account is sampled; returns (standard output, its CPU seconds, peak MiB)."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, **options)
    end = time.monotonic() + 600
    while process.poll() is None:
        if time.monotonic() > end:
            process.kill()
            raise SystemExit(f"{command[0]}: not done after 600 s")
        account.sample()
        time.sleep(0.1)
    out, err = process.communicate()
    if process.returncode:
        raise RuntimeError(f"{' '.join(command[:2])} ended with {process.returncode}: {err[-2000:]}")
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    cpu = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    return out, round(cpu, 2), after.ru_maxrss // 1024


def pgbench(account, dsn, script, clients, seconds, *extra):
    out, cpu, _ = watched(account, [
        os.path.join(servers.Postgres.bindir(), "pgbench"), "-n", "-M", "prepared", "-c", str(clients), "-j",
        str(min(2, clients)), "-T", str(seconds), "-f", os.path.join(HERE, script), *extra, dsn])
    rate = next(float(line.split()[2]) for line in out.splitlines() if line.startswith("tps"))
    done = next(int(line.split(":")[1].split("/")[0]) for line in out.splitlines()
                if line.startswith("number of transactions actually processed"))
    return rate, done, cpu


def fresh_database(pg, name, shards=8):
    pg.psql(f'drop database if exists "{name}" with (force)')
    dsn = pg.create_database(name)
    # Not every bench has a relay for whose comparison claims could wait.
    subprocess.run([HOLDFAST, "migrate", "--shards", str(shards), "--set", f"postgres.dsn={dsn}", "--set",
                    "relay.enabled=false"], check=True, timeout=120, stdout=subprocess.DEVNULL)
    return dsn


class ProtectedWrite:
    """Checkpoints through the pod's commit path against the seed's five statements from 32 connections."""

    kinds, unit, bar = ("pg",), "writes/s", 10.0

    def product(self, stack, seconds):
        dsn = fresh_database(stack.pg, "product")
        with psycopg.connect(dsn, autocommit=True) as c, Account(c, stack.pg.process.pid) as account:
            out, cpu, peak = watched(account, [os.path.join(PROGRAMS, "bench", "protected_write"), dsn, str(seconds)])
        said = json.loads(out.splitlines()[-1])
        return said["rate"], {"work": said["writes"], "client_cpu_s": cpu, "client_peak_mib": peak, **account.facts}

    def other(self, stack, seconds):
        stack.pg.psql('drop database if exists "seed" with (force)')
        dsn = stack.pg.create_database("seed")
        with open(os.path.join(HERE, "seed_tables.sql"), encoding="utf-8") as tables:
            stack.pg.psql(tables.read(), "seed")
        with psycopg.connect(dsn, autocommit=True) as c, Account(c, stack.pg.process.pid) as account:
            rate, done, cpu = pgbench(account, dsn, "seed_write.pgbench", 32, seconds, "-D", "n=0")
            conflicts = c.execute("SELECT sum(revision) FROM seed.agent_runs").fetchone()[0]
        if int(conflicts) != done:
            raise RuntimeError(f"the seed's side wrote {conflicts} of {done} checkpoints")
        return rate, {"work": done, "client_cpu_s": cpu, **account.facts}


class Peers:
    """Throughput, latency, storage and idle cost, against graphile-worker, River and DBOS."""

    @staticmethod
    def measure_with(options):
        import peers
        return peers.measure(options)


class Scale:
    """1,000,000 ended runs, 30,000 leases, and one and eight pods with and without the Redis pre-filter."""

    @staticmethod
    def measure_with(options):
        import scale
        return scale.measure(options)


class Neighbours:
    """A small probe beside up to a million other runs, a child among 20,000 siblings, and tasks during a rebalance."""

    @staticmethod
    def measure_with(options):
        import neighbours
        return neighbours.measure(options)


class ToolCalls:
    """Operations that are registered already, through claim, HTTP and record by one pod, against the same number of bare
    libcurl calls; the server answers after 0.4 s. Fails below 3,000 a second, or above 3 statements for 100 calls, too.
    The workload https compares the CPU time of a call that trusts the system's authorities with one that trusts a single one."""

    kinds, unit, bar = ("pg", "kafka"), "calls/s", 0.4
    calls, at_once, delay_ms = 30000, 4000, 400
    floor, most_statements = 3000, 0.03

    @staticmethod
    def measure_with(options):
        import https_calls
        workloads = (options.workloads or "https,http").split(",")
        if set(workloads) - {"http", "https"}:
            raise ValueError("the workloads of tool-calls are http and https")
        missed = 0
        if "https" in workloads:
            with servers.Stack("pg", "kafka") as stack:
                missed = https_calls.measure(HOLDFAST, stack, fresh_database, options.repetitions)
        return max(missed, measure("tool-calls", options.repetitions, options.seconds)) if "http" in workloads else missed

    def keeps(self, rates, facts):
        return statistics.median(rates) >= self.floor and all(f["statements"] <= self.most_statements * f["work"] for f in facts)

    def product(self, stack, seconds):
        import tool_calls
        dsn = fresh_database(stack.pg, "product")
        tool_calls.register(dsn, self.calls)
        stack.pg.psql('alter database "product" set track_functions = pl')  # what comes now is counted
        with psycopg.connect(dsn, autocommit=True) as c, Account(c, stack.pg.process.pid) as account:
            said = tool_calls.dispatch(HOLDFAST, PROGRAMS, stack, dsn, c, self.calls, self.at_once, self.delay_ms, account)
            statements = self.statements(c)
        print(f"tool-calls: {100 * statements / self.calls:.2f} statements for 100 calls, at most {said['most_at_once']} at once",
              file=sys.stderr, flush=True)
        return said.pop("rate"), {**said, **account.facts, "statements": statements}

    @staticmethod
    def statements(connection):
        """Calls of the ledger's functions by anybody, as PostgreSQL counted them."""
        connection.execute("SELECT pg_stat_clear_snapshot()")
        return connection.execute("SELECT sum(calls) FROM pg_stat_user_functions WHERE schemaname = 'holdfast_v1'").fetchone()[0]

    def other(self, stack, seconds):
        import tool_calls
        with psycopg.connect(stack.pg.url("postgres"), autocommit=True) as c, Account(c, stack.pg.process.pid) as account:
            said = tool_calls.bare(PROGRAMS, self.calls, self.at_once, self.delay_ms, watched, account)
        return said.pop("rate"), {**said, **account.facts}


class Takeover:
    """Seconds from kill -9 of a pod until its running step restarts on another pod, against a target of 2 s."""

    @staticmethod
    def measure(repetitions):
        import takeover
        return takeover.measure(HOLDFAST, repetitions)


class Recovery:
    """Seconds to recover 10,000 runs that a restore has lost. One round."""

    @staticmethod
    def measure(_repetitions):
        import recovery
        return recovery.measure(HOLDFAST)


class Incidents:
    """Refunds, failed orders, doubled effects and operator commands of a shop in ordinary incidents. One round."""

    @staticmethod
    def measure_with(options):
        sys.path += [ROOT, os.path.join(ROOT, "sdk", "python", "src")]
        import incidents
        return incidents.measure(HOLDFAST, options.workloads)


class Breadth:
    """CPU, buffers, WAL and memory of each feature and interface, at a usual size and at ten times that."""

    @staticmethod
    def measure_with(options):
        import breadth
        return breadth.measure(options)


class Conversation:
    """Time per turn at the start of a 200-turn agent conversation with 20 kB messages, against the time at its end."""

    @staticmethod
    def measure(repetitions):
        import conversation
        return conversation.measure(HOLDFAST, repetitions)


class Chat:
    """Time of a chat's answer after a restart with one earlier turn, against the time with 100."""

    @staticmethod
    def measure(repetitions):
        import chat
        return chat.measure(HOLDFAST, repetitions)


class LargeValues:
    """A pod's peak memory with 100 concurrent runs of 10 MiB values, against the documented bound."""

    @staticmethod
    def measure(repetitions):
        import large_values
        return large_values.measure(HOLDFAST, repetitions)


class SdkSteps:
    """Runs of three recorded steps in the Python and TypeScript SDKs, against DBOS in the same language."""

    @staticmethod
    def measure(repetitions):
        import sdk_steps
        return sdk_steps.measure(repetitions)


class Streams:
    """The time from a step's chunk to its reader, with 200 runs that each write 50 chunks a second."""

    @staticmethod
    def measure(repetitions):
        import streams
        return streams.measure(repetitions)


class ScaleOut:
    """400 tasks of 0.5 s reach one pod and up to seven more join, against the ideal time."""

    @staticmethod
    def measure(repetitions):
        import scale_out
        return scale_out.measure(HOLDFAST, repetitions)


class Console:
    """List, overview and /metrics with 1,000,000 runs, against twice their time with 100,000."""

    @staticmethod
    def measure(repetitions):
        import console
        return console.measure(HOLDFAST, repetitions)


class Soak:
    """100 runs a second for 20 minutes with retention on; disk usage, pod memory and throughput must stay flat."""

    @staticmethod
    def measure_with(arguments):
        import soak
        return soak.measure(HOLDFAST, arguments.seconds)


class Capacity:
    """CPU, WAL and disk per run, step, tool call and lease renewal, for docs/operations/scaling.md."""

    @staticmethod
    def measure_with(options):
        import capacity
        return capacity.measure(options)


class Effects:
    """Latency, throughput and WAL of calls to a Python function tool, against Restate's ctx.run."""

    @staticmethod
    def measure_with(options):
        import effects
        return effects.measure(options)


class Latency:
    """Time and CPU from record to result at 20 to 300 runs a second, also on a slow database, against the latest release."""

    @staticmethod
    def measure_with(options):
        import latency
        return latency.measure(options)


class EndToEnd:
    """Protected calls from a Kafka record to a result in Kafka, in TypeScript, against Restate doing the same work."""

    @staticmethod
    def measure_with(options):
        import end_to_end
        return end_to_end.measure(options)


class Cost:
    """Statements, buffers and instructions of plain runs; rates and CPU time against the latest release; 12 pods with and without Redis."""

    @staticmethod
    def measure_with(options):
        import cost
        return cost.measure(options)


class Zones:
    """Slow tools, with and without a round trip of 2 ms to PostgreSQL and Kafka."""

    @staticmethod
    def measure_with(options):
        import zones
        return zones.measure(options)


BENCHES = {"end-to-end": EndToEnd, "zones": Zones, "cost": Cost, "latency": Latency, "protected-write": ProtectedWrite, "peers": Peers, "tool-calls": ToolCalls, "takeover": Takeover,
           "breadth": Breadth, "sdk-steps": SdkSteps, "scale-out": ScaleOut, "console": Console, "soak": Soak,
           "chat": Chat, "scale": Scale, "capacity": Capacity, "effects": Effects, "streams": Streams, "conversation": Conversation,
           "large-values": LargeValues, "recovery": Recovery, "incidents": Incidents, "neighbours": Neighbours}


def table(rows):
    print(f"\n{'side':8} {'rate':>10} {'work':>9} {'tx/1000':>8} {'WAL B':>7} {'fsyncs/1000':>11} {'dead':>8} "
          f"{'waiting':>7} {'autovac':>7} {'pg cpu s':>8} {'cpu s':>6}")
    for side, rate, facts in rows:
        per = facts["work"] or 1
        print(f"{side:8} {rate:10.0f} {facts['work']:9d} {1000 * facts['transactions'] / per:8.1f} "
              f"{facts['wal_bytes'] / per:7.0f} {1000 * facts['fsyncs'] / per:11.1f} {facts['dead_tuples']:8d} "
              f"{facts['most_waiting_for_locks']:7d} {facts['autovacuums']:7d} {facts['postgres_cpu_s']:8.1f} "
              f"{facts.get('client_cpu_s', 0):6.1f}")
    print(flush=True)


def measure(name, repetitions, seconds):
    bench = BENCHES[name]()
    if hasattr(bench, "measure"):  # it has no other side to alternate with
        return bench.measure(repetitions)
    ratios, rates, others, rows = [], [], [], []
    with servers.Stack(*bench.kinds, pg={"durable": True, "settings": PG_SETTINGS}) as stack:
        for repetition in range(repetitions):
            sides = [("product", bench.product), ("other", bench.other)]
            got = {}
            for side, run in sides if repetition % 2 == 0 else reversed(sides):
                got[side], facts = run(stack, seconds)
                rows.append((side, got[side], facts))
                print(f"{name} {repetition + 1}/{repetitions} {side}: {got[side]:.0f} {bench.unit}", file=sys.stderr,
                      flush=True)
            ratios.append(got["product"] / got["other"])
            rates.append(got["product"])
            others.append(got["other"])
    table(rows)
    ratio = statistics.median(ratios)
    print(json.dumps({
        "name": name, "ratio": round(ratio, 3), "min": round(min(ratios), 3), "max": round(max(ratios), 3),
        "bar": bench.bar, "median": round(statistics.median(rates), 1), "unit": bench.unit,
        "other": round(statistics.median(others), 1)}))
    product = [facts for side, _, facts in rows if side == "product"]
    kept = not hasattr(bench, "keeps") or bench.keeps(rates, product)
    return 0 if ratio >= bench.bar and kept else 1


def setting(text):
    name, value = text.split("=", 1)
    return name, value


def main():
    global HOLDFAST
    parser = Options({"name": None}, __doc__, "bench/run")
    parser.add_argument("name", nargs="?", choices=[*BENCHES, "--list"])
    parser.add_argument("--list", action="store_true", help="the names, a line each")
    parser.add_argument("--repetitions", type=int, default=3, help="pairs of product and other (default 3)")
    parser.add_argument("--seconds", type=int, help="length of a timed side (default 10) or of the soak (default 1200)")
    parser.add_argument("--binary", metavar="PATH", default=HOLDFAST, help="the holdfast program (default: that of the bench build)")
    group = parser.add_argument_group("peers, scale, capacity, effects, cost and latency")
    group.add_argument("--workloads", metavar="A,B", help="peers: noop, checkpoints, latency, idle; "
                       "breadth: the rows of its table; tool-calls: http, https; capacity: history; scale: leases, sleeping, once, history; effects: sequence, latency, throughput, http; "
                       "neighbours: ready, leases, all, rebalance and others; "
                       "latency: noop20, call20, noop100, call100, call300, sequence, backlog; "
                       "incidents: 503, slow, bug and others; cost: counts, instructions, backlog, calls, once, load, fleet (default: all)")
    group.add_argument("--systems", metavar="A,B", help="peers: holdfast, graphile, river, dbos; "
                       "latency: even, random, fleet, standby, distant; end-to-end: holdfast, at-least-once, restate; "
                       "effects: holdfast, go, java, c, restate, restate-intent, temporal; cost: holdfast, 0.6.0, or an earlier release (default: all but those)")
    group.add_argument("--size", type=float, default=1.0, help="factor for the number of runs (default 1)")
    group.add_argument("--set", type=setting, action="append", default=[], metavar="NAME=VALUE", help="an option of the pods")
    group.add_argument("--write", action="store_true", help="peers, capacity: put the results into the docs")
    arguments = parser.parse_args()
    HOLDFAST = os.path.abspath(arguments.binary)
    if arguments.seconds is None:
        arguments.seconds = 1200 if arguments.name == "soak" else 10
    arguments.repetitions = max(1, arguments.repetitions)
    if arguments.write and (arguments.workloads or arguments.systems or arguments.set or arguments.size != 1):
        parser.error("--write needs a whole run: omit --workloads, --systems, --size and --set")
    if arguments.list or not arguments.name:
        for name, bench in BENCHES.items():
            print(f"{name}: {' '.join(bench.__doc__.split())}")
        return 0
    try:
        if hasattr(BENCHES[arguments.name], "measure_with"):
            return BENCHES[arguments.name].measure_with(arguments)
        return measure(arguments.name, arguments.repetitions, arguments.seconds)
    except Exception as error:  # whatever it was: said on the last line, for a script to read
        print(json.dumps({"name": arguments.name, "error": str(error)}))
        return 2


if __name__ == "__main__":
    import harness  # the benchmarks read HOLDFAST from that module, not from __main__
    sys.exit(harness.main())
