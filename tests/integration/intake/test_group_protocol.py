"""The rebalance scenarios with Kafka 4's consumer protocol, on the librdkafka of the Python client's wheel."""

import os
import re
import sys
from pathlib import Path

import confluent_kafka
import pytest

from tests.lib.deployment import execute
from tests.lib.stack import ROOT

SCENARIOS = Path(ROOT, "tests/scenario")


@pytest.mark.full
@pytest.mark.timeout(900)
def test_rebalances_lose_and_repeat_nothing(build, tmp_path):
    bundled = Path(confluent_kafka.__file__).parents[1] / "confluent_kafka.libs"
    (tmp_path / "librdkafka.so.1").symlink_to(next(bundled.glob("librdkafka-*")))
    for name in ("I_rebalance_storm", "I_stall", "I_group_reset", "backlog_full"):
        text = re.sub(r"config kafka.consumer.(session|heartbeat).*\n", "", (SCENARIOS / f"{name}.scn").read_text())
        text, found = re.subn(r"(?m)^limit .*", r"\g<0>\nconfig kafka.consumer.group.protocol = consumer", text)
        assert found == 1
        (tmp_path / f"{name}.scn").write_text(text)
    command = [sys.executable, SCENARIOS / "run.py", "--binary", f"{build}/cli/holdfast-test", *tmp_path.glob("*.scn")]
    execute(command, env=os.environ | {"LD_LIBRARY_PATH": f"{tmp_path}:{bundled}"}, timeout=850)
