"""Every SDK has the options of the table in config/."""

import re
import runpy
import shutil
import subprocess

import pytest

from tests.sdk.cluster import ROOT, run

GENERATOR = runpy.run_path(str(ROOT / "scripts/sdk-tables"))
JAVA = "java/src/main/java/holdfast"
# For each language: how it declares an option, and the file with the declarations for a Task or Tool.
DECLARATIONS = {
    "py": (r"\n    {name}: ", "python/src/holdfast/options.py", r"class {kind}Options\(.*?(\n\n\n|\Z)"),
    "ts": (r"\n  {spelled}\?: ", "typescript/src/app.ts", r"interface {kind}Options<.*?\n}}"),
    "go": (r'option:"{name}"', "go/*.go", r"type {kind}Opts struct.*?\n}}"),
    "java": (r'(with|option)\(\s*"{name}"', f"{JAVA}/T*.java", r"class {kind}<.*?\n}}"),
}
OTHER_FORMS = {("py", "tool"): ["capability"], ("go", "tool"): ["approval"]}  # a parameter; RequireApproval


def test_the_generated_code_is_current():
    run(ROOT / "scripts/sdk-tables", "--check", cwd=ROOT)


@pytest.mark.parametrize("language", DECLARATIONS)
@pytest.mark.parametrize(("section", "kind"), [("handler", "Task"), ("tool", "Tool")])
def test_an_sdk_declares_every_option(language, section, kind):
    form, files, block = DECLARATIONS[language]
    source = "".join(path.read_text() for path in ROOT.glob(f"sdk/{files}"))
    declared = re.search(block.format(kind=kind), source, re.S)[0]
    names = [o.name for o in GENERATOR["OPTIONS"] if o.section == section and "UNTYPED" not in o.flags]
    forms = {name: form.format(name=name, spelled=GENERATOR["spell"](name, language)) for name in names}
    assert "max_attempts" in names
    assert [name for name in names if not re.search(forms[name], declared)] == OTHER_FORMS.get((language, section), [])


def test_a_new_row_is_reported_and_reaches_every_sdk(tmp_path):
    for folder in ("config", "sdk/c", "sdk/go", "sdk/java/src", "sdk/python/src", "sdk/typescript/src", "scripts"):
        shutil.copytree(ROOT / folder, tmp_path / folder)
    (tmp_path / "tests").symlink_to(ROOT / "tests")
    with (tmp_path / "config/named.tbl.h").open("a") as table:
        table.write('NAMED(handler, nap_ms, INT, "0", 0, 9, "ms", SDK, "A pause")\n')
    script = tmp_path / "scripts/sdk-tables"
    assert subprocess.run([script, "--check"], check=False).returncode == 1
    written = subprocess.check_output([script], text=True).split()[1::2]
    assert [name.split("/")[1] for name in written] == ["c", "go", "java", "python", "typescript"]
    assert all(re.search("nap_ms|napMs", (tmp_path / name).read_text()) for name in written)
