"""The stages of scripts/check: what runs after what, side by side where it can, each with a log and a time limit.

A stage that fails shows the end of its log; the others go on. Counted are single tests, where the stage's runner says
so, else the stage itself. The last line is `N passed, N failed`.
"""
import argparse
import contextlib
import functools
import json
import os
import pathlib
import re
import resource
import signal
import subprocess
import sys
import time

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path.insert(0, ROOT)
from tests.lib.budget import DEFAULT, PARTS, SHARES, against_share  # noqa: E402
from tests.lib.main_paths import main_files  # noqa: E402
from tests.lib.stack import DEPS, SHARED_KAFKA, scratch_kafka  # noqa: E402
from tests.upgrade.release import COMMITS, LATEST  # noqa: E402

LOGS = os.path.join(ROOT, "build", "logs")
PYTHON = os.path.join(ROOT, ".venv", "bin", "python")
CORES = os.cpu_count() or 2
# Test processes that run at once. More of them only make each test last longer, while its pods and servers poll.
SLOTS = 5
# Linux can share CPU time per session, and each PostgreSQL backend is one. Several whole SQL suites at once starve the other stages.
FULL_SQL_SLOTS = 2
QUICK = ("unit asan", "sql")
MAIN_STAGES = ("main paths", "main python")
LEFT_OUT = """Not tested: lint, upgrades from earlier releases, features beyond the main paths, the TypeScript, Go and Java SDKs, agents,
the console in a browser, and packages. .ci/run tests those too, and scripts/check --full adds the slow tests and random faults."""
TAIL = 60
# Whole pods under the thread sanitizer: every thread of a pod has work in these.
THREADS = ("B_old_owner_resumes G_retry_isolation J_two_relays F_cancel_in_flight L_two_results_at_one_instant graceful_shutdown continue "
           "signal")
# With --full, these files of tests/sdk are a stage of their own.
SDK_FAULTS = "test_examples.py or test_histories.py or test_racing_operator.py or test_programs.py or test_recoveries.py"
OLD_KAFKA = ("broker/test_doctor_trials", "relay/test_relay", "failover/test_lost_claim")
BEGIN = time.monotonic()


def say(text):
    print(f"[{time.monotonic() - BEGIN:6.1f} s] {text}", flush=True)


def cpu_seconds():
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


# How the tests of a stage are counted: log text and exit code -> (passed, failed).

def count_stage(_text, code):
    return (1, 0) if code == 0 else (0, 1)


def count_summary(text, code):
    """The last line that is `N passed, N failed` or pytest's closing one; a server's last words may follow it."""
    passed = failed = 0
    for line in reversed(text.splitlines()):
        if re.match(r"(=+ )?\d+ (passed|failed|errors?)\b", line):
            numbers = {word.rstrip("s"): int(n) for n, word in re.findall(r"(\d+) (passed|failed|errors?)\b", line)}
            passed = numbers.get("passed", 0)
            failed = numbers.get("failed", 0) + numbers.get("error", 0)
            break
    if code != 0 and failed == 0:
        failed = 1  # it broke outside its tests
    if code == 0 and passed == 0:
        failed += 1  # a stage that ran no test has not passed
    return passed, failed


def count_cmocka(text, code):
    """Programs of cmocka run by ctest -V; one that crashed or hung counts as one failure more."""
    passed = len(re.findall(r"\[ +OK \]", text))
    programs = {number for number in re.findall(r"^(\d+): \[==========\]", text, re.M)}
    others = re.findall(r"^ *\d+/\d+ Test +#(\d+): \S+ \.+ +Passed", text, re.M)
    passed += sum(number not in programs for number in others)  # a test that is not of cmocka counts as one
    failed = len(set(re.findall(r"^(\d+): \[  FAILED  \] (\w+)$", text, re.M)))
    broken = len(re.findall(r"^ *\d+/\d+ Test +#\d+: .*\*\*\*(?!Failed)", text, re.M))
    silent = len(re.findall(r"^ *\d+/\d+ Test +#\d+: \S+ \.*\*\*\*Failed", text, re.M))
    failed = max(failed, silent) + broken
    if code != 0 and failed == 0:
        failed = 1
    if code == 0 and passed == 0:
        failed = 1
    return passed, failed


