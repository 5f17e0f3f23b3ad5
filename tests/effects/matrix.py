"""Every capability against every fault: the final state in the ledger, and the remote's own count of effects.

    matrix.py --binary HOLDFAST_TEST [--tools KIND]... [--only TEXT] [--keep]
    matrix.py --table       what is promised, as it stands in tests/README.md

Real PostgreSQL and Kafka, pods of the product (with stop points), and tests/lib/remote.py, whose ledger is the judge of
what was executed. Each cell is a tool of its own and one plan with one step; of the last fault, also a tool that
compensates it, and what is looked at is that. A cell that may end unknown (capability none,
a key whose retention has passed) must: one execution, or none where the request was lost, and a person decides.
Each cell is played with a tool of kind http, and with a C function as a plugin and as a program; --tools selects some.
The cells of MCP servers are in mcp_cells.py; their names begin with mcp-.
The last line is JSON: cells, wrong, duplicate_effects. Exit: 0 all as promised, 1 not, 2 could not run.
"""
import contextlib
import glob
import json
import os
import shutil
import socket
import sys
import tempfile

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path.insert(0, ROOT)
from tests.effects import mcp_cells  # noqa: E402
from tests.lib import c_tools  # noqa: E402
from tests.lib.installation import Installation  # noqa: E402
from tests.lib.options import Options  # noqa: E402
from tests.lib.pod import Pod  # noqa: E402
from tests.lib.remote_client import Remote  # noqa: E402
from tests.lib.stack import Kafka, Postgres, StackError, free_port, wait_until  # noqa: E402

CLAIM_TTL_MS = 25000
TIMEOUT_MS = 4000  # long enough for a remote on a slow machine to be asked: only what hangs is to run into it
UNDO_TIMEOUT_MS = 20000  # its run is cancelled while the remote is at work
LIMIT_S = 150
KINDS = ("http", *c_tools.FORMS)
QUERY = {"query_url": "{remote}/effects/{{operation_id}}", "state_succeeded": "found", "absent_is_final_after_ms": 300}
CAPABILITIES = {
    "none": ("/plain", {}),
    "idempotency_key": ("/idem", {"capability": "idempotency_key", "retention_ms": 3600000}),
    "deterministic_id": ("/named", {
        "capability": "deterministic_id", "key_field": "/metadata/name", "idempotency_header": "",
        "query_url": "{remote}/named/{{operation_id}}", "tag": "/tag", "owner": "/owner", "owner_is": "holdfast",
        "spec": "/spec", "state_succeeded": "found", "absent_is_final_after_ms": 300}),
    "query": ("/plain", {"capability": "query"} | QUERY),
    "key_and_query": ("/idem", {"capability": "idempotency_key", "retention_ms": 3600000, "query": "true"} | QUERY),
    "safe_to_repeat": ("/plain", {"capability": "safe_to_repeat"}),
}
# fault: (what the remote does to the first request, what it is called)
FAULTS = {
    "before": (None, "timeout before send"),
    "after": ("hang", "timeout after send"),
    "reset": ("reset_after", "connection reset after the effect"),
    "half": ("half", "truncated response"),
    "5xx": ({"status": 500}, "5xx after the effect"),
    "kill": (None, "process killed before recording"),
    "late": (None, "response after the claim expired"),
    "lost": ("close_before", "closed without acting"),
    "retention": ("hang", "retention expired while unknown"),
    "undo": ("hang", "run cancelled; reset of its compensation"),
}
DONE, DOUBT = ("succeeded", 1), ("unknown", 1)


def expected(capability, fault, kind="http"):
    """(status, executions); None: cannot happen."""
    if kind == "plugin" and fault == "lost" and capability in ("query", "deterministic_id"):
        return ("unknown", 0)  # a plugin cannot have absent_is_final_after_ms
    if (capability, fault) == ("safe_to_repeat", "undo"):
        return None  # the configuration refuses to compensate it
    if fault == "retention":
        return {"idempotency_key": DOUBT, "key_and_query": DONE}.get(capability)
    if capability == "safe_to_repeat" and fault not in ("before", "lost"):
        return ("succeeded", 2)
    if capability != "none" or fault in ("before", "late"):
        return DONE
    return ("unknown", 0) if fault == "lost" else DOUBT


