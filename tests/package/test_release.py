"""Installs the files of scripts/release as an ordinary user in clean Debian roots, and runs a first task."""

import contextlib
import dataclasses
import os
import re
import shutil
import tarfile
from pathlib import Path

import pytest

from tests.lib.terminals import Terminals, blocks_of
from tests.package import rootfs
from tests.package.installation import ROOT, VERSION, run, tool

pytestmark = pytest.mark.full
on_each_debian = pytest.mark.parametrize("suite", ["bookworm", "trixie"])

UP = """
up() {
    holdfast up "$@" >up.log 2>&1 &
    stack=$!
    trap 'kill $stack && wait $stack || true; cat up.log >&2' EXIT
    until grep -qs Ctrl-C up.log; do kill -0 $stack; sleep 0.2; done
}
"""
# Runs the commands that `holdfast init` has printed.
FOLLOW_INIT = 'eval "$(sed -n "s/^  holdfast up/up/p; s/^  //p" init.log)"'
PAID = '"payment-1"\n'


def as_newcomer(folder, release, image, script, mounts=None):
    """Package managers use the host's registries and certificate authorities."""
    env = {name: os.environ[name] for name in ("PIP_INDEX_URL", "NPM_CONFIG_REGISTRY") if name in os.environ}
    env |= {"PIP_CERT": "/run/ca.crt", "NODE_EXTRA_CA_CERTS": "/run/ca.crt"}
    mounts = {"/downloads": release, "/run/ca.crt": "/etc/ssl/certs/ca-certificates.crt"} | (mounts or {})
    try:
        return run(*image.command(folder / "system", ["bash", "-ec", UP + script], env, mounts))
    finally:
        shutil.rmtree(folder / "system")


def manual(word):
    """The manual's installation command that has this word."""
    section = (
        (ROOT / "docs/operations/deployment.md").read_text().partition("## Release files")[2].partition("\n## ")[0]
    )
    (line,) = (line for line in section.splitlines() if word in line and re.search("holdfast.dev-", line))
    return line.replace(" ./holdfast", " /downloads/holdfast")


def host_node():
    node, npm = (Path(tool(name)).resolve() for name in ("node", "npm"))
    return {"/opt/node/node": node, "/opt/npm": npm.parents[1]}


NODE_LIBRARY = "libatomic1"  # which a minimal Debian lacks
WITH_NODE = "mkdir bin; ln -s /opt/node/node bin; ln -s /opt/npm/bin/npm-cli.js bin/npm; PATH=$HOME/bin:$PATH"


@pytest.fixture
def system():
    rootfs.require()
    return rootfs.system


@on_each_debian
def test_the_wheel_runs_the_python_project(tmp_path, release, system, suite):
    script = f"{manual('pip install')}\nholdfast init | tee init.log\n{FOLLOW_INIT}"
    output = as_newcomer(tmp_path, release, system(suite), script, rootfs.python())
    assert "Install the SDK" not in output and output.endswith(PAID)


@on_each_debian
def test_the_npm_package_runs_the_typescript_project(tmp_path, release, system, suite):
    script = f"{WITH_NODE}; mkdir app; cd app\n{manual('npm install')}\nholdfast init typescript | tee init.log\n{FOLLOW_INIT}"
    output = as_newcomer(tmp_path, release, system(suite, NODE_LIBRARY), script, host_node())
    assert "Install the SDK" not in output and output.endswith(PAID)


@on_each_debian
@pytest.mark.parametrize("user", ["1000:1000", "0:0"])
def test_the_archive_needs_nothing_else(tmp_path, release, system, suite, user):
    (tmp_path / "empty").mkdir()
    no_time_zones = {"/usr/share/zoneinfo": tmp_path / "empty"}  # as in Ubuntu's images
    script = f"""HOME='/tmp/my tools'; mkdir ~; cd\n{manual("tar ")}
        holdfast init
        up --dir .holdfast --set handler.uid.kind=command --set handler.uid.command='id -u'
        holdfast schedule set daily --cron '0 9 * * *' --time-zone Europe/Berlin --handler uid
        holdfast submit --task t1 --handler uid --input '{{}}' --wait"""
    output = as_newcomer(tmp_path, release, dataclasses.replace(system(suite), user=user), script, no_time_zones)
    assert output.splitlines()[-1].strip('"') == user.split(":")[0]


@pytest.mark.parametrize("language", ["python", "typescript"])
def test_the_archive_has_the_sdk(tmp_path, release, system, language):
    script = f"{WITH_NODE}\n{manual('tar ')}\nmkdir app; cd app; holdfast init {language} >init.log\n{FOLLOW_INIT}"
    image = system("trixie", NODE_LIBRARY)
    assert as_newcomer(tmp_path, release, image, script, host_node() | rootfs.python()).endswith(PAID)


@pytest.fixture(scope="module")
def unpacked(release, outside):
    run("tar", "-xf", *release.glob("holdfast-dev-*.tar.gz"), "-C", outside)
    return outside / f"holdfast-dev-{VERSION}"