def count_tap(text, code):
    """The totals of Node's test runner."""
    totals = {name: int(n) for name, n in re.findall(r"^# (pass|fail) (\d+)$", text, re.M)}
    passed = totals.get("pass", 0)
    return passed, totals.get("fail") or int(code != 0 or not passed)


def count_mutants(text, code):
    """A guard whose absence was noticed is a test passed; the last line is the JSON of scripts/mutants."""
    try:
        counts = json.loads(text.splitlines()[-1])
        passed, failed = counts["killed"], counts["survived"] + counts["broken"]
    except (IndexError, KeyError, ValueError):
        passed = failed = 0
    return passed, failed or int(code != 0 or not passed)


def count_cases(text, code, least):
    """A cut that ended in a correct state is a test passed; the last line is the JSON of scripts/cut-points."""
    try:
        counts = json.loads(text.splitlines()[-1])
        failed = counts["wrong"] + counts["not_reached"]
        passed = counts["cases"] - failed
    except (IndexError, KeyError, ValueError):
        passed = failed = 0
    return passed, failed or int(code != 0 or passed < least)


def count_searches(text, code):
    """A search that came out as it must is a test passed; the last line is the JSON of scripts/model."""
    try:
        counts = json.loads(text.splitlines()[-1])
        failed = counts["errors"] + counts["missed"]
        passed = counts["configurations"] + counts["broken"] + counts["implied"] - failed
    except (IndexError, KeyError, ValueError):
        passed = failed = 0
    return passed, failed or int(code != 0 or not passed)


def count_faults(text, code):
    """A kind of fault that was injected is a test passed, a violation or what was never reached one failed; the last line is the
    JSON of scripts/chaos."""
    try:
        counts = json.loads(text.splitlines()[-1])
        passed, failed = counts["kinds"], counts["violations"] + counts.get("hollow", 0)
    except (IndexError, KeyError, ValueError):
        passed = failed = 0
    return passed, failed or int(code != 0 or not passed)


def failure_lines(text):
    """The end of a log. ctest -V mixes the output of its programs, so there it is the end of each program that failed."""
    lines = text.splitlines()
    failed = re.findall(r"^\s+(\d+) - \S+ \(.+\)", text.partition("The following tests FAILED:")[2], re.M)
    # A long message can push the names of the failed tests out of the end.
    names = [line[:200] for line in lines[:-TAIL] if re.match(r"(FAILED|ERROR|not ok) ", line)][:TAIL]
    return [line for number in failed for line in [own for own in lines if own.startswith(f"{number}: ")][-TAIL:]] or names + lines[-TAIL:]


def durations(log, file):
    """(seconds, test) pairs from pytest's --durations-file, or else from the log of ctest or the scenario runner."""
    if file.exists():
        return [(float(s), test) for s, test in (line.split(" ", 1) for line in file.read_text().splitlines())]
    scenes = re.findall(r"^(?:PASS|FAIL) (\S+) \(([\d.]+) s\)", log, re.M)
    units = re.findall(r"Test +#\d+: (\S+) .* ([\d.]+) sec$", log, re.M)
    return [(float(s), f"scenario/{name}.scn") for name, s in scenes] + [(float(s), f"unit/{name}") for name, s in units]


def lower_priority():
    """Where Linux shares CPU time per session, a process's priority counts only within its stage."""
    os.nice(15)
    with contextlib.suppress(OSError):
        pathlib.Path("/proc/self/autogroup").write_text("15")