CELLS = [(c, f) for c in CAPABILITIES for f in FAULTS if expected(c, f)]


PROMISES = {
    "none": "at most one execution; an operator resolves an unknown outcome",
    "idempotency_key": "one effect, while the remote remembers the key",
    "deterministic_id": "one resource with that name",
    "query": "one effect, if status queries are accurate",
    "key_and_query": "one effect; after the retention, as for `query`",
    "safe_to_repeat": "at most `max_attempts` executions",
}


def table():
    """The promise of each cell: the final state, and how many effects the remote has counted."""
    lines = ["| fault | " + " | ".join("the key, with `query`" if c == "key_and_query" else f"`{c}`" for c in CAPABILITIES) + " |",
             "|---" * (len(CAPABILITIES) + 1) + "|",
             "| *Guarantee* | " + " | ".join(PROMISES[c] for c in CAPABILITIES) + " |"]
    for fault, (_, words) in FAULTS.items():
        cells = [expected(c, fault) for c in CAPABILITIES]
        lines.append(f"| {words} | " + " | ".join(f"`{cell[0]}`, {cell[1]}" if cell else "" for cell in cells) + " |")
    return "\n".join(lines) + "\n"


def tool_name(cell):
    return f"{cell[0]}-{cell[1]}"


def undo_name(cell):
    return f"{cell[0]}-undone"


def path_of(cell):
    return f"{CAPABILITIES[cell[0]][0]}/{tool_name(cell)}"


class BlackHole:
    """A port whose queue is full: a connection is neither made nor refused."""

    def __init__(self):
        self.port = free_port()
        self.listener = socket.socket()
        self.listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.listener.bind(("127.0.0.1", self.port))
        self.listener.listen(0)
        self.waiting = []
        for _ in range(4):
            one = socket.socket()
            one.setblocking(False)
            one.connect_ex(("127.0.0.1", self.port))
            self.waiting.append(one)

    def close(self):
        for one in [*self.waiting, self.listener]:
            one.close()


def start_pod(house, name, text, tools, stops=(), dispatches=True):
    """`tools` has the options of each tool."""
    sections, environment = (http_sections(tools), {}) if house.tool_kind == "http" else c_sections(house, tools)
    path = os.path.join(house.folder, name)
    pod = Pod(name, f"{path}.log", f"{path}.stops")
    for point in stops:
        pod.hold(point)
    config = house.config_file(f"{path}.conf", text + sections, {"pod.name": name, "dispatch.enabled": str(dispatches).lower()})
    return pod.launch([house.binary, "run", "--config", config], environment)


def with_quick_retries(house, binary, tool_kind):
    house.binary, house.tool_kind = binary, tool_kind
    house.overrides = {"admin.listen": "", "dispatch.claim_ttl_ms": CLAIM_TTL_MS, "dispatch.interval_ms": 100,
                       "dispatch.retry_ms": 50, "dispatch.retry_max_ms": 300, "sweep.interval_ms": 200}


def submit(house, cells):
    for cell in cells:
        name = tool_name(cell)
        house.submit(name, "plan", steps=[{"id": "act", "tool": name, "request": {"cell": name}}])


def operations_of(house):
    rows = house.db.sql(
        "SELECT r.task_id, o.operation_id, o.status, o.attempts, o.attempts_not_sent FROM holdfast.tool_operations o "
        "JOIN holdfast.agent_runs r USING (run_id) WHERE o.compensates IS NULL")
    return {row.task_id: row for row in rows}


