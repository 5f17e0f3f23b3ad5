"""Builds the search index of the site in the folder that the argument names."""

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
    "Go": ("api/go/index", "<article"),
    "Java": ("api/java/holdfast/**/[A-Z]*", "<main"),
}


def mark(pages: str, element: str, attributes: str = "") -> None:
    """Makes Pagefind index the first such element of each page."""
    for page in SITE.glob(f"{pages}.html"):
        page.write_text(page.read_text().replace(element, f"{element} data-pagefind-body {attributes}", 1))


for pages in MANUAL:
    mark(pages, "<article")
# With their own titles and full weight, classes such as Task and Retry would outrank the pages that explain them.
for language, (pages, element) in APIS.items():
    mark(pages, element, f'data-pagefind-weight="0.2" data-pagefind-meta="title:{language} SDK"')
command = [sys.executable, "-m", "pagefind", "--quiet", "--site", str(SITE), "--exclude-selectors", ".headerlink"]
subprocess.run(command, check=True)