class Stage:
    def __init__(self, name, command, after=(), count=count_stage, limit=600, fills=False, alone=False, environment=None,
                 slots=1, full=False, shares_kafka=False):
        self.name, self.command, self.after, self.count = name, command, tuple(after), count
        self.limit, self.slots = limit, slots
        self.full = full  # runs only with --full or --only
        self.shares_kafka = shares_kafka  # none of its tests stops or reconfigures the fixture `kafka`
        self.available = True  # False: an optional dependency is missing
        self.fills = fills  # only computes: beside the others, one at a time, with what they leave of the processors
        self.alone = alone  # judges how much is done in a time: after all others
        self.environment = {**os.environ, **(environment or {})}
        self.environment.pop("PYTHONDONTWRITEBYTECODE", None)  # or each pytest process rewrites every test's assertions
        self.log = os.path.join(LOGS, name.replace(" ", "-") + ".log")
        self.durations = pathlib.Path(self.log).with_suffix(".durations")
        self.environment["DURATIONS"] = str(self.durations)
        self.timed = []  # (seconds, test)
        self.state = "waits"  # runs, passed, failed
        self.process = self.began = None
        self.cpu = self.seconds = 0.0
        self.passed = self.failed = 0

    def start(self):
        say(f"== {self.name}")
        self.state, self.began = "runs", time.monotonic()
        self.durations.unlink(missing_ok=True)
        with open(self.log, "w", encoding="utf-8") as log:
            self.process = subprocess.Popen(
                self.command, shell=True, executable="/bin/bash", cwd=ROOT, stdin=subprocess.DEVNULL, stdout=log,
                stderr=subprocess.STDOUT, start_new_session=True, env=self.environment,
                preexec_fn=lower_priority if self.fills else None)

    def poll(self):
        """True when it has ended."""
        before = cpu_seconds()   # a stage's own are added when it is waited for
        code = self.process.poll()
        self.cpu = cpu_seconds() - before
        if code is None:
            if time.monotonic() - self.began < self.limit:
                return False
            self.end()
            code = f"time limit of {self.limit} s"
        self.finish(code)
        return True

    def end(self):
        """Asks the stage's own processes to stop: servers are stopped by the tests that started them."""
        for number, patience in ((signal.SIGTERM, 20), (signal.SIGKILL, 5)):
            try:
                os.killpg(self.process.pid, number)
                self.process.wait(patience)
                return
            except ProcessLookupError:
                return
            except subprocess.TimeoutExpired:
                continue

    def finish(self, code):
        with open(self.log, encoding="utf-8", errors="replace") as log:
            text = log.read()
        self.passed, self.failed = self.count(text, code)
        self.state = "failed" if self.failed else "passed"
        seconds = self.seconds = time.monotonic() - self.began
        self.timed = durations(text, self.durations)
        say(f"== {self.name}: {self.passed} passed, {self.failed} failed in {seconds:.1f} s, {self.cpu:.0f} s of CPU")
        for line in text.splitlines()[-TAIL:]:
            if re.match(r'(faults|refusals): |\{"', line):   # what some runners sum up
                print("   | " + line, flush=True)
        if self.failed:
            print(f"-- {self.name} ended with {code}; the end of {os.path.relpath(self.log, ROOT)}:")
            print("\n".join("   | " + line for line in failure_lines(text)), flush=True)

    def skip(self, reason):
        self.state, self.failed = "failed", 1
        say(f"== {self.name}: not run, {reason}: counted as failed")


def build(preset):
    return f"cmake --preset {preset} && cmake --build --preset {preset} -j {CORES}"


def unit(build_folder):
    """Most of them wait: for time-outs, for what must not happen."""
    return f"{PYTHON} tests/unit/run.py build/{build_folder} -V -j {4 * CORES} --timeout 600"


def postgres_stage(version, full, selection):
    stage = Stage(f"sql {version}", f"{PYTHON} tests/sql/run.py --postgres {version} -- {selection}", count=count_summary, limit=1800,
                  full=True, slots=FULL_SQL_SLOTS if full else 1)
    stage.available = pathlib.Path(os.environ.get("HOLDFAST_DEPS", f"{ROOT}/.deps"), f"postgresql-{version}", "installed").exists()
    return stage


