"""Workers of all four 0.5.0 SDKs connect to this release's pod over TCP, and outlive its restart."""

import contextlib
import json
import signal
from pathlib import Path

import pytest
from release import cached, released_clients
from rollout_030 import LANGUAGES, compile_java, workers

from tests.lib.fixtures import build, kafka, new_site, postgres  # noqa: F401
from tests.lib.pod import Pod
from tests.lib.stack import free_port
from tests.sdk.java.fixtures import jars, javac

APPS, TOKEN, PATIENCE = Path(__file__).with_name("apps_040"), "a-token-for-the-tests", 120


def released_workers(folder):
    tree = released_clients("0.5.0")
    java = cached("0.5.0", "java", lambda _, target: compile_java(tree, target))
    javac(folder / "classes", [java, *jars("java")], APPS)
    return workers(APPS, folder / "apps", tree, tree / "sdk/typescript", (folder / "classes", java))


def order(site, suffix):
    for language in LANGUAGES:
        site.until(f"EXISTS (SELECT FROM holdfast.registry WHERE name = '{language}_order')")
        value = json.dumps({"park": "none", "key": "k"})
        site.db.sql("SELECT holdfast_v1.enqueue(%s, %s, %s)", f"{language}_order", value, f"{language}-{suffix}")
    for language in LANGUAGES:
        site.await_run(f"{language}-{suffix}", "succeeded", PATIENCE)


@pytest.mark.full
@pytest.mark.timeout(900)
def test_released_workers_serve_reconnect_and_drain(request, tmp_path):
    commands, effects = released_workers(tmp_path), tmp_path / "effects"
    with request.getfixturevalue("new_site")(tmp_path) as site, contextlib.ExitStack() as stack:
        (tmp_path / "effects.database").write_text(site.boss_dsn.replace("postgresql:", "postgresql+psycopg:"))
        site.settings, apps = site.base_settings() | {"pod.development": "false", "lease.ttl_ms": 120000}, []
        for language, words in commands.items():
            address = f"tcp://127.0.0.1:{free_port()}"
            site.settings |= {f"worker.{language}.listen": address, f"worker.{language}.token": TOKEN}
            environment = {"HOLDFAST_WORKER_SOCKET": address, "HOLDFAST_WORKER_TOKEN": TOKEN, "EFFECTS": str(effects)}
            if language == "ts":
                words[1].write_text(words[1].read_text().replace("app.serve()", "app.serve({ connect: true })"))
            apps.append(Pod(language, tmp_path / f"{language}.log").launch(words, environment))
            stack.callback(apps[-1].kill)
        first = site.start()
        order(site, "before")
        first.signal(signal.SIGTERM)
        assert first.wait(PATIENCE) == 0
        site.start()
        order(site, "after")
        for app in apps:
            assert app.alive(), app.tail()
            app.signal(signal.SIGTERM)
            assert app.wait(PATIENCE) in (0, 143), app.tail()
    tasks = [f"{language}-{suffix}" for language in LANGUAGES for suffix in ("before", "after")]
    assert sorted(effects.read_text().splitlines()) == sorted(f"{t} {what}" for t in tasks for what in ("pay", "ship"))
