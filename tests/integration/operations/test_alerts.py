"""Evaluates every rule of docs/alerts.yml with promtool, on the series in alert_cases.yml."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.lib.stack import DEPS, ROOT

RULES_FILE = Path(ROOT, "docs/alerts.yml")
RULES = {rule["alert"]: rule for group in yaml.safe_load(RULES_FILE.read_text())["groups"] for rule in group["rules"]}
CASES = yaml.safe_load(Path(__file__).with_name("alert_cases.yml").read_text())


def promtool_test(alert, case):
    matchers = f'alertname="{alert}",alertstate="firing"'
    if case == "fires":  # with every label that the summary prints
        labels = re.findall(r"\$labels\.(\w+)", RULES[alert]["annotations"]["summary"])
        matchers += "".join(f',{label}!=""' for label in labels)
    expected = [{"labels": "{}", "value": 1}] if case == "fires" else []
    return {
        "name": f"{alert} {case}",
        "interval": "1m",
        "input_series": [{"series": name, "values": values} for name, values in CASES[alert][case].items()],
        "promql_expr_test": [{"expr": f"group(ALERTS{{{matchers}}})", "eval_time": "40m", "exp_samples": expected}],
    }


def test_every_alert_has_a_case():
    assert set(RULES) == set(CASES), "add the alert to tests/integration/operations/alert_cases.yml"


@pytest.mark.full
def test_alerts_fire_on_the_fault_and_not_otherwise(tmp_path):
    tests = [promtool_test(alert, case) for alert in CASES for case in ("fires", "quiet")]
    (tmp_path / "test.yml").write_text(yaml.safe_dump({"rule_files": [str(RULES_FILE)], "tests": tests}))
    promtool = shutil.which("promtool") or Path(DEPS, "promtool/promtool")
    done = subprocess.run(
        [promtool, "test", "rules", tmp_path / "test.yml"], capture_output=True, text=True, timeout=300
    )
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_chart_ships_these_rules():
    assert Path(ROOT, "deploy/helm/holdfast/alerts.yml").resolve() == RULES_FILE.resolve()
