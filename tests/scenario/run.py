#!/usr/bin/env python3
"""Plays scenes (*.scn beside this file) with real processes of holdfast on real Kafka, PostgreSQL and Redis.

    tests/scenario/run.py --binary build/debug/cli/holdfast-test            all scenes
    tests/scenario/run.py --binary … B_old_owner_resumes                    one
    tests/scenario/run.py --parse                                           only read them
    tests/scenario/run.py --verbs                                           the language

Exit: 0 all passed, 1 some failed, 2 could not run. On failure the logs of all actors follow, interleaved by time.
"""
import argparse
import contextlib
import io
import multiprocessing
import os
import shutil
import sys
import tempfile
import time
import traceback
import unittest

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [HERE, os.path.join(HERE, "..", "lib")]
sys.path.append(os.path.join(HERE, "..", ".."))

import grammar    # noqa: E402
import language   # noqa: E402
import verbs      # noqa: E402
from world import SceneFailed, World, always   # noqa: E402

LINES_SHOWN = 400
DEFAULT_LIMIT = 60.0   # of a scene, in seconds, unless its first line says another
SLOW_MACHINE = 3       # multiplies that limit, which only catches hangs; the limit of each wait is kept
CHECKER = grammar.Checker(verbs.VERBS)


def main():
    arguments = options()
    if arguments.verbs:
        for name in sorted(verbs.VERBS):
            print("\n".join(verbs.VERBS[name].__doc__.strip().splitlines()[0].split(" || ")))
        return 0
    scenes = find_scenes(arguments.scenes)
    if arguments.skip_full:
        from tests.lib.selection import is_full_scenario
        scenes = [path for path in scenes if not is_full_scenario(path)]
    read = [(path, load(path)) for path in scenes]
    if arguments.parse:
        print(f"{len(read)} scenes can be read")
        return 0
    if not arguments.binary or not os.access(arguments.binary, os.X_OK):
        print("run.py: --binary must name holdfast-test; build it with: cmake --build build/debug", file=sys.stderr)
        return 2
    arguments.binary = os.path.abspath(arguments.binary)  # pods run in folders of their own
    directory = tempfile.mkdtemp(prefix="holdfast-scenes-")
    os.chmod(directory, 0o755)   # PostgreSQL runs as another user when we are root
    failed = 0 if arguments.scenes else test_language()
    played = len(read) + (not arguments.scenes)
    failed += len(read) - play_all(read, directory, arguments)
    if arguments.keep or failed:
        print(f"logs: {directory}")
    else:
        shutil.rmtree(directory, ignore_errors=True)
    print(f"{played - failed} passed, {failed} failed")
    return 1 if failed else 0


def play_all(scenes, directory, arguments):
    """Returns how many passed. Each job has its own servers, because scenarios pause and kill them."""
    import services
    import stack
    context = multiprocessing.get_context("fork")
    taken, passed = context.Value("i", 0), context.Value("i", 0)

    def increment(counter):
        with counter.get_lock():
            counter.value += 1
            return counter.value

    def work(job):
        if job:
            stack.die_with_parent()
        with services.Services(os.path.join(directory, f"job{job}"), arguments.binary) as shared:
            while (number := increment(taken)) <= len(scenes):
                path, (limit, statements) = scenes[number - 1]
                # Buffered, so that the failure reports of two jobs do not interleave.
                output = io.StringIO()
                try:
                    with contextlib.redirect_stdout(sys.stdout if arguments.verbose else output):
                        if play(shared, path, limit, statements, directory, arguments):
                            increment(passed)
                finally:
                    print(output.getvalue(), end="", flush=True)

    others = [context.Process(target=work, args=(job,)) for job in range(1, min(arguments.jobs, len(scenes)))]
    for process in others:
        process.start()
    work(0)
    for process in others:
        process.join()
    return passed.value


def test_language():
    """The tests of the language itself count as one."""
    suite = unittest.defaultTestLoader.loadTestsFromName("language_test")
    result = unittest.TextTestRunner(stream=sys.stdout, verbosity=0).run(suite)
    print(f"{'PASS' if result.wasSuccessful() else 'FAIL'} language", flush=True)
    return 0 if result.wasSuccessful() else 1


def options():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("scenes", nargs="*", help="names or files (default: all)")
    parser.add_argument("--binary", default=os.environ.get("HOLDFAST_TEST_BINARY"))
    parser.add_argument("--skip-full", action="store_true", help="skip the scenarios that have the line '# check: full'")
    parser.add_argument("--jobs", "-j", type=int, default=1, metavar="N", help="run N scenarios at once")
    parser.add_argument("--parse", action="store_true")
    parser.add_argument("--verbs", action="store_true")
    parser.add_argument("--keep", action="store_true", help="keep the logs also when all is well")
    parser.add_argument("--verbose", action="store_true", help="print each statement as it is played")
    return parser.parse_args()


def find_scenes(names):
    if not names:
        return sorted(os.path.join(HERE, f) for f in os.listdir(HERE) if f.endswith(".scn"))
    return [name if os.path.exists(name) else os.path.join(HERE, name.removesuffix(".scn") + ".scn") for name in names]


def load(path):
    """(time limit, statements); every line is understood in full, so that a typo shows before anything is started."""
    try:
        with open(path, encoding="utf-8") as text:
            return read(text.read(), os.path.basename(path))
    except (OSError, language.SceneError) as error:
        print(f"run.py: {error}", file=sys.stderr)
        sys.exit(2)


def read(text, name):
    statements = language.parse(text, name)
    CHECKER.check(statements)
    limit = DEFAULT_LIMIT
    if statements and statements[0].words[0] == "limit":
        limit = language.seconds(statements.pop(0).words[1].text)
    return limit, statements


def play(shared, path, limit, statements, directory, arguments):
    limit *= SLOW_MACHINE
    name = os.path.basename(path).removesuffix(".scn")
    started = time.monotonic()
    world, where = None, None
    try:
        world = World(shared, name, os.path.join(directory, name), arguments.binary, limit)
        for where in statements:
            if time.monotonic() > world.deadline:
                raise SceneFailed(f"the scene's limit of {limit:g} s is over")
            world.journal.add("scene", str(where))
            if arguments.verbose:
                print(f"  {time.monotonic() - started:7.2f} {where}", flush=True)
            words = [language.substitute(w, world.variables, where) for w in where.words]
            verbs.run_statement(world, where, words)
        always(world)
    except Exception as error:   # a failing scene must not keep the others from being played
        print(f"FAIL {name} ({time.monotonic() - started:.1f} s)")
        place = f"{where.path}:{where.line}: " if where else ""
        print(f"  {where}\n  {place}{error}")
        if not isinstance(error, (SceneFailed, language.SceneError)):
            traceback.print_exc(file=sys.stdout)
        if world:
            report(world)
        return False
    finally:
        if world:
            world.end()
    print(f"PASS {name} ({time.monotonic() - started:.1f} s)", flush=True)
    return True


def report(world):
    rows = world.interleaved()
    if len(rows) > LINES_SHOWN:
        print(f"  … {len(rows) - LINES_SHOWN} earlier lines are in {world.dir}")
    for at, actor, text in rows[-LINES_SHOWN:]:
        stamp = time.strftime("%H:%M:%S", time.gmtime(at)) + f".{int(at % 1 * 1000):03d}"
        print(f"  {stamp} {actor:>10} {text}")


if __name__ == "__main__":
    sys.exit(main())
