"""Takes each guard of the protocol away in turn (mutants.py) and runs the tests named for it: they must go red.

    scripts/mutants                        all guards but those that only a scene is named for
    scripts/mutants --scenes               these: each scene without the guard that it is there to show
    scripts/mutants --only NAME …          by name
    scripts/mutants --pick N --seed TEXT   N of them, chosen by the text (a commit)
    scripts/mutants --ref COMMIT           of a commit; default: the working tree as it is
    scripts/mutants --list

The named tests are run without any change as well, and must pass. Two mutants are tried at a time, each on a bench of its own: a
copy of the tree in build/mutants/0 and 1, and what is built of it, which later runs use again (another folder:
HOLDFAST_MUTANTS_DIR). A change of SQL functions alone is made in a copy of one installed database and needs no build. The last
line of standard output is one JSON object. Exit 0: all killed; 1: some survived; 2: some could not be tried, or nothing could.
"""
import hashlib
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import threading
import time

ROOT = pathlib.Path(__file__).resolve().parent.parent.parent
sys.path[:0] = [str(ROOT), str(ROOT / "tests" / "mutants")]

from mutant import FUNCTIONS  # noqa: E402
from mutants import GUARDS, MUTANTS, SCENES  # noqa: E402
from tests.lib import install, stack  # noqa: E402
from tests.lib.options import Options  # noqa: E402

# Two runs at one time need a folder each.
WORK = pathlib.Path(os.environ.get("HOLDFAST_MUTANTS_DIR", ROOT / "build" / "mutants")).resolve()
LOGS = WORK / "logs"
BUILD_SECONDS, TEST_SECONDS = 900, 300
TAIL = 25
BEGIN = time.monotonic()
# What the tests of each kind need built.
PROGRAMS = {"sql": [], "sdk": [], "scene": ["holdfast-test"], "integration": ["outbox_probe"]}


class CannotRun(Exception):
    """Not a verdict: something stands in the way."""


def say(text):
    print(f"[{time.monotonic() - BEGIN:6.1f} s] {text}", flush=True)


def run(name, command, limit, **named):
    """(exit code, seconds); None as exit code: the time limit. Output goes to a log of that name."""
    log = LOGS / f"{name}.log"
    begin = time.monotonic()
    with open(log, "w", encoding="utf-8") as out:
        out.write("$ " + " ".join(map(str, command)) + "\n")
        out.flush()
        process = subprocess.Popen([str(c) for c in command], stdout=out, stderr=subprocess.STDOUT, stdin=subprocess.DEVNULL,
                                   start_new_session=True, **named)
        try:
            code = process.wait(limit)
        except subprocess.TimeoutExpired:
            code = None
        finally:
            if process.poll() is None:  # also when this program is told to end
                for number, patience in ((signal.SIGTERM, 20), (signal.SIGKILL, 5)):
                    os.killpg(process.pid, number)
                    try:
                        process.wait(patience)
                        break
                    except subprocess.TimeoutExpired:
                        continue
    return code, time.monotonic() - begin


def tail(name):
    lines = (LOGS / f"{name}.log").read_text(encoding="utf-8", errors="replace").splitlines()
    return "\n".join("   | " + line[:200] for line in lines[-TAIL:])


# ---- the copy of the tree --------------------------------------------------------------------------------------------

def files_of(ref):
    """{path: bytes} of a commit, or of the working tree without what is ignored."""
    if ref is None:
        listed = subprocess.run(["git", "ls-files", "-z", "-co", "--exclude-standard"], cwd=ROOT, check=True,
                                capture_output=True).stdout.decode().split("\0")
        return {name: (ROOT / name).read_bytes() for name in listed if name and (ROOT / name).is_file()}
    listed = subprocess.run(["git", "ls-tree", "-rz", "--name-only", ref], cwd=ROOT, check=True,
                            capture_output=True).stdout.decode().split("\0")
    text = subprocess.run(["git", "cat-file", "--batch"], cwd=ROOT, check=True, capture_output=True,
                          input="".join(f"{ref}:{name}\n" for name in listed if name).encode()).stdout
    files, at = {}, 0
    for name in filter(None, listed):
        end = text.index(b"\n", at)
        size = int(text[at:end].split()[2])
        files[name] = text[end + 1:end + 1 + size]
        at = end + size + 2
    return files


