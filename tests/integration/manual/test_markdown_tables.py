"""Each row of a Markdown table has as many cells as its header. Renderers drop further cells without a warning."""

import re
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
DELIMITER_ROW = re.compile(r"\|?( *:?-+:? *\|)+( *:?-+:? *)?")


def cell_count(row):
    """As on GitHub, a pipe ends a cell unless it is escaped, even inside a code span."""
    return len(re.split(r"(?<!\\)\|", re.sub(r"^\||(?<!\\)\|$", "", row)))


def uneven_rows(text):
    """Yields the line numbers of rows that do not fit their table, or that have no table."""
    lines = [line.strip() for line in text.splitlines()]
    columns, in_code = None, False
    for number, (line, following) in enumerate(zip(lines, [*lines[1:], ""], strict=True), 1):
        if line.startswith("```"):
            in_code = not in_code
        if in_code or not line or line.startswith(("```", "<!--", "#")):
            columns = None
        elif columns is None and DELIMITER_ROW.fullmatch(following):
            columns = cell_count(line)
        elif (columns or line.startswith("|")) and cell_count(line) != columns:
            yield number


def test_uneven_rows_are_detected():
    page = [
        "| a | b |",
        "|---|:-:|",
        r"| `x \| y` | |",
        "| 1 | 2 | | 3 | 4 |",
        "| 1 |",
        "| `x | y` | 2 |",
        "A paragraph without a blank line before it.",
        "",
        "| cut off | from its table |",
        "```",
        "| code |",
        "```",
        "| a | b |",
        "|---|",
    ]
    assert list(uneven_rows("\n".join(page))) == [4, 5, 6, 7, 9, 14]


def test_every_row_has_the_cells_of_its_header():
    names = subprocess.check_output(["git", "ls-files", "-z", "*.md"], cwd=ROOT, text=True).split("\0")
    pages = {name: (ROOT / name).read_text(encoding="utf-8") for name in names if (ROOT / name).is_file()}
    assert "README.md" in pages
    assert [f"{name}:{number}" for name, text in pages.items() for number in uneven_rows(text)] == []
