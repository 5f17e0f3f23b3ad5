"""An MCP call of capability `none` is resent only after a documented refusal."""

import pytest

from tests.effects.mcp_cells import STATUSES, http_cells, play, stdio_cells

pytestmark = pytest.mark.timeout(900)


def test_the_refusals_that_depend_on_a_session(new_site, tmp_path):
    cells = http_cells(["400"], ["missing400", "then400"]) + http_cells(["404"], ["answered"])
    with new_site(tmp_path) as site:
        assert play(site, cells + stdio_cells(["error", "exit"], ["missing200"])) == []


@pytest.mark.full
@pytest.mark.parametrize("status", [*STATUSES, "stdio"])
def test_every_cell(new_site, tmp_path, status):
    with new_site(tmp_path) as site:
        assert play(site, stdio_cells() if status == "stdio" else http_cells([status])) == []
