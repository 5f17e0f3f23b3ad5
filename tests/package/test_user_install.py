"""scripts/install puts the release build and the SDKs under a prefix, updates them and removes them."""

import os
import re
from pathlib import Path

import pytest

from tests.package.installation import ROOT, VERSION, run, tool

INSTALL = ROOT / "scripts/install"
BUILD = ("--build", ROOT / "build/release")


def path_without(folder, *programs):
    """A PATH that has every program of the present one, except these."""
    folder.mkdir()
    for directory in os.environ["PATH"].split(":"):
        for program in Path(directory).glob("*"):
            if program.name not in programs and not (folder / program.name).is_symlink():
                (folder / program.name).symlink_to(program)
    return str(folder)


def files_in(folder):
    return {path for path in folder.rglob("*") if not path.is_dir()}


def test_install_follow_the_next_step_and_uninstall(tmp_path):
    prefix = tmp_path / "my tools"
    (prefix / "bin").mkdir(parents=True)
    (prefix / "bin/other").touch()
    env = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    env["PATH"] = path_without(tmp_path / "bin", "holdfast", "node", "npm", "go", "java", "mvn")

    printed = run(INSTALL, "--prefix", prefix, *BUILD, env=env)
    assert "no npm here" in printed and "no mvn here" in printed
    steps = "\n".join(re.findall(r"^  (.+)", printed, re.M))
    assert "Install the SDK" not in run("bash", "-ec", f"{steps}\npython3 -m unittest", cwd=tmp_path, env=env)
    for language, command in {"typescript": "npm pack", "go": "go mod tidy", "java": "mvn -q -f"}.items():
        (tmp_path / language).mkdir()
        advice = run(prefix / "bin/holdfast", "init", language, cwd=tmp_path / language, env=env)
        assert f"{prefix}/share/holdfast/sdk/{language}" in advice and command in advice

    assert f"  holdfast_sdk-{VERSION}\n" in run(INSTALL, "--prefix", prefix, "--uninstall", env=env)
    assert files_in(prefix) == {prefix / "bin/other"}


def test_uninstall_names_what_it_removes_and_the_caches_that_it_leaves(tmp_path):
    prefix, home = tmp_path / "my tools", tmp_path / "home"
    data = prefix / "share/holdfast"
    for folder in data / "venv/lib/python3.15/site-packages/requests-2.34.2.dist-info", prefix / "bin", home / ".npm":
        folder.mkdir(parents=True)
    (prefix / "bin/holdfast").touch()
    (data / "installed-files").write_text("bin/holdfast\n")

    printed = run(INSTALL, "--prefix", prefix, "--uninstall", env={"PATH": os.environ["PATH"], "HOME": str(home)})
    before, after = printed.split("Removed holdfast")
    assert f"the Python environment {data}/venv, with these packages:\n  requests-2.34.2\n" in before
    assert f"  {home}/.npm\n" in after and ".m2" not in after
    assert (home / ".npm").is_dir() and not data.exists() and files_in(prefix) == set()


@pytest.mark.parametrize(("check", "notes"), [("no", 0), ("yes", 1)], ids=["install", "deps --check"])
def test_the_oldest_supported_librdkafka_is_mentioned_only_on_request(tmp_path, check, notes):
    (tmp_path / "rdkafka.pc").write_text("Name: rdkafka\nDescription: Debian 12\nVersion: 2.0.2\n")
    functions = "sed -n '/^at_least()/,/^\\[ .only_yyjson/p' scripts/deps | head -n -1"
    script = f"source <({functions}); check={check} tests=no; check_versions 2>&1"
    printed = run("bash", "-euc", script, cwd=ROOT, env=os.environ | {"PKG_CONFIG_PATH": str(tmp_path)})
    assert printed.count("librdkafka") == printed.count("librdkafka 2.0.2 is sufficient") == notes


@pytest.mark.parametrize(("flags", "error"), [(BUILD, "did not install"), (["--uninstall"], "has installed nothing")])
def test_another_installation_is_left_alone(tmp_path, flags, error):
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/holdfast").write_text("mine")
    assert error in run(INSTALL, "--prefix", tmp_path, *flags, code=2)
    assert [path.read_text() for path in files_in(tmp_path)] == ["mine"]


@pytest.mark.full
@pytest.mark.timeout(900)
def test_a_second_run_updates_and_packages_the_sdks(tmp_path):
    tool("npm")
    tool("mvn")
    data = tmp_path / "share/holdfast"
    run(INSTALL, "--prefix", tmp_path, *BUILD, env=os.environ | {"PATH": path_without(tmp_path / "path", "npm", "mvn")})
    stale, own = data / "sdk/go/stale.go", data / "venv/own"
    stale.touch()
    own.touch()
    run(INSTALL, "--prefix", tmp_path, *BUILD)
    assert own.exists() and not stale.exists()
    assert (data / f"sdk/typescript/holdfast-sdk-{VERSION}.tgz").is_file()
    assert (data / f"sdk/java/target/holdfast-sdk-{VERSION}.jar").is_file()