def undoings(house):
    """What compensates the operation of each task; of one that is compensated twice the newer, and that is an error."""
    rows = house.db.sql(
        "SELECT r.task_id, o.operation_id, o.status, o.attempts, o.attempts_not_sent FROM holdfast.tool_operations o "
        "JOIN holdfast.agent_runs r USING (run_id) WHERE o.compensates IS NOT NULL")
    if len({row.task_id for row in rows}) != len(rows):
        raise StackError(f"compensated twice: {rows}")
    return {row.task_id: row for row in rows}


def cancel(house, cells):
    for cell in cells:
        house.produce("tasks", tool_name(cell), {"type": "cancel", "task_id": tool_name(cell)})
    names = [tool_name(cell) for cell in cells]
    ended = "SELECT count(*) FROM holdfast.agent_runs WHERE status = 'cancelled' AND task_id = ANY (%s)"
    wait_until(lambda: house.db.one(ended, names) == len(names), 60, "the runs are cancelled")


def looked_at(house, cells):
    """The operation that each cell is about."""
    plain, undone = operations_of(house), undoings(house)
    return {tool_name(c): (undone if c[1] == "undo" else plain).get(tool_name(c)) for c in cells}


def tools_of(cell, url):
    """The options of its tools of kind http, by name."""
    members = CAPABILITIES[cell[0]][1]
    members = {"url": url + path_of(cell), "allow_private": "true", "timeout_ms": UNDO_TIMEOUT_MS if cell[1] == "undo" else TIMEOUT_MS,
               "connect_timeout_ms": 500 if cell[1] == "before" else TIMEOUT_MS} | members
    if cell[1] == "retention":
        members["retention_ms"] = CLAIM_TTL_MS + 500
    if cell[1] == "undo":
        members |= {"on_cancel": "compensate", "compensate_tool": undo_name(cell)}
    tools = {tool_name(cell): members}
    if cell[1] == "undo":
        path, members = CAPABILITIES[cell[0]]
        tools[undo_name(cell)] = {"url": f"{url}{path}/{undo_name(cell)}", "allow_private": "true", "timeout_ms": TIMEOUT_MS,
                                  "connect_timeout_ms": TIMEOUT_MS} | members
    return {tool: {name: str(value).format(remote=url) for name, value in members.items()} for tool, members in tools.items()}


def http_sections(tools):
    return "".join(f"[tool.{tool}]\n" + "".join(f"{name} = {value}\n" for name, value in members.items())
                   for tool, members in tools.items())


def c_sections(house, tools):
    """The same tools as C functions: their sections, and the environment that gives them their URLs."""
    if not tools:
        return "", {}
    of_http = {"url", "query_url", "allow_private", "connect_timeout_ms", "idempotency_header"}
    left_out = of_http | ({"absent_is_final_after_ms"} if house.tool_kind == "plugin" else set())
    options = {tool: {"kind": "worker"} | {name: value for name, value in members.items() if name not in left_out}
               for tool, members in tools.items()}
    urls = {tool: tuple(members[name].removesuffix("{operation_id}") for name in ("url", "query_url") if name in members)
            for tool, members in tools.items()}
    build = os.path.dirname(os.path.dirname(house.binary))
    return c_tools.worker_section(build, house.tool_kind) + http_sections(options), c_tools.environment(house.tool_kind, urls)


def of(cells, *faults):
    return [cell for cell in cells if cell[1] in faults]


