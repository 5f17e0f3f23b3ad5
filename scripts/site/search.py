"""Builds the search index of the site in the folder that the argument names."""

import re
import subprocess
import sys
from pathlib import Path

SITE = Path(sys.argv[1])
MANUAL = ["guides/*", "operations/*", "reference/*", "internals/*", "repository/index", "repository/SECURITY"]
MANUAL += ["repository/sdk/worker-protocol"]
# The pages of each generator, and the start of the element that holds their content.
APIS = {
    "Python": ("api/python/**/*", '<main class="pdoc"'),
    "TypeScript": ("api/typescript/*/*.*", '<div class="col-content"'),
    "Go": ("reference/api/go", "<article"),
    "Java": ("api/java/holdfast/**/[A-Z]*", "<main"),
}


def mark(page: Path, element: str, attributes: str) -> None:
    """Makes Pagefind index the first such element of the page."""
    page.write_text(page.read_text().replace(element, f"{element} data-pagefind-body {attributes}", 1))


# Pagefind ranks a match in metadata higher, so a section can beat a short page that only mentions its subject.
for pages in MANUAL:
    for page in SITE.glob(f"{pages}.html"):
        headings = " ".join(re.findall(r'<h[23] id="([\w-]+)"', page.read_text())).replace("-", " ")
        mark(page, "<article", f'data-pagefind-meta="headings:{headings}"')
# With their own titles and full weight, classes such as Task and Retry would outrank the pages that explain them.
for language, (pages, element) in APIS.items():
    for page in SITE.glob(f"{pages}.html"):
        mark(page, element, f'data-pagefind-weight="0.2" data-pagefind-meta="title:{language} SDK"')
command = [sys.executable, "-m", "pagefind", "--quiet", "--site", str(SITE), "--exclude-selectors", ".headerlink"]
subprocess.run(command, check=True)
