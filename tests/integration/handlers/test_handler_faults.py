"""Handlers without an SDK that hang, loop, are overwritten or get bad input."""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.lib.stack import ROOT, wait_until

NO_LIMIT = 2**31 - 1
# The value comes from a library beside the plugin. Version 1 fails the task "fixed".
PLUGIN = r"""
#include <holdfast/plugin.h>
#include <stdio.h>
#include <string.h>
int version(void);
static int calls = 100;
static void step(void *state, struct holdfast_step *s) {
    char json[64];
    snprintf(json, sizeof json, "{\"decision\":\"succeed\",\"output\":[%d,%d]}", version(), ++calls);
    if (version() == 1 && strstr(s->get(s, "/task_id"), "fixed"))
        s->fail(s, "not yet");
    else
        s->decide(s, json);
}
#ifdef THREAD
#include <pthread.h>
#include <unistd.h>
static void *idle(void *unused) { for (;;) pause(); }
__attribute__((constructor)) static void start(void) { pthread_t t; pthread_create(&t, NULL, idle, NULL); }
#endif
const struct holdfast_plugin holdfast_plugin = {.abi = HOLDFAST_PLUGIN_ABI, .step = step};
"""
LOCALIZED = r"""
#include <holdfast/plugin.h>
#include <locale.h>
#include <stdio.h>
static const char *start(const char *argument, void **state) {
    return setlocale(LC_NUMERIC, "comma") ? NULL : "no such locale";
}
static void step(void *state, struct holdfast_step *s) {
    char json[99];
    snprintf(json, sizeof json, "{\"decision\":\"succeed\",\"output\":[\"%.1f\",%s]}", 0.5, s->get(s, "/input/price"));
    s->decide(s, json);
}
const struct holdfast_plugin holdfast_plugin = {.abi = HOLDFAST_PLUGIN_ABI, .open = start, .step = step};
"""
COMMA_LOCALE = 'LC_NUMERIC\ndecimal_point "<U002C>"\nthousands_sep ""\ngrouping -1\nEND LC_NUMERIC\n'
LOOPING = """import json, sys
for line in sys.stdin:
    if context := json.loads(line).get("context"):
        decision = {"decision": "plan", "intents": [{"id": "pay", "tool": "refuses"}], "checkpoint": {"b": 1, "a": 2}}
        count = context["checkpoint"].get("count", 0)
        if context["input"].get("counts"):
            decision = decision | {"checkpoint": {"count": count + 1}} if count < 5 else {"decision": "succeed"}
        elif context["signals"] or context.get("woke_reason") == "timeout":
            decision = {"decision": "succeed", "output": context["woke_reason"]}
        print(json.dumps(decision | ({"signals": ["go"], "ms": 60000} if "intents" in decision else {})), flush=True)
"""


def compile_plugin(folder, name, source, *flags):
    command = [
        "cc",
        "-I",
        ROOT,
        "-I",
        Path(ROOT, "sdk/c/include"),
        "-shared",
        "-fPIC",
        "-o",
        name,
        "-x",
        "c",
        "-",
        *flags,
    ]
    subprocess.run(command, input=source, text=True, cwd=folder, check=True)


def start_pod(site):
    plugin = "kind = plugin\nlibrary = " + site.folder
    loops = f"kind = exec\nprocesses = 1\ncommand = {sys.executable} -S {site.folder}/loops.py\nretry_ms = "
    handlers = {
        "copied": f"{plugin}/a/plugin.so\nretry_ms = 1h",
        "twin": f"{plugin}/a/plugin.so",
        "threaded": f"{plugin}/a/threaded.so",
        "blocks": f"{plugin}/faulty.so\nargument = {site.folder}/go\nthreads = 1\ntimeout_ms = 50",
        "loops": f"{loops}200",
        "loops_slowly": f"{loops}1h\nretry_max_ms = 1h",
        "exits": "kind = command\nfinal_exits = 64-65\nretry_ms = 10\ncommand = echo bad >&2; exit $(tr -dc 0-9)",
    }
    text = "".join(f"[handler.{name}]\n{options}\n" for name, options in handlers.items())
    text += "[tool.refuses]\nkind = exec\ncapability = safe_to_repeat\ncommand = exit 65\n"
    return site.start_pod(f"{text}[ingest]\nenabled = false\n{site.admin_section()}")


@pytest.fixture(scope="module")
def site(new_site, tmp_path_factory):
    folder = tmp_path_factory.mktemp("faults")
    (folder / "a").mkdir()
    (folder / "loops.py").write_text(LOOPING)
    linked = ["-La", "-lversion", "-Wl,-rpath,$ORIGIN"]
    compile_plugin(folder, "a/libversion.so", "int version(void) { return 1; }")
    compile_plugin(folder, "next.so", "int version(void) { return 2; }")
    compile_plugin(folder, "a/plugin.so", PLUGIN, *linked)
    compile_plugin(folder, "a/threaded.so", PLUGIN, "-DTHREAD", "-pthread", *linked)
    compile_plugin(folder, "faulty.so", (Path(__file__).parent / "plugins/faulty.c").read_text())
    with new_site(folder, log_level="info") as made:
        start_pod(made)
        yield made
        made.assert_clean_exit()


def submit(site, task, handler, attempts=NO_LIMIT, **value):
    site.db.submit({"task": task, "handler": handler, "input": value, "max_attempts": attempts})