def play(house, cells, closing):
    """Lets every fault happen, and waits until nothing moves any more; returns (operations, executions)."""
    remote = Remote()
    closing.callback(remote.close)
    hole = BlackHole()
    hole_url = f"http://127.0.0.1:{hole.port}"
    kills, lates, befores = of(cells, "kill"), of(cells, "late"), of(cells, "before")
    undos = of(cells, "undo")
    others = [cell for cell in cells if cell not in kills + lates + undos]
    for cell in undos:
        remote.ask("/_script", {"path": f"{CAPABILITIES[cell[0]][0]}/{undo_name(cell)}", "faults": ["reset_after"]})
    for cell in others + undos:
        if FAULTS[cell[1]][0]:
            remote.ask("/_script", {"path": path_of(cell), "faults": [FAULTS[cell[1]][0]]})

    def tools(chosen):
        return {name: members for cell in chosen
                for name, members in tools_of(cell, hole_url if cell[1] == "before" else remote.url).items()}
    point = "dispatch.after_response_before_record"
    # One pod plans and sends nothing; the others send, each what its fault is made for.
    sender = "[pool]\nenabled = false\n[ingest]\nenabled = false\n"
    pods = [start_pod(house, "pod-plain", sender, tools(others)),
            start_pod(house, "pod-undo", sender, tools(undos)),
            start_pod(house, "pod-kill", sender, tools(kills), [point]),
            start_pod(house, "pod-late", sender, tools(lates), [point]),
            start_pod(house, "pod-plan", "[relay]\nlanes = 2\n", tools(cells), dispatches=False)]
    for pod in pods:
        closing.callback(pod.kill)
    wait_until(lambda: all("pod.running" in open(pod.log, encoding="utf-8", errors="replace").read() for pod in pods), 60,
               "the pods run")
    submit(house, cells)
    wait_until(lambda: len(operations_of(house)) == len(cells), 60, "every operation is registered")

    def executed(chosen):
        ids, counts = operations_of(house), remote.ledger()["by_key"]
        return all(counts.get(ids[tool_name(c)].operation_id) for c in chosen)
    wait_until(lambda: executed(undos), 60, "the effects that are compensated")
    cancel(house, undos)
    for cell in undos:
        remote.ask("/_release", {"path": path_of(cell)})
    wait_until(lambda: all(operations_of(house)[tool_name(c)].attempts_not_sent > 0 for c in befores), 60,
               "connections were tried and not made")
    hole.close()
    second = Remote(hole.port)
    closing.callback(second.close)
    wait_until(lambda: executed(kills) and (pods[2].reached(point) or not kills), LIMIT_S, "the effects of the pod to be killed")
    pods[2].kill()
    pods.append(start_pod(house, "pod-after", sender, tools(kills)))
    closing.callback(pods[-1].kill)
    wait_until(lambda: executed(lates) and (pods[3].reached(point) or not lates), LIMIT_S, "the effects of the pod that is late")
    expired = "SELECT count(DISTINCT operation_id) FROM holdfast.operation_evidence WHERE kind = 'expired' AND operation_id = ANY (%s)"
    late_ids = [operations_of(house)[tool_name(c)].operation_id for c in lates]
    wait_until(lambda: house.db.one(expired, late_ids) == len(late_ids), 60, "their claims ended")
    if ("safe_to_repeat", "late") in cells:  # otherwise its retry would race the late response
        repeated = operations_of(house)["safe_to_repeat-late"].operation_id
        wait_until(lambda: remote.ledger()["by_key"][repeated] == 2, 60, "the repeated call")
    pods[3].let_go(point)
    remote.ask("/_release", {})

    def settled():
        rows = looked_at(house, cells)
        return all(rows[tool_name(c)] and rows[tool_name(c)].status == expected(*c, house.tool_kind)[0] for c in cells)
    with contextlib.suppress(StackError):  # what is not as promised is judged, not waited for
        wait_until(settled, LIMIT_S, "the promised states")
    # What must stay in doubt must still be so when everything that could move it had its time.
    until = house.db.one("SELECT clock_timestamp() + interval '5 seconds'")
    wait_until(lambda: house.db.one("SELECT clock_timestamp() > %s", until), 20, "five seconds more")
    counts = remote.ledger()["by_key"]
    counts.update(second.ledger()["by_key"])
    effects = operations_of(house)
    for cell in undos:  # what is compensated has happened, once
        if (effects[tool_name(cell)].status, counts.get(effects[tool_name(cell)].operation_id, 0)) != DONE:
            raise StackError(f"{tool_name(cell)} is {effects[tool_name(cell)]}, executed {counts.get(effects[tool_name(cell)].operation_id)}")
    return looked_at(house, cells), counts, pods