def copy_tree(files, tree):
    """Only what differs is written, so that what was built before stays good."""
    tree.mkdir(parents=True, exist_ok=True)
    for path in [p for p in tree.rglob("*") if p.is_file() and not p.is_symlink()]:
        if str(path.relative_to(tree)) not in files:
            path.unlink()
    for name, content in files.items():
        path = tree / name
        if not path.exists() or path.read_bytes() != content:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
            if (ROOT / name).exists():
                shutil.copymode(ROOT / name, path)
            elif content.startswith(b"#!"):
                path.chmod(0o755)
    # The tests ask git for an SDK's sources, to decide whether to package it again. The outer repository ignores this folder.
    subprocess.run(["git", "init", "-q", tree], check=True)
    deps = tree / ".deps"
    if not deps.is_symlink():
        deps.symlink_to(stack.DEPS)


def edited(tree, mutant):
    """{path in the tree: text} with the guard taken away."""
    texts = {}
    for name, old, new in mutant.edits:
        path = tree / name
        if not path.exists():
            raise CannotRun(f"{name} is not there")
        text = texts.get(path) or path.read_text(encoding="utf-8")
        if text.count(old) != 1:
            raise CannotRun(f"{name} has {text.count(old)} times: {old.strip()[:80]}")
        texts[path] = text.replace(old, new)
    return texts


class Changed:
    """A tree with one guard taken away, for as long as the block lasts."""

    def __init__(self, tree, mutant):
        self.after = edited(tree, mutant)
        self.before = {path: path.read_text(encoding="utf-8") for path in self.after}

    def __enter__(self):
        for path, text in self.after.items():
            path.write_text(text, encoding="utf-8")

    def __exit__(self, *_):
        for path, text in self.before.items():
            path.write_text(text, encoding="utf-8")


def only_functions(mutant):
    """No build, and no change of the tree: the functions of an installation are replaced."""
    return all(name.startswith(FUNCTIONS) for name, *_ in mutant.edits) and all(kind == "sql" for kind, _ in mutant.tests)


# ---- building and testing --------------------------------------------------------------------------------------------

def programs_of(tests):
    return sorted({program for kind, name in tests for program in ([name] if kind == "unit" else PROGRAMS[kind])})


