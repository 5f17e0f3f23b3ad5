"""Each generated program runs in C and in Python on the same pods, under the same script, and must do the same.
Each language also has its own tools, which are functions that call one service.

Three rules keep timing out of the comparison:

1. The script makes one move for each program, and only at rest: when no run can continue without a move.
2. A leaf whose effects depend on its order among parallel branches first waits for a signal, its *gate*. It then
   executes while the other branches rest. A race's timer is too long to win.
3. The order of two requests counts unless they are in different branches of one `all` or `children`.

Executions of steps are not compared, because a kill may repeat them. FLOW_SEEDS=7:9 selects the programs of the full
test.
"""

import collections
import itertools
import json
import math
import os
import random
import signal
import sys
import threading
from pathlib import Path

import pytest
from psycopg.types.json import Jsonb

from tests.integration.handlers.flow_programs import all_actions, generate
from tests.integration.handlers.flow_site import (
    SHORT_LEASE,
    Service,
    configuration,
    deploy,
    prepare,
    published,
    release_rollbacks,
)
from tests.lib.installation import STALL_TOLERANT
from tests.lib.stack import ROOT, StackError, wait_until
from tests.sql.effects import verbs

# The release of each pod after the killed one, and its number of moves for each program.
DEPLOYS = ("first", 2), ("bad", 1), ("first", 1), ("patched", math.inf)
RETRIES = "plain", "from", "fresh"
CUTS = "step", "call", "patched", "fallback"  # leaves that have the same name in both languages
DEFAULT_SEEDS = "13:15"
# What those programs must still reach after a change to the generator.
COVERED = {"/undo", "fee", "failed", "cancelled", "diverged", "retry", "retry --from", "retry --fresh"}

# One statement, so that all rows are of one moment. A timer in more than a day is that of a race.
RUNS = """
SELECT d.input ->> 'task' AS task, r.task_id, r.status, r.wait_signal, r.is_last,
       EXISTS (SELECT FROM @schema@.run_journal j WHERE j.run_id = r.run_id) AS has_journal,
       EXISTS (SELECT FROM @schema@.build_waits w WHERE w.run_id = r.run_id) AND r.condition = 'parked' AS diverged,
       (SELECT coalesce(json_agg(json_build_array(o.step_id, o.operation_id, o.request_digest)), '[]')
        FROM @schema@.tool_operations o
        WHERE o.run_id = r.run_id AND o.status = 'prepared' AND o.approval = 'pending') AS held,
       r.condition NOT IN ('parked', 'ended') OR r.status = 'pending'
       OR coalesce(r.condition = 'parked' AND r.timer_at < now() + interval '1 day', false)
       OR EXISTS (SELECT FROM @schema@.followups) OR EXISTS (SELECT FROM @schema@.rollbacks WHERE ended_at IS NULL)
       OR EXISTS (SELECT FROM @schema@.tool_operations o
                  WHERE o.run_id = r.run_id AND o.status IN ('prepared', 'dispatching', 'unknown')
                    AND o.tool_name NOT IN ('holdfast.task', 'holdfast.undo') AND o.approval IS DISTINCT FROM 'pending')
       OR r.condition = 'parked' AND EXISTS (SELECT FROM @schema@.tool_operations o
                  WHERE o.operation_id = ANY (r.wait_operations) AND o.status NOT IN ('prepared', 'dispatching'))
       AS busy
FROM @schema@.runs_view r JOIN @schema@.run_data d USING (run_id) ORDER BY r.created_at"""


class LoggingService(Service):
    """Keeps the order of each task's requests, and withholds its responses while `responding` is clear."""

    def __init__(self):
        super().__init__()
        self.requests, self.responding = collections.defaultdict(list), threading.Event()
        self.responding.set()

    def answer(self, path, key, request):
        response = super().answer(path, key, request)
        self.responding.wait()
        return response

    def act(self, path, request):
        status, body = super().act(path, request)
        root, *children = request["task"].split("+")
        self.requests[root].append((path if status == 200 else "refused", "+".join([*children, request["name"]])))
        return status, body