def stages(full, after_main=False):
    """after_main: the stages of MAIN_STAGES run too, so the others leave out their tests."""
    asan = {"HOLDFAST_BUILD": os.path.join(ROOT, "build", "asan"),
            "HOLDFAST_TEST_BINARY": os.path.join(ROOT, "build", "asan", "cli", "holdfast-test"),
            "ASAN_OPTIONS": "detect_leaks=1:abort_on_error=0", "UBSAN_OPTIONS": "print_stacktrace=1",
            **({} if full else {"GOGC": "400"}),  # Go's compiler spends less time in its garbage collector
            # A version manager's python3 shim costs several times as much CPU as the handler that it starts.
            "PATH": os.path.dirname(PYTHON) + os.pathsep + os.environ["PATH"]}
    # With extra certificates, every start of Node.js parses all certificates. These stages download nothing with it.
    local = asan if full else asan | {"NODE_EXTRA_CA_CERTS": ""}
    level = "" if full else " and not full and not main" if after_main else " and not full"
    selection = '--durations-file="$DURATIONS"' + (f" -m '{level.removeprefix(' and ')}'" if level else "")
    pytest = f"{PYTHON} -m pytest -q --tb=short {selection}"
    lint = "scripts/lint" + ("" if full else f" --no-analyzer --since {COMMITS[LATEST]}")
    integration_workers = 3 if full else 2  # each with its own PostgreSQL
    drill = "tests/integration/operations/test_drill.py"
    # The full check also tries messages that do not occur in every run, and replaces those that did not.
    cuts, least = ("--side-by-side 20", 320) if full else ("--certain --calm-runs 1 --side-by-side 3 --seed 1", 9)

    def sdk_stage(name, markers, workers=1, files="", **options):
        """The last -m counts."""
        parallel = f"-n {workers} --dist loadfile --max-worker-restart 0" if workers > 1 else ""
        return Stage(name, f"{pytest} {parallel} -k '{files}' -m '{markers}{level}' tests/sdk",
                     ["build asan"], count_summary, 7200, environment=local, slots=workers, shares_kafka=True, **options)

    def main_stage(name, suite):
        return Stage(name, f"{pytest} -m 'main and not full' {' '.join(main_files(suite))}", ["build asan"], count_summary, 1800,
                     environment=local, shares_kafka=True)

    return [
        # What takes longest begins first.
        Stage("build asan", build("asan"), limit=900),
        Stage("sql", f"{PYTHON} tests/sql/run.py -- {selection}", count=count_summary, limit=1800,
              slots=FULL_SQL_SLOTS if full else 1),
        Stage("build tsan", build("tsan"), limit=2400, fills=True, full=True),
        # Each job starts its own servers, and the scenarios mostly wait.
        Stage("scenes", f"{PYTHON} tests/scenario/run.py -j 2 {'' if full else '--skip-full'}", ["build asan"], count_summary, 2400,
              environment=asan, slots=2),
        main_stage("main python", "tests/sdk"),
        main_stage("main paths", "tests/integration"),
        Stage("integration", f"{pytest} -n {integration_workers} --dist loadfile --max-worker-restart 0 --ignore={drill} "
              "tests/integration tests/chaos tests/lib tests/lint", ["build asan"], count_summary, 5400, environment=local,
              slots=integration_workers, shares_kafka=not full),
        Stage("kafka 3.9", f"{pytest} {' '.join(f'tests/integration/{file}.py' for file in OLD_KAFKA)}", ["build asan"], count_summary,
              1800, environment=local | {"HOLDFAST_KAFKA": os.path.join(DEPS, "kafka-3.9")}, full=True),
        sdk_stage("sdk", "not go and not java", *((3, f"not ({SDK_FAULTS})") if full else (2,))),
        sdk_stage("sdk faults", "not go and not java", 2, SDK_FAULTS, full=True),
        Stage("upgrade", f"{pytest} tests/upgrade", ["build asan"], count_summary, 1800, environment=asan, shares_kafka=not full),
        Stage("agents", f"{pytest} tests/agents", ["build asan"], count_summary, 2400, environment=local),
        sdk_stage("sdk java", "java"),
        sdk_stage("sdk go", "go"),
        Stage("drill", f"{pytest} {drill}", ["build asan"], count_summary, 2400, environment=asan, shares_kafka=not full),
        Stage("browser", f"node --test --test-concurrency=1 --test-reporter=tap tests/browser/{'*' if full else 'console'}.test.mjs",
              ["build asan"], count_tap, 900, environment=asan, slots=2),
        Stage("unit asan", unit("asan"), ["build asan"], count_cmocka, 900, environment=asan),
        *(postgres_stage(version, full, selection) for version in (16, 17, 18)),
        Stage("unit tsan", unit("tsan"), ["build tsan"], count_cmocka, 1200, full=True),
        Stage("threads", f"{PYTHON} tests/scenario/run.py --binary build/tsan/cli/holdfast-test {THREADS}", ["build tsan"],
              count_summary, 1200, environment={"HOLDFAST_BUILD": os.path.join(ROOT, "build", "tsan")}, full=True),
        Stage("mutants", f"{PYTHON} tests/mutants/run.py --pick 2", ["sql"], count_mutants, 900, slots=2, full=True),
        Stage("build release", build("release") + " && DESTDIR=build/install cmake --install build/release",
              limit=2400, fills=True),
        Stage("lint", f"{lint} --no-sql", limit=2400, fills=True),
        Stage("lint sql", f"{lint} schemas/sql"),  # at low priority, its server does not start in time
        Stage("package", f"{pytest} -rsfE tests/package", ["build release"], count_summary, 3000),
        Stage("cluster", f"{pytest} -rsfE tests/cluster", count=count_summary, limit=5400, alone=True, full=True),
        Stage("demo", "scripts/demo", ["build release"], limit=600, alone=True),  # its leases last 3 s
        Stage("cut points", f"{PYTHON} tests/cut/run.py --binary build/release/cli/holdfast --limit {least} {cuts}",
              ["build release"], functools.partial(count_cases, least=least), 1800, slots=3, shares_kafka=not full,
              alone=full),  # beside other stages, 20 pods miss their 2 s leases
        Stage("build clang", build("clang"), limit=2400, fills=True, full=True),
        Stage("model", f"{PYTHON} tests/model/run.py", count=count_searches, limit=2400, fills=True, full=True),
        Stage("random faults", "scripts/chaos --check --binary build/release/cli/holdfast", ["build release"], count_faults, 1500,
              alone=True, full=True),
        Stage("failovers", f"{PYTHON} tests/chaos/failovers.py --binary build/release/cli/holdfast --failovers 20 --losses 20"
              f" && {PYTHON} tests/chaos/outages.py --binary build/release/cli/holdfast",
              ["build release"], limit=2400, alone=True, full=True),
    ]