class Bench:
    """A copy of the tree, what is built of it, and how each kind of test is run there. The SQL and unit tests of all benches share
    a database server."""

    def __init__(self, number, files, server):
        self.tree, self.cmake = WORK / str(number) / "tree", WORK / str(number) / "cmake"
        self.configured = False
        self.server = server
        self.url = server.url("postgres")
        copy_tree(files, self.tree)

    def of(self, database):
        return f"{self.url.rsplit('/', 1)[0]}/{database}"

    def admin(self, sql):
        subprocess.run(["psql", "-Xqd", self.url, "-c", sql], check=True, capture_output=True)

    def configure(self, name):
        if not self.configured:
            code, _ = run(f"{name}-configure", ["cmake", "-S", self.tree, "-B", self.cmake, "-G", "Ninja", "-DCMAKE_BUILD_TYPE=Debug",
                                                f"-DHOLDFAST_DEPS={stack.DEPS}"], BUILD_SECONDS)
            if code != 0:
                raise CannotRun("cmake fails:\n" + tail(f"{name}-configure"))
            self.configured = True

    def build(self, name, tests):
        """What these tests need."""
        programs = programs_of(tests)
        if programs:
            self.configure(name)
            code, _ = run(f"{name}-build", ["ninja", "-C", self.cmake, "-j", os.cpu_count() or 2, *programs], BUILD_SECONDS)
            if code != 0:
                raise CannotRun("it does not build:\n" + tail(f"{name}-build"))

    def install(self):
        """The unchanged installation that the SQL mutants are copies of."""
        self.admin("CREATE DATABASE unchanged")
        script = f"set -o pipefail; {sys.executable} {self.tree}/tests/lib/install.py | " \
                 f"psql -Xqd {self.of('unchanged')} -v ON_ERROR_STOP=1 --single-transaction"
        if run("install", ["bash", "-c", script], BUILD_SECONDS)[0] != 0:
            raise CannotRun("the SQL cannot be installed:\n" + tail("install"))

    def copy(self, mutant):
        """An installation with these functions changed."""
        name = f"without_{mutant.name}"
        self.admin(f"CREATE DATABASE {name} TEMPLATE unchanged")
        text = install.expand("\n".join(edited(self.tree, mutant).values()))
        log = LOGS / f"{mutant.name}.sql"
        log.write_text(text, encoding="utf-8")
        if run(f"{mutant.name}-install", ["psql", "-Xqd", self.of(name), "-v", "ON_ERROR_STOP=1", "--single-transaction", "-f", log],
               BUILD_SECONDS)[0] != 0:
            raise CannotRun("its SQL cannot be installed:\n" + tail(f"{mutant.name}-install"))
        return name

    def command(self, kind, names, all_of_them=False):
        until = [] if all_of_them else ["-x"]
        if kind == "sql":
            return [sys.executable, self.tree / "tests/sql/run.py", "--dsn", self.url, "--processes", 3 if all_of_them else 1, "--",
                    *until, *[self.tree / "tests/sql" / n for n in names]]
        if kind in ("integration", "sdk"):
            return [sys.executable, "-m", "pytest", "-q", *until, "-p", "no:cacheprovider",
                    *[self.tree / "tests" / kind / n for n in names]]
        if kind == "scene":
            return [sys.executable, self.tree / "tests/scenario/run.py", *names]
        [program] = names
        return [self.cmake / "tests" / program]

    def test(self, name, kind, names, template=None, all_of_them=False):
        """(None: red by the time limit, 0: green, 1: red, else it could not run; seconds). template: an installation for tests
        of SQL; without, they make theirs from the tree."""
        dsn = f"host={stack.HOST} port={self.server.port} user=postgres dbname={self.server.database}"
        environment = {**os.environ, "HOLDFAST_BUILD": str(self.cmake), "HOLDFAST_TEST_DSN": dsn, "PYTHONDONTWRITEBYTECODE": "1",
                       "HOLDFAST_TEST_BINARY": str(self.cmake / "cli" / "holdfast-test"), "HOLDFAST_DEPS": stack.DEPS}
        if template:
            environment["HOLDFAST_TEST_TEMPLATE"] = template
        code, seconds = run(name, self.command(kind, names, all_of_them), TEST_SECONDS * (1 + 2 * all_of_them), cwd=self.tree,
                            env=environment)
        if kind == "unit" and code is not None and code != 0:
            code = 1  # cmocka answers the number of failures; a crash is red, too
        return code, seconds


def grouped(tests):
    """{kind: names}, except that each unit test is a program of its own."""
    groups = {}
    for kind, name in dict.fromkeys(tests):
        groups.setdefault((kind, name) if kind == "unit" else (kind,), []).append(name)
    return [(key[0], names) for key, names in groups.items()]


def baseline(bench, mutants):
    """The named tests as they are, but for scenes, which still_green() plays; {(kind, name)} of those that do not pass."""
    tests = [test for mutant in mutants for test in mutant.tests if test[0] != "scene"]
    bench.build("baseline", tests)
    bad = set()
    for number, (kind, names) in enumerate(grouped(tests)):
        log = f"baseline-{kind}-{number}"
        code, seconds = bench.test(log, kind, names, "unchanged", True)
        say(f"unchanged: {len(names)} {kind} {'pass' if code == 0 else 'DO NOT PASS'} in {seconds:.0f} s")
        if code != 0:
            print(tail(log), flush=True)
            bad |= {(kind, name) for name in failed_of(log, names) or names}
    return bad