def gated(node, branches):
    """The node under rule 2. Each leaf gets `branches`, the number of its branch in each `all` around it."""
    op = node["op"]
    if "items" in node:
        around = [branches | {node["id"]: n} if op == "all" else branches for n in range(len(node["items"]))]
        return node | {"items": list(map(gated, node["items"], around, strict=True))}
    if "body" in node:
        return node | {"body": gated(node["body"], branches | {node["id"]: 0} if op == "children" else branches)}
    node = node | {"branches": branches} | ({"ms": 30 * 86_400_000} if op == "race" else {})
    # A failure stops the other branches. A guard or a handled failure may be on either side of a retry's cut.
    needs_gate = node.get("outcome") == "fails" or op in ("patched", "fallback")
    if needs_gate and (branches or op == "step"):  # for steps, see kill_during_calls()
        return {"op": "seq", "items": [{"op": "signal", "id": f"gate-{node['id']}"}, node]}
    return node


def program_of(link):
    """The input under rule 2. Its last link waits for the signal `end`, so that it can always be cancelled."""
    program = gated(link["program"], {})
    if "next" in link:
        return link | {"program": program, "next": program_of(link["next"])}
    return link | {"program": {"op": "seq", "items": [program, {"op": "signal", "id": "end"}]}}


class Side:
    """A program in one language. Its methods leave the task's ID out of all names."""

    def __init__(self, site, service, handler, link):
        self.site, self.service, self.id, self.runs = site, service, link["task"], []
        self.leaves = {
            f"{task}+{name}".partition("+")[2]: node for task, name, node in all_actions(link) if "branches" in node
        }
        site.db.submit({"task": self.id, "handler": handler, "input": link})

    def name(self, run, name):
        return f"{run.task}+{name}".partition("+")[2]

    def status(self):
        return next(run.status for run in self.runs if run.task_id == self.id and run.is_last)

    def waits(self):
        waiting = [run for run in self.runs if run.status == "running" and run.wait_signal]
        return {self.name(run, name): (run.task_id, name) for run in waiting for name in run.wait_signal.split()}

    def held(self):
        return {self.name(run, name): call for run in self.runs for name, *call in run.held}

    def branches(self, name):
        leaf = self.leaves[name.removesuffix("-fee").removesuffix("-first").removesuffix("-call")]
        return leaf["branches"] | dict(part.split(":") for part in name.split("+") if ":" in part)

    def is_ordered(self, earlier, later):
        one, other = self.branches(earlier[1]), self.branches(later[1])
        return all(one[key] == other[key] for key in one.keys() & other.keys())

    def observe(self):
        """The state at rest, and the requests since the last call."""
        requests, statuses = self.service.requests.pop(self.id, []), collections.defaultdict(list)
        for run in self.runs:
            statuses[self.name(run, "run")].append("diverged" if run.diverged else run.status)
        return {
            "requests": sorted(requests),
            "order": sorted(pair for pair in itertools.combinations(requests, 2) if self.is_ordered(*pair)),
            "statuses": dict(statuses),
            "waits": sorted(self.waits()),
            "held": sorted(self.held()),
        }

    def messages(self, counts):
        return {key.partition("+")[2]: count for key, count in counts.items() if key.partition("+")[0] == self.id}

    def signal(self, name):
        task, name = self.waits()[name]
        assert verbs.signal(self.site.db, task=task, name=name, payload=Jsonb(name))[0].outcome == "delivered"

    def cancel(self):
        self.site.db.cancel(task=self.id)

    def approve(self, name):
        operation, digest = self.held()[name]
        options = "--digest", digest, "--leave-earlier", "--reason", "test"
        self.site.cli("approval", "approve", operation, *options, dsn=self.site.boss_dsn)

    def preview(self, *options):
        return json.loads(self.site.cli("retry", self.id, "--allow-succeeded", "--dry-run", "--json", *options))

    def cuts(self):
        """The steps and calls that `--from` can name. A cut in a parallel branch would depend on timing."""
        leaves = {name: self.leaves.get(name) for name in (work["name"] for work in self.preview()["reused"])}
        return sorted(name for name, leaf in leaves.items() if leaf and not leaf["branches"] and leaf["op"] in CUTS)

    def retry(self, *options):
        """Signals after the cut are awaited anew, so that the gates close again."""
        consumed = () if "--fresh" in options else {found["signal"] for found in self.preview(*options)["signals"]}
        self.service.repaired.add(self.id)
        decisions = (f"--leave=signal:{name}" for name in consumed)
        self.site.cli("retry", self.id, "--allow-succeeded", *options, *decisions)


