"""1,000 pinned sagas go through a ramp to 5%, a bad build, going back, a kill, a move and a promotion."""

import json
import os
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest

from tests.lib.deployment import execute
from tests.lib.stack import wait_until
from tests.sdk.cluster import APPS, PATIENCE, ROOT, python_worker, run, with_worker

pytestmark = [pytest.mark.full, pytest.mark.timeout(1200)]
UNDOS = {"release", "refund"}


def worker_settings(form: str, version: str, folder: Path) -> dict[str, str]:
    settings = {"worker.app.build": version}
    if form == "python":
        command = python_worker(ROOT / "sdk/python/src", APPS / "rollout.py")
        return settings | {"worker.app.command": f"D={folder} VERSION={version} {command}"}
    yyjson, made = Path(os.environ.get("HOLDFAST_DEPS", ROOT / ".deps"), "yyjson"), folder / f"rollout-{version}"
    compiler = [
        "cc",
        "-std=gnu23",
        "-fPIC",
        "-pthread",
        "-Dyyjson_inline=inline",
        f"-I{yyjson}",
        f"-I{ROOT}/sdk/c/include",
    ]
    if not (folder / "yyjson.o").exists():
        run(*compiler, "-c", yyjson / "yyjson.c", "-o", folder / "yyjson.o")
    compiler += [f'-DVERSION="{version}"', f'-DNOTES="{folder}/notes"', *(["-shared"] if form == "plugin" else [])]
    run(*compiler, APPS / "rollout.c", folder / "yyjson.o", "-o", made)
    if form == "plugin":
        return settings | {"worker.app.command": "", "worker.app.library": str(made)}
    return settings | {"worker.app.command": str(made)}


class Trial:
    def __init__(self, site: Any, form: str) -> None:
        self.site = site
        self.builds = {version: worker_settings(form, version, Path(site.folder)) for version in ("v1", "v2", "v3")}

    def start(self, version: str) -> Any:
        pod = self.site.start(self.builds[version])
        self.site.until(f"count(*) > 0 FROM holdfast.pod_handlers WHERE pod = '{pod.name}'")
        return pod

    def cli(self, *words: str, version: str = "v1", code: int | None = 0) -> str:
        settings = self.builds[version] | {"postgres.dsn": self.site.boss_dsn}
        return execute(self.site.command(*words, settings=settings), code).stdout

    def listed(self, field: str) -> dict[str, Any]:
        return {build["build"]: build[field] for build in json.loads(self.cli("build", "list", "--json"))["items"]}

    def await_runs(self, tasks: Iterable[str], condition: str) -> None:
        query = f"SELECT count(*) FROM holdfast.agent_runs r WHERE task_id = ANY (%s) AND {condition}"
        wanted = list(tasks)
        wait_until(lambda: self.site.db.one(query, wanted) == len(wanted), 5 * PATIENCE, condition)

    def begin(self, numbers: range) -> dict[str, str]:
        """Starts sagas, waits until they are at their signal, and returns the build that began each."""
        tasks = [f"saga-{n}" for n in numbers]
        for task in tasks:
            self.site.client.submit("saga", {"task": task}, task_id=task)
        self.await_runs(
            tasks,
            "wait_signal = 'go' AND NOT EXISTS (SELECT FROM holdfast.worker_leases l "
            "WHERE l.run_id = r.run_id AND l.owner IS NOT NULL)",
        )
        notes = self.notes()
        return {task: notes[task][0][1] for task in tasks}

    def signal(self, tasks: Iterable[str]) -> None:
        for task in tasks:
            self.site.client.signal(task, "go")

    def notes(self) -> dict[str, list[list[str]]]:
        """Each task's steps and effects in order, as [what, version, key]."""
        by_task = defaultdict(list)
        for line in Path(self.site.folder, "notes").read_text().splitlines():
            task, *note = line.split()
            by_task[task].append(note)
        return by_task

    def effects(self, task: str) -> set[str]:
        return {what for what, _, _ in self.notes()[task]} - {"step"}