def has_room(running, todo, stage):
    if stage.alone:
        return not running and all(other.alone for other in todo)
    return stage.slots + sum(other.slots for other in running if other.fills == stage.fills) <= (1 if stage.fills else SLOTS)


def next_stage(running, todo, ready):
    """Slots are given in order. Otherwise stages with one slot keep overtaking a long stage with two, which then ends last."""
    slots_reserved = False
    for stage in ready:
        if (stage.fills or not slots_reserved) and has_room(running, todo, stage):
            return stage
        slots_reserved |= not (stage.fills or stage.alone)
    return None


def run(todo):
    running = []
    try:
        while todo or running:
            ready = []
            for stage in list(todo):
                needed = [other for other in ALL.values() if other.name in stage.after]
                if any(other.state == "failed" for other in needed):
                    todo.remove(stage)
                    stage.skip("/".join(o.name for o in needed) + " failed")
                elif all(other.state == "passed" for other in needed):
                    ready.append(stage)
            if stage := next_stage(running, todo, ready):
                todo.remove(stage)
                stage.start()
                running.append(stage)
            running = [stage for stage in running if not stage.poll()]
            time.sleep(0.1)
    finally:
        for stage in running:
            stage.end()


def run_with_kafka(todo):
    """Returns the CPU seconds of the broker that the stages share."""
    with contextlib.ExitStack() as servers:
        if sharing := [stage for stage in todo if stage.shares_kafka]:
            port = servers.enter_context(scratch_kafka(heap="1g")).port
            for stage in sharing:
                stage.environment[SHARED_KAFKA] = str(port)
        run(todo)
        before = cpu_seconds()
    return cpu_seconds() - before


def install_the_rest(yes):
    say("== deps --tests")
    return subprocess.run(["scripts/deps", "--tests", *["--yes"] * yes], cwd=ROOT, check=False).returncode == 0