class Pair:
    """One program in both languages, and its script. It stops at the first difference."""

    def __init__(self, site, service, seed):
        self.seed, self.rng, self.moves, self.seen, self.difference = seed, random.Random(seed), [], [], None
        self.sides = [
            Side(site, service, handler, program_of(generate(seed, f"{handler}{seed}")))
            for handler in (("plugin", "program")[seed % 2], "python")
        ]
        self.retries = itertools.islice(itertools.cycle(RETRIES), seed % len(RETRIES), None)
        self.cancel_in = self.rng.randint(1, 8)

    def compare(self, in_c, in_python):
        if in_c != in_python:
            self.difference = {"seed": self.seed, "moves": self.moves, "C": in_c, "Python": in_python}
        return in_c

    def observe(self):
        in_c, in_python = (side.observe() for side in self.sides)
        self.seen.append(in_c)
        keys = [key for key in in_c if in_c[key] != in_python[key]]
        self.compare({key: in_c[key] for key in keys}, {key: in_python[key] for key in keys})

    def is_open(self):
        return not self.difference and self.sides[0].status() != "succeeded"

    def choose_retry(self):
        kind = next(self.retries)
        if kind == "from" and (cuts := self.compare(*(side.cuts() for side in self.sides))):
            return "retry", "--from", self.rng.choice(cuts)
        return ("retry", "--fresh") if kind == "fresh" else ("retry",)

    def choose(self, only_signals, may_end):
        """Returns a method of Side and its arguments, or a false value. Each program is cancelled once."""
        side = self.sides[0]
        waits = sorted(side.waits())
        if only_signals:
            # In C, the release "bad" leaves a retry alone until that run has written to the journal.
            exempt = {run.task_id for run in side.runs if run.is_last and not run.has_journal}
            waits = [name for name in waits if side.waits()[name][0] not in exempt]
            waits = [name for name in waits if "gate-step" not in name and name != "end"]
            return waits and ("signal", self.rng.choice(waits))
        if side.held():
            return "approve", min(side.held())
        if side.status() != "running":
            return self.choose_retry()
        self.cancel_in -= 1
        if self.cancel_in == 0 or (self.cancel_in > 0 and waits == ["end"]):
            self.cancel_in = 0
            return ("cancel",)
        return (may_end or waits != ["end"]) and ("signal", self.rng.choice(waits))

    def move(self, only_signals=False, may_end=False):
        if (move := self.choose(only_signals, may_end)) and not self.difference:
            self.moves.append(move)
            for side in self.sides:
                getattr(side, move[0])(*move[1:])


def start(site, service, release, lease=STALL_TOLERANT):
    # A diverged run waits for another build, which the SDK recognizes by its source files.
    app = Path(site.folder, "app.py")
    app.write_text(Path(__file__).with_name("flow_interpreter.py").read_text() + f"# {release}\n")
    text = configuration(site, service, lease, functions=True)
    text += "[worker.app]\nenv = FLOW_RELEASE FLOW_STEPS FLOW_TOPIC FLOW_SERVICE\n"
    text += f"command = PYTHONPATH={ROOT}/sdk/python/src exec {sys.executable} -B -m holdfast {app}\n"
    return deploy(site, text, release)


