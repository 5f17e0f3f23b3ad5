"""The effects matrix for MCP: with the capability `none`, a server executes a call once, whatever it answers."""

import itertools
import sys
from pathlib import Path

from tests.effects import mcp_server
from tests.effects.mcp_server import Cell, CountingServer
from tests.lib.stack import wait_until

STATUSES = ("200", "202", "400", "401", "403", "404", "409", "429", "500", "503")
BODIES = ("empty", "text", "error", "error_without_id", "tool_error", "version_code", "version_text")
BODIES += ("header_new", "header_same")
SESSIONS = ("none", "named", "newest")
PINGS = ("answered", "missing200", "missing400", "refused", "then400", "then404", "then500")
TOOLS_PER_POD = 60
# A call that waits to be resent is `unknown` too.
SETTLED = """SELECT tool_name, status, attempts FROM holdfast.tool_operations
             WHERE tool_name = ANY (%s)
               AND (status IN ('succeeded', 'failed_final') OR (status = 'unknown' AND not_before IS NULL))"""


def http_cells(statuses=STATUSES, pings=PINGS):
    cells = itertools.starmap(Cell, itertools.product(statuses, BODIES, SESSIONS, pings))
    # Without server/discover, a server does not speak the newest revision.
    return [cell for cell in cells if cell.session != "newest" or cell.ping.startswith(("answered", "then"))]


def stdio_cells(bodies=(*BODIES, "exit"), pings=("answered", "missing200", "refused")):
    return [Cell("stdio", body, "none", ping) for body in bodies for ping in pings]


def section(cell, port, ledger):
    if cell.status == "stdio":
        # Several of these bodies are no response at all, so the call must time out.
        place = f"command = {sys.executable} -S {mcp_server.__file__} {cell.name} {ledger}\ntimeout_ms = 5000"
    else:
        place = f"url = http://127.0.0.1:{port}/{cell.name}\nallow_private = true\ntimeout_ms = 20000"
    return f"[tool.{cell.name}]\nkind = mcp\nmcp_tool = pay\ncapability = none\n{place}\n"


def play_some(site, cells):
    ledger, names = Path(site.folder, "executions"), [cell.name for cell in cells]
    ledger.write_text("")
    with CountingServer(cells) as server:

        def executions():
            counts = server.executions.copy()
            counts.update(ledger.read_text().split())
            return counts

        def ended():
            return len(site.db.sql(SETTLED, names)) == len(cells) or max(executions().values(), default=0) > 1

        sections = "".join(section(cell, server.server_port, ledger) for cell in cells)
        site.start_pod(sections + "[dispatch]\ninterval_ms = 100\nretry_ms = 50\nretry_max_ms = 300\n")
        for name in names:
            site.submit(name, "plan", steps=[{"id": "pay", "tool": name, "request": {"region": "eu"}}])
        wait_until(ended, 240, "every call has an outcome", every=0.3)
        site.end_pods()
        counts = executions()
    rows = {row.tool_name: row for row in site.db.sql(SETTLED, names)}
    for cell in cells:
        row = rows.get(cell.name)
        if counts[cell.name] != 1 or row is None or (row.status == "succeeded") != cell.is_refusal:
            yield cell.name, counts[cell.name], row


def play(site, cells):
    """Returns (name, executions, operation) of each cell that was not executed, or resent, as the manual says."""
    groups = [cells[first : first + TOOLS_PER_POD] for first in range(0, len(cells), TOOLS_PER_POD)]
    return [wrong for group in groups for wrong in play_some(site, group)]