def ending(site, task, status="succeeded"):
    run_id = site.await_run(task, status)
    return site.db.one("SELECT coalesce(output, failure) FROM @schema@.run_data WHERE run_id = %s", run_id)


def column(site, task, name):
    return site.db.one(f"SELECT {name} FROM @schema@.agent_runs WHERE task_id = %s", task)


@pytest.mark.parametrize(("code", "failures"), [(65, 0), (66, 3)])
def test_only_a_final_exit_code_ends_a_run_at_once(site, code, failures):
    submit(site, f"exit-{code}", "exits", attempts=3, code=code)
    failure = ending(site, f"exit-{code}", "failed")
    assert (failure["exit_code"], failure["stderr"], column(site, f"exit-{code}", "failures")) == (
        code,
        "bad\n",
        failures,
    )


def test_a_plugin_that_selects_a_locale_changes_only_its_own_numbers(new_site, tmp_path):
    (tmp_path / "map").write_text("<code_set_name> ASCII\nCHARMAP\n<U002C> \\x2c\nEND CHARMAP\n")
    (tmp_path / "source").write_text(COMMA_LOCALE)
    # It exits with 1 because the other categories are missing.
    subprocess.run(
        ["localedef", "-c", "--quiet", "-i", "./source", "-f", "./map", "./comma"], cwd=tmp_path, check=False
    )
    compile_plugin(tmp_path, "localized.so", LOCALIZED)
    with new_site(tmp_path) as site:
        text = f"[handler.localized]\nkind = plugin\nlibrary = {tmp_path}/localized.so\n[ingest]\nenabled = false\n"
        site.start_pod(text + site.admin_section(), LOCPATH=str(tmp_path))
        submit(site, "price", "localized", price=2.5)
        assert ending(site, "price") == ["0,5", 2.5]
        page = site.get("/metrics")
        assert re.search(r'le="0\.\d', page)
        assert not re.findall(r'le="\d+,.*|.* \d+,\d+$', page, re.MULTILINE)


def test_a_repeated_plan_is_backed_off_and_listed_without_using_attempts(site):
    submit(site, "loop", "loops", attempts=1)
    query = "SELECT extract(epoch FROM wait_until - updated_at) FROM @schema@.agent_runs WHERE task_id = 'loop'"
    site.until(f"({query}) BETWEEN 0.7 AND 59")
    assert column(site, "loop", "revision") < 10
    wait_until(lambda: 'plan_repeated: the handler keeps planning "pay"' in site.cli("failures"), 60, "it is listed")
    site.cli("cancel", "loop")


def test_a_signal_ends_that_backoff_and_a_plan_with_progress_has_none(site):
    submit(site, "counts", "loops_slowly", counts=True)
    submit(site, "woken", "loops_slowly")
    site.await_run("counts", "succeeded")
    wait_until(lambda: "already settled" in site.cli("show", "woken"), 60, "show explains the wait")
    site.cli("signal", "woken", "go")
    assert ending(site, "woken") == "signal"


def test_an_overdue_plugin_is_reported_and_gets_no_runs(site):
    gauge = 'holdfast_invocations_overdue{handler="blocks"} '
    submit(site, "blocked", "blocks")
    site.until("EXISTS (SELECT FROM @schema@.pod_reports WHERE overdue IS NOT NULL)")
    submit(site, "behind", "blocks")
    for command in ["status"], ["failures"], ["show", "blocked"], ["show", "behind"]:
        said = site.cli(*command)
        assert "Restart pod p1" in said
        assert "add pods" not in said
    assert json.loads(site.cli("failures", "--json", "--handler", "twin"))["overdue"] == []
    assert f"{gauge}1" in site.get("/metrics")
    assert site.logs().count("handler.overdue") == 1
    assert site.run_status("behind").status == "pending"
    Path(site.folder, "go").touch()
    site.await_run("behind", "succeeded")
    wait_until(
        lambda: f"{gauge}0" in site.get("/metrics") and "Restart pod" not in site.cli("status"), 60, "it is over"
    )


@pytest.mark.parametrize(("library", "error"), [("typo.so", "typo.so"), ("next.so", "does not export")])
def test_doctor_loads_the_libraries(site, library, error):
    checks = site.doctor_checks("--set", f"handler.twin.library={site.folder}/{library}")
    [check] = [check for check in checks if check["check"].endswith(".library")]
    assert (check["check"], check["result"]) == ("handler.twin.library", "fail")
    assert error in check["says"]


def test_overwritten_libraries_leave_the_pod_alone_and_are_a_new_build(site):
    submit(site, "fixed", "copied")
    site.until("EXISTS (SELECT FROM @schema@.failing_work WHERE name = 'copied')")
    [warning] = [line for line in site.logs().splitlines() if "library_not_copied" in line]
    assert '"handler":"threaded"' in warning
    plugin = Path(site.folder, "a/plugin.so")
    content = plugin.read_bytes()
    plugin.write_bytes(b"")
    shutil.copyfile(Path(site.folder, "next.so"), Path(site.folder, "a/libversion.so"))
    submit(site, "after", "twin")
    assert ending(site, "after") == [1, 100 + column(site, "fixed", "failures") + 1]  # the handlers share one copy
    plugin.write_bytes(content)
    site.end_pods()
    start_pod(site)
    assert ending(site, "fixed") == [2, 101]