def with_needs(names):
    return {needed for name in names for needed in (name, *ALL[name].after)}


def print_table(picked, kafka_cpu, shares):
    rows = [(stage.name, f"{stage.passed:7} {stage.failed:7} {stage.seconds:8.0f}", stage.cpu) for stage in picked]
    rows += [("shared kafka", "", kafka_cpu)] if kafka_cpu else []
    shares = shares | {"total": sum(shares.get(name, 0) for name, *_ in rows)}
    print(f"\n{'stage':16} {'passed':>7} {'failed':>7} {'seconds':>8} {'CPU':>6}" + "  share  used" * bool(shares["total"]))
    for name, counts, cpu in [*rows, ("total", f"{time.monotonic() - BEGIN:24.0f}", sum(row[2] for row in rows))]:
        print(f"{name:16} {counts:24} {cpu:6.0f}{against_share(cpu, shares.get(name))}")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--ci", action="store_true", help="after the default stages, run the others that are not full-only")
    parser.add_argument("--full", action="store_true", help="include the full-only stages and tests")
    parser.add_argument("--yes", action="store_true", help="let scripts/deps use sudo")
    subset = parser.add_mutually_exclusive_group()
    subset.add_argument("--quick", dest="only", action="store_const", const=QUICK, help="only the unit and SQL tests")
    subset.add_argument("--only", nargs="+", metavar="STAGE", help="these stages, and what they need")
    subset.add_argument("--part", nargs="+", choices=PARTS, help="these parts of --full")
    parser.add_argument("--list", action="store_true", help="the parts of --full and their stages")
    arguments = parser.parse_args()
    arguments.full |= bool(arguments.part)
    os.makedirs(LOGS, exist_ok=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    ci = arguments.ci and not (arguments.full or arguments.only)
    ALL.update({stage.name: stage for stage in stages(arguments.full, after_main=ci)})
    if arguments.list:
        for part, names in PARTS.items():
            print(f"{part:12} {', '.join(names)}")
        return 0
    if arguments.full and not arguments.only:
        parts = {part: PARTS[part] for part in arguments.part or PARTS}
    else:
        parts = {None: arguments.only or DEFAULT}
    if ci:
        parts["ci"] = [name for name, stage in ALL.items() if not stage.full and name not in DEFAULT]
    chosen = set().union(*parts.values())
    if chosen - set(ALL):
        print(f"check: no stage {', '.join(sorted(chosen - set(ALL)))}; known: {', '.join(ALL)}", file=sys.stderr)
        print("0 passed, 1 failed")
        return 2
    chosen = with_needs(chosen)
    picked = [stage for stage in ALL.values() if stage.name in chosen and (stage.available or arguments.only)]
    kafka_cpu = 0
    for part, names in parts.items():
        began = time.monotonic()
        if part == "ci" and not install_the_rest(arguments.yes):
            for stage in picked:
                if stage.state == "waits":
                    stage.skip("scripts/deps --tests failed")
        kafka_cpu += run_with_kafka([stage for stage in picked if stage.name in with_needs(names) and stage.state == "waits"])
        if part in PARTS:
            say(f"== part {part}: {(time.monotonic() - began) / 60:.0f} of 45 minutes")
    for name in sorted(chosen - {stage.name for stage in picked}):
        say(f"== {name}: skipped, because scripts/deps could not install what it needs with micromamba")
    print_table(picked, kafka_cpu, {} if arguments.full else SHARES)
    timed = sorted(((seconds, stage.name, test) for stage in picked for seconds, test in stage.timed), reverse=True)
    pathlib.Path(LOGS, "durations.txt").write_text("".join(f"{seconds:7.2f}  {name:12} {test}\n" for seconds, name, test in timed))
    passed, failed = sum(s.passed for s in picked), sum(s.failed for s in picked)
    say(f"logs: {os.path.relpath(LOGS, ROOT)}")
    if not (ci or arguments.full or arguments.only):
        print(LEFT_OUT)
    print(f"{passed} passed, {failed} failed", flush=True)
    return 1 if failed or not passed else 0


ALL = {}
if __name__ == "__main__":
    sys.exit(main())