def failed_of(log, names):
    """Which of these tests a run of all of them says have failed."""
    text = (LOGS / f"{log}.log").read_text(encoding="utf-8", errors="replace")
    failed = re.findall(r"^(?:FAILED|ERROR|FAIL) (?:tests/\w+/)?(\S+?(?:\[[^\]]*\])?)(?: |$)", text, re.M)
    return [name for name in names if any(test == name or test.startswith((name + "[", name + "::")) for test in failed)]


def judge(bench, mutant, bad):
    """(verdict, which tests went red, seconds, why)"""
    begin = time.monotonic()

    def done(verdict, red=(), why=""):
        return {"mutant": mutant, "verdict": verdict, "red": list(red), "seconds": time.monotonic() - begin, "why": why}
    if not mutant.edits or not mutant.tests:
        return done("broken", why="no change, or no test")
    if set(mutant.tests) & bad:
        return done("broken", why="a test named for it does not pass unchanged")
    try:
        if only_functions(mutant):
            template = bench.copy(mutant)
            red = first_red(bench, mutant, template)
            bench.admin(f"DROP DATABASE {template}")
        else:
            with Changed(bench.tree, mutant):
                bench.build(mutant.name, mutant.tests)
                red = first_red(bench, mutant)
            if red and not still_green(bench, mutant):
                return done("broken", red, "its scene does not pass unchanged either")
        return done("killed" if red else "survived", red)
    except CannotRun as error:
        return done("broken", why=str(error))


def still_green(bench, mutant):
    """A scene takes long: it is played as it is only when it went red, and by the same bench."""
    scenes = [name for kind, name in mutant.tests if kind == "scene"]
    if scenes:
        bench.build(f"{mutant.name}-unchanged", mutant.tests)
    return not scenes or bench.test(f"{mutant.name}-unchanged", "scene", scenes)[0] == 0


def first_red(bench, mutant, template=None):
    for number, (kind, names) in enumerate(grouped(mutant.tests)):
        code, _ = bench.test(f"{mutant.name}-{number}", kind, names, template)
        if code not in (None, 0, 1):
            raise CannotRun(f"its test could not run ({code}):\n" + tail(f"{mutant.name}-{number}"))
        if code != 0:
            return [f"{kind} {red_name(mutant.name, number, names)}"]
    return []


def judge_all(benches, todo):
    """A mutant at a time on each bench: first those that need a build, for they take longest. While the tests of those are tried
    unchanged on one bench, the others begin on the rest."""
    lock, results, checked = threading.Lock(), {}, threading.Event()
    plain = [m for m in todo if only_functions(m)]
    built = [m for m in todo if not only_functions(m)]
    bad = baseline(benches[0], plain)

    def take():
        if not plain:
            checked.wait()
        with lock:
            queue = built if built and checked.is_set() else plain
            return queue.pop(0) if queue else None

    def work(bench):
        while mutant := take():
            result = judge(bench, mutant, bad)
            with lock:
                results[mutant.name] = result
                say(f"{mutant.name}: {result['verdict']} in {result['seconds']:.0f} s  {', '.join(result['red'])}{result['why']}")

    others = [threading.Thread(target=work, args=(bench,)) for bench in benches[1:]]
    for other in others:
        other.start()
    try:
        bad |= baseline(benches[0], built)
        checked.set()
        work(benches[0])
    except BaseException:
        plain.clear()
        built.clear()
        raise
    finally:
        checked.set()
        for other in others:
            other.join()
    return [results[m.name] for m in todo]