def judge(house, cells, operations, counts):
    wrong = duplicates = 0
    print(f"{'capability':17} {'fault':40} {'final':13} {'effects':>7} {'attempts':>8} {'sent':>4}  {'promised'}")
    for cell in cells:
        row = operations[tool_name(cell)]
        if row is None:
            wrong += 1
            print(f"{cell[0]:17} {FAULTS[cell[1]][1]:40} was not registered")
            continue
        got = (row.status, counts.get(row.operation_id, 0))
        good = got == expected(*cell, house.tool_kind)
        wrong += not good
        duplicates += max(0, got[1] - max(1, expected(*cell, house.tool_kind)[1]))  # beyond those that the tool allows
        print(f"{cell[0]:17} {FAULTS[cell[1]][1]:40} {got[0]:13} {got[1]:7} {row.attempts:8} "
              f"{row.attempts - row.attempts_not_sent:4}  {'yes' if good else 'NO: %s, %d' % expected(*cell, house.tool_kind)}")
        if not good:
            print("".join(f"    {attempt} {kind} {detail}\n" for kind, attempt, detail in house.evidence(row.operation_id)))
    return wrong, duplicates


def main():
    nothing = {"cells": 0, "wrong": 0, "duplicate_effects": 0}
    arguments = Options(nothing, __doc__)
    what = arguments.add_mutually_exclusive_group(required=True)
    what.add_argument("--binary")
    what.add_argument("--table", action="store_true")
    arguments.add_argument("--tools", action="append", choices=KINDS)
    arguments.add_argument("--only", default="")
    arguments.add_argument("--keep", action="store_true")
    options = arguments.parse_args()
    if options.table:
        print(table(), end="")
        return 0
    kinds = options.tools or KINDS
    cells = [cell for cell in CELLS if options.only in tool_name(cell)]
    of_mcp = [cell for cell in mcp_cells.http_cells() + mcp_cells.stdio_cells()
              if options.only in f"mcp-{cell.name}" and "http" in kinds]
    folder = tempfile.mkdtemp(prefix="holdfast-effects-")
    try:
        with Postgres() as postgres, Kafka() as kafka:
            wrong = duplicates = 0
            for kind in kinds if cells else ():
                print(f"--- tools: {kind}")
                with contextlib.ExitStack() as closing:
                    house = closing.enter_context(Installation(ROOT, postgres, kafka, os.path.join(folder, kind),
                                                               with_quick_retries, os.path.abspath(options.binary), kind))
                    operations, counts, pods = play(house, cells, closing)
                    its_wrong, its_duplicates = judge(house, cells, operations, counts)
                    if its_wrong:
                        print("".join(f"--- {pod.log}\n{pod.tail()}" for pod in pods))
                wrong, duplicates = wrong + its_wrong, duplicates + its_duplicates
            mcp_folder = os.path.join(folder, "mcp")
            with Installation(ROOT, postgres, kafka, mcp_folder) as site:
                site.binary = os.path.abspath(options.binary)
                faulty = mcp_cells.play(site, of_mcp)
            print(f"MCP: {len(of_mcp) - len(faulty)} of {len(of_mcp)} cells as promised", *faulty, sep="\n")
            wrong += len(faulty)
            duplicates += sum(max(0, executions - 1) for _, executions, _ in faulty)
        print(json.dumps({"cells": len(cells) * len(kinds) + len(of_mcp), "wrong": wrong, "duplicate_effects": duplicates}))
        return 1 if wrong or duplicates else 0
    except Exception as error:  # whatever stands in the way: the last line says so
        for name in sorted(glob.glob("*/*.log", root_dir=folder)):
            with open(os.path.join(folder, name), encoding="utf-8", errors="replace") as log:
                print(f"--- {name}\n" + "".join(log.readlines()[-8:]))
        print(json.dumps({**nothing, "error": f"{type(error).__name__}: {error}"}))
        return 2
    finally:
        if not options.keep:
            shutil.rmtree(folder, ignore_errors=True)


if __name__ == "__main__":
    sys.exit(main())