@pytest.mark.parametrize("form", ["python", "plugin", "program"])
def test_sagas_survive_a_bad_rollout(new_site: Any, tmp_path: Path, form: str) -> None:
    with new_site(tmp_path, with_worker, "") as site:
        site.settings |= {"dispatch.claim_ttl_ms": 15000, "lease.ttl_ms": 30000, "lease.heartbeat_timeout_ms": 14000}
        trial = Trial(site, form)
        stable = trial.start("v1")
        trial.cli("build", "ramp", "app", "v2", "--percent", "5")
        bad = trial.start("v2")
        began = trial.begin(range(800))
        canaries = [task for task, version in began.items() if version == "v2"]
        assert 3 <= 100 * len(canaries) / len(began) <= 7
        assert trial.listed("share")["v2"] == pytest.approx(100 * len(canaries) / len(began), abs=0.1)

        # The new build cannot ship, which the comparison shows.
        failing, [cancelled, *stranded] = canaries[:10], canaries[10:]
        early = [task for task, version in began.items() if version == "v1"][:300]
        trial.signal(failing + early[:100])
        trial.await_runs(failing, "status = 'failed'")
        trial.await_runs(early[:100], "status = 'succeeded'")
        assert (trial.listed("failed"), trial.listed("succeeded")) == ({"v1": 0, "v2": 10}, {"v1": 100, "v2": 0})

        trial.cli("build", "ramp", "app", "v2", "--percent", "0")
        after_going_back = trial.begin(range(800, 900))
        assert set(after_going_back.values()) == {"v1"}
        assert trial.listed("needed_by")["v2"] == 1 + len(stranded)

        # Both builds are killed, the stable one in the middle of its sagas. Only that one returns.
        trial.signal(early[100:])
        wait_until(lambda: "charge" in trial.effects(early[100]), PATIENCE, "a charge")
        stable.kill()
        bad.kill()
        trial.start("v1")
        trial.signal(stranded)
        site.client.cancel(cancelled)
        trial.await_runs(early, "status = 'succeeded'")
        wait_until(lambda: "release" in trial.effects(cancelled), PATIENCE, "an undo without its build")
        wait_until(lambda: "v2 of service app has no worker" in trial.cli("status", code=None), PATIENCE, "the finding")
        assert all(trial.effects(task) == {"reserve"} for task in stranded)

        trial.cli("build", "ramp", "app", "v3", "--percent", "0")
        trial.start("v3")
        assert "Moved: 0." in trial.cli("build", "move", "app", "v3", "--pinned", "v1", version="v3", code=1)
        assert f"Moved: {len(stranded)}." in trial.cli("build", "move", "app", "v3", "--pinned", "v2", version="v3")
        trial.cli("build", "promote", "app", "v3")
        after_promotion = trial.begin(range(900, 1000))
        assert set(after_promotion.values()) == {"v3"}
        began |= after_going_back | after_promotion
        trial.signal(began.keys() - {*canaries, *early})
        trial.await_runs(began.keys() - {*failing, cancelled}, "status = 'succeeded'")
        wait_until(lambda: all(UNDOS <= trial.effects(task) for task in failing), PATIENCE, "the rollbacks")
        assert trial.listed("can_stop") == {"v1": "yes", "v2": "stopped", "v3": "serving"}

        notes = trial.notes()
        assert len(notes) == 1000
        for task, first in began.items():
            allowed = {first, "v3"} if task in stranded else {first}
            assert {version for what, version, _ in notes[task] if what not in UNDOS} == allowed, task
            # An attempt that the kill interrupted is repeated with the same key.
            effects = sorted(what for what, _ in {(what, key) for what, _, key in notes[task]} if what != "step")
            if task == cancelled:
                assert effects == ["release", "reserve"]
            else:
                assert effects == (
                    ["charge", "refund", "release", "reserve"] if task in failing else ["charge", "reserve", "ship"]
                )
