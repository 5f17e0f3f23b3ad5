"""MkDocs hooks that turn the repository's plain Markdown into the site: navigation, tabs, cited files and llms.txt."""

import os
import re
import subprocess
import textwrap
from pathlib import Path
from typing import NamedTuple

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
WITH_API = bool(os.environ.get("HOLDFAST_SITE_API"))
LANGUAGES = {"python": "Python", "ts": "TypeScript", "go": "Go", "java": "Java"}
LABEL = rf"(?:In )?(?:{'|'.join(LANGUAGES.values())})"
# A code block, with the preceding paragraph if that starts with a language.
EXAMPLE = re.compile(
    rf"(?:(?<=\n\n)(?P<label>{LABEL}[:,].*(?:\n.+)*)\n\n)?"
    rf"(?P<code>^```(?P<language>{'|'.join(LANGUAGES)})\n(?:(?!```).*\n)*```\n)\n?",
    re.M,
)
EXAMPLES = re.compile(f"(?:{EXAMPLE.pattern}){{2,}}", re.M)
# Code is matched in order to skip it: Go's f[T](x) is not a link.
LINK = re.compile(r"```.*?```|`[^`\n]*`|\]\((?P<path>[^):#\s]+)(?P<anchor>#[^)]*)?\)", re.S)


class Entry(NamedTuple):
    """A page in the table of contents."""

    title: str
    address: str
    description: str


def tabs(examples: re.Match[str]) -> str:
    """Makes one tab for each language in a series of examples."""
    bodies: dict[str, str] = {}
    for example in EXAMPLE.finditer(examples.string, *examples.span()):
        title = LANGUAGES[example["language"]]
        label = re.sub(rf"^{LABEL}:$", "", example["label"] or "")
        bodies[title] = f"{bodies.get(title, '')}{label}\n\n{example['code']}\n"
    if len(bodies) == 1:
        return examples[0]
    return "".join(f'=== "{title}"\n\n{textwrap.indent(body.lstrip(), "    ")}' for title, body in bodies.items())


def address(path: Path) -> str:
    """The place of a file or folder of the repository in the site."""
    if path.is_relative_to(DOCS):
        return str(path.relative_to(DOCS))
    return f"repository/{path.relative_to(ROOT)}".removesuffix(".md") + ".md"


def markdown(path: Path) -> str:
    """The page for a path. The site has no repository to link to, so it shows the source files that it cites."""
    if path == DOCS / "reference/sdk-api.md" and WITH_API:
        links = (
            f'- <a href="../api/{name.lower()}/index.html">{name}</a>' for name in LANGUAGES.values() if name != "Go"
        )
        return "\n".join([path.read_text(), *links])
    if path.suffix == ".md":
        return EXAMPLES.sub(tabs, path.read_text())
    title = f"# {path.relative_to(ROOT)}\n\n"
    if path.is_file():
        return f"{title}````{path.suffix[1:]}\n{path.read_text(errors='replace')}\n````\n"
    names = subprocess.check_output(["git", "ls-files", ":!.*"], cwd=path, text=True).splitlines()
    linked = path.is_relative_to(ROOT / "examples") or path.is_relative_to(ROOT / "schemas")
    return title + "".join(f"- [`{name}`]({path.name}/{name})\n" if linked else f"- `{name}`\n" for name in names)


def relink(path: Path, text: str, pages: list[Path]) -> str:
    """Points the links of a page into the site, and appends to `pages` the targets that it lacks."""

    def replace(link: re.Match[str]) -> str:
        if not link["path"] or not (target := (path.parent / link["path"]).resolve()).exists():
            return link[0]  # MkDocs reports a missing target
        if not target.is_relative_to(DOCS) and target not in pages:
            pages.append(target)
        return f"]({os.path.relpath(address(target), Path(address(path)).parent)}{link['anchor'] or ''})"

    return LINK.sub(replace, text)


def contents() -> dict[str, list[Entry]]:
    """The pages that each table of the contents page lists."""
    tables = re.findall(r"(?m)^\| (.+) \| \|\n\|-.*\n((?:\|.*\n)+)", (DOCS / "README.md").read_text())
    return {
        section: [
            Entry(title, address((DOCS / name).resolve()), description)
            for links, description in re.findall(r"(?m)^\| (.+?) \| (.+) \|$", rows)
            for title, name in re.findall(r"\[([^]]+)]\(([^)#]+)\)", links)
        ]
        for section, rows in tables
    }


def on_config(config: MkDocsConfig) -> None:
    """Each table of the contents page becomes a section of the navigation."""
    config.nav = [{"Contents": "README.md"}]
    for section, entries in contents().items():
        config.nav.append({section: [{entry.title: entry.address} for entry in entries]})


def on_files(files: Files, config: MkDocsConfig) -> None:
    pages = []
    for file in files.documentation_pages():
        pages.append(DOCS / file.src_uri)
        files.remove(file)
    for path in pages:  # grows as links are followed
        text = relink(path, markdown(path), pages)
        files.append(File.generated(config, address(path), content=text, inclusion=InclusionLevel.NOT_IN_NAV))


def on_post_page(output: str, page: Page, config: MkDocsConfig) -> str:
    """Writes the page's Markdown beside its HTML, for llms.txt to link to."""
    path = Path(config.site_dir, page.file.src_uri)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(page.file.content_string, encoding="utf-8")
    return output


def on_post_build(config: MkDocsConfig) -> None:
    """Writes llms.txt, the table of contents for language models. Its links are relative: the site has no fixed URL."""
    lines = [f"# {config.site_name}", "", f"> {config.site_description}"]
    for section, entries in contents().items():
        lines += ["", f"## {section}", ""]
        lines += [f"- [{entry.title}]({entry.address}): {entry.description}" for entry in entries]
    Path(config.site_dir, "llms.txt").write_text("\n".join(lines) + "\n", encoding="utf-8")