@pytest.mark.parametrize("language", ["go", "java"])
def test_the_archive_has_the_sdk_for_the_hosts_compiler(unpacked, outside, language):
    (folder := outside / language).mkdir()
    env = {name: value for name, value in os.environ.items() if not name.startswith("HOLDFAST_")}
    env |= {"PATH": f"{unpacked}/bin:{env['PATH']}", "MAVEN_OPTS": f"-Dmaven.repo.local={outside}/maven"}
    script = f"{UP}holdfast init {language} >init.log\n{FOLLOW_INIT}"
    assert run("bash", "-ec", script, cwd=folder, env=env).endswith(PAID)
    assert f"SDK={unpacked}/" in (folder / "init.log").read_text()


@pytest.mark.timeout(600)
def test_the_c_guide_works_from_the_archive(unpacked, outside):
    (folder := outside / "c").mkdir()
    with contextlib.ExitStack() as cleanup:
        terminals = Terminals(unpacked / "bin", folder, cleanup)
        for block in blocks_of("docs/guides/c.md", "# "):
            terminals.follow(*block)


def test_the_server_packages_and_the_sdk_packages_install_together(tmp_path, release, system):
    script = f"""{WITH_NODE}; python3 -m venv env; npm init -y >&2
        env/bin/pip install /downloads/holdfast_server-*.whl /downloads/holdfast_sdk-*.whl >&2
        npm install /downloads/holdfast-server-*.tgz /downloads/holdfast-sdk-*.tgz >&2
        tar -xf /downloads/holdfast-server-*.tar.gz
        env/bin/python -c 'from holdfast import App'; node -e 'require("holdfast-sdk")'
        for folder in env/bin node_modules/.bin holdfast-server-*/bin; do $folder/holdfast --version; done"""
    image = system("bookworm", NODE_LIBRARY)
    output = as_newcomer(tmp_path, release, image, script, host_node() | rootfs.python())
    assert output.count(f"holdfast {VERSION}") == 3


@on_each_debian
def test_the_debian_package_installs_keeps_its_configuration_and_purges(tmp_path, release, system, suite):
    script = f"""exec 3>&1 >&2; PATH={rootfs.PATH}
        apt-get update; apt-get install -y --no-install-recommends /downloads/holdfast_*.deb
        stat -c '%U:%G %a' /etc/holdfast >&3
        ldd /usr/bin/holdfast | grep -o lib/holdfast/librdkafka >&3
        printf '[pod]\\nname = edited\\n' > /etc/holdfast/holdfast.conf
        dpkg -i /downloads/holdfast_*.deb
        runuser -u holdfast -- holdfast config print -c /etc/holdfast/holdfast.conf | grep -o edited >&3
        dpkg --purge holdfast
        test ! -e /etc/holdfast -a ! -e /usr/lib/holdfast"""
    output = as_newcomer(tmp_path, release, dataclasses.replace(system(suite), user="0:0"), script)
    assert output.splitlines() == ["root:holdfast 750", "lib/holdfast/librdkafka", "edited"]


def test_checksums_cover_every_file(release):
    checked = run("sha256sum", "--check", "SHA256SUMS", cwd=release)
    assert sorted(checked.replace(": OK", "").split()) == sorted(path.name for path in release.glob("holdfast*"))
    with tarfile.open(release / f"holdfast-sdk-go-{VERSION}.tar.gz") as go:
        assert {"go.mod", "LICENSE", "app.go"} <= {Path(name).name for name in go.getnames()}


def test_licences_are_included_and_the_build_folder_is_not(unpacked):
    licences = {folder.name: list(folder.iterdir()) for folder in (unpacked / "share/holdfast/licenses").iterdir()}
    assert {"libcsv", "libgcc", "libmicrohttpd", "librdkafka", "openssl", "postgresql", "readline"} <= set(licences)
    assert all(len(files) > 1 for files in licences.values())
    assert [path for path in unpacked.rglob("*") if path.is_file() and bytes(ROOT / "build") in path.read_bytes()] == []


def test_librdkafka_is_current_and_complete(unpacked):
    program = f"""if True:
        from ctypes import *
        lib, features = CDLL("{unpacked}/lib/holdfast/librdkafka.so.1"), create_string_buffer(1000)
        lib.rd_kafka_conf_new.restype = c_void_p
        lib.rd_kafka_conf_get(c_void_p(lib.rd_kafka_conf_new()), b"builtin.features", features, byref(c_size_t(1000)))
        print(lib.rd_kafka_version(), features.value.decode())"""
    version, features = run("python3", "-c", program).split()
    assert int(version) >= 0x020E0000  # 2.14
    assert set(features.split(",")) >= {"gzip", "snappy", "lz4", "zstd", "ssl", "sasl_scram", "sasl_gssapi", "oidc"}


def test_the_workflows_are_valid():
    workflows = sorted((ROOT / ".github/workflows").glob("*.yml"))
    assert workflows and run(tool("actionlint"), *workflows, cwd=ROOT) == ""