def restless_runs(site, pairs, may_diverge=False):
    """Also updates the `runs` of each side."""
    release_rollbacks(site)
    runs, sides = site.db.sql(RUNS), [side for pair in pairs for side in pair.sides]
    for side in sides:
        side.runs = [run for run in runs if run.task.partition("+")[0] == side.id]
    return [run for side in sides for run in side.runs if run.busy or (run.diverged and not may_diverge)]


def observe(site, pairs, may_diverge=False):
    """Compares the pairs at rest, and returns those that can go on."""
    try:
        wait_until(lambda: not restless_runs(site, pairs, may_diverge), 120, "all runs are at rest")
    except StackError as error:
        shown = [site.cli("show", run.task_id) for run in restless_runs(site, pairs, may_diverge)[:2]]
        raise AssertionError("\n".join(shown)) from error
    for pair in pairs:
        pair.observe()
    return [pair for pair in pairs if pair.is_open()]


def kill_during_calls(site, service, seeds):
    """Starts the programs on a pod that is killed before the tool has responded.

    A step that fails once would succeed if it were repeated. Its gate therefore stays closed on this pod, and the
    others have leases that outlast a stall.
    """
    pod = start(site, service, "first", SHORT_LEASE)
    pairs = [Pair(site, service, seed) for seed in seeds[::2]]
    open_pairs = observe(site, pairs)
    service.responding.clear()
    for pair in open_pairs:
        pair.move(only_signals=True)
    pairs += [Pair(site, service, seed) for seed in seeds[1::2]]

    def both_have_called():
        return len({task.startswith("python") for task in list(service.requests)}) == 2

    wait_until(lambda: both_have_called() or not restless_runs(site, pairs), 120, "calls from both languages")
    pod.kill()
    assert pod.wait(90) == -signal.SIGKILL
    service.responding.set()
    return pairs


def run_pairs(site, service, seeds):
    pairs = kill_during_calls(site, service, seeds)
    open_pairs = [pair for pair in pairs if not pair.difference]
    for release, moves in DEPLOYS:
        pod, is_bad = start(site, service, release), release == "bad"
        open_pairs = observe(site, open_pairs)
        while open_pairs and moves > 0:
            for pair in open_pairs:
                pair.move(only_signals=is_bad, may_end=release == "patched")
            open_pairs, moves = observe(site, open_pairs, may_diverge=is_bad), moves - 1
        if release == "patched":
            messages = published(site)
        pod.terminate()
        assert pod.wait(90) == 0, site.logs()[-4000:]
    for pair in pairs:
        if not pair.difference:
            pair.compare(*(side.messages(messages) for side in pair.sides))
    return pairs, messages


def coverage(pairs):
    seen = [state for pair in pairs for state in pair.seen]
    found = [" ".join(move[:2]) if move[0] == "retry" else move[0] for pair in pairs for move in pair.moves]
    found += ["fee" if name.endswith("-fee") else kind for state in seen for kind, name in state["requests"]]
    found += [statuses[-1] for state in seen for statuses in state["statuses"].values()]
    return collections.Counter(found)


@pytest.mark.parametrize(
    "seeds", [DEFAULT_SEEDS, pytest.param(os.environ.get("FLOW_SEEDS", "16:75"), marks=pytest.mark.full)]
)
def test_c_and_python_have_the_same_effects(new_site, tmp_path, seeds):
    first, last = map(int, seeds.split(":"))
    with new_site(tmp_path, log_level="info") as site, LoggingService() as service:
        prepare(site, service)
        pairs, messages = run_pairs(site, service, range(first, last + 1))
        covered = coverage(pairs)
        print(covered)
        differences = [pair.difference for pair in pairs if pair.difference]
        assert not differences, "\n".join(map(json.dumps, differences))
        assert "bad" not in messages
        assert seeds != DEFAULT_SEEDS or covered.keys() >= COVERED
        assert "Sanitizer" not in site.logs()
        assert "runtime error" not in site.logs()