def red_name(name, number, names):
    """Of several tests in one call, which one failed: pytest stops at the first."""
    if len(names) == 1 and "::" in names[0]:
        return names[0]
    text = (LOGS / f"{name}-{number}.log").read_text(encoding="utf-8", errors="replace")
    statement = re.search(r"^FAIL (\S+) \(.*\n  (.*)", text, re.M)
    if statement:  # a scene tells by the line that went red whether it came to the danger
        return f"{statement[1]}: {statement[2][:100]}{'…' * (len(statement[2]) > 100)}"
    found = re.search(r"^(?:FAILED|ERROR) (?:tests/\w+/)?(\S+(?:\[[^\]]*\])?)|^\[  (?:FAILED  |ERROR   )\] (?:\w+: )?([a-z]\w+)$",
                      text, re.M)
    one = next((g for g in found.groups() if g), None) if found else None
    return names[0] if not one else one if "::" in one or one in names else f"{names[0]}: {one}"


# ---- what comes out --------------------------------------------------------------------------------------------------

def matrix(results):
    wide = max(len(r["mutant"].name) for r in results)
    for r in results:
        print(f"  {r['mutant'].name:{wide}}  {r['verdict']:8}  {r['seconds']:5.0f} s  {', '.join(r['red']) or r['why'].splitlines()[0] if r['red'] or r['why'] else ''}")


def tally(results):
    def named(verdict):
        return [r["mutant"].name for r in results if r["verdict"] == verdict]
    return {"killed": len(named("killed")), "survived": len(named("survived")), "broken": len(named("broken")),
            "survivors": named("survived")}


def chosen(arguments):
    known = {mutant.name: mutant for mutant in MUTANTS}
    if arguments.only:
        unknown = set(arguments.only) - set(known)
        if unknown:
            raise CannotRun(f"no mutant {', '.join(sorted(unknown))}; known: {', '.join(known)}")
        return [known[name] for name in arguments.only]
    if arguments.pick:
        return sorted(MUTANTS, key=lambda m: hashlib.sha256(f"{arguments.seed} {m.name}".encode()).digest())[:arguments.pick]
    return list(SCENES if arguments.scenes else GUARDS)


def options():
    parser = Options(tally({}), __doc__, "scripts/mutants")
    parser.add_argument("--only", nargs="+", metavar="NAME")
    parser.add_argument("--scenes", action="store_true")
    parser.add_argument("--pick", type=int, metavar="N")
    parser.add_argument("--seed", default="", help="for --pick; default: HEAD")
    parser.add_argument("--ref", help="a commit; default: the working tree")
    parser.add_argument("--list", action="store_true")
    arguments = parser.parse_args()
    if arguments.pick and not arguments.seed:
        arguments.seed = subprocess.run(["git", "rev-parse", "HEAD"], cwd=ROOT, capture_output=True, text=True,
                                        check=False).stdout.strip()
    return arguments


def main():
    arguments = options()
    if arguments.list:
        for mutant in MUTANTS:
            print(f"{mutant.name:30} {mutant.guard:24} {mutant.harm}")
        return 0
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    results = []
    try:
        todo = chosen(arguments)
        LOGS.mkdir(parents=True, exist_ok=True)
        files = files_of(arguments.ref)
        say(f"{len(todo)} mutants of {arguments.ref or 'the working tree'}")
        with stack.Postgres(in_memory=True) as server:
            benches = [Bench(number, files, server) for number in range(2)]
            benches[0].install()
            results = judge_all(benches, todo)
    except (CannotRun, stack.StackError, subprocess.CalledProcessError, OSError) as error:
        print(json.dumps({**tally(results), "error": str(error)}), flush=True)
        return 2
    except SystemExit:
        print(json.dumps({**tally(results), "error": "told to end"}), flush=True)
        raise
    print()
    matrix(results)
    seconds = time.monotonic() - BEGIN
    counts = tally(results)
    if counts["broken"]:
        counts["error"] = "broken: " + ", ".join(r["mutant"].name for r in results if r["verdict"] == "broken")
    print(json.dumps({**counts, "seconds": round(seconds)}), flush=True)
    return 2 if counts["broken"] else 1 if counts["survived"] else 0


if __name__ == "__main__":
    sys.exit(main())
