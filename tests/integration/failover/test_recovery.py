"""Lost writes under load: counted at the provider and on the results topic."""

import json
from random import Random

import pytest

from tests.integration.failover.lossy import KINDS, Shop
from tests.lib.replica import Copy

pytestmark = pytest.mark.timeout(600)


def lose_and_recover(shop, random, how):
    shop.lose_writes(random, restore=how == "restore", kill_pod=how != "pod survives")
    flags = {"restore": ["--restored", "--pods-ended"], "promotion": ["--pods-ended"], "pod survives": []}[how]
    report = json.loads(
        shop.command("failover", "recover", "--yes", "--json", *flags).splitlines()[-1 if flags else -2]
    )
    assert (report["state"], report["forks"]) == ("recovered", 0)
    if how != "pod survives":
        shop.start_pod()
    shop.drain()
    shop.assert_paid_once()
    shop.assert_one_result()
    assert "nothing to recover; 0 lost" in shop.command("failover", "recover", *flags)
    print(how, report, f"{shop.decisions} decisions for {len(shop.orders)} orders so far")


def test_lost_writes_pay_nothing_twice(build, kafka, tmp_path):
    with Shop(build, kafka, tmp_path) as shop:
        shop.start_pod()
        shop.drain()
        backup = Copy(shop.pg)
        shop.callback(backup.close)
        backup.prepare()
        for kind in KINDS:
            shop.order(kind)
        shop.drain()
        shop.stop_pod()
        sent = shop.requests()
        assert len([i for i in shop.read("intents") if "/pay/" in i["operation_id"] and "kind" not in i]) == 5
        shop.pg.close()
        shop.use(backup.start())
        plan = shop.command("failover", "recover", "--restored", code=1)
        assert "9 finished runs" in plan and "task plain-0" in plan and "nothing was changed" in plan
        assert shop.sql("TABLE holdfast.lost_runs") == []
        shop.command("failover", "recover", "--restored", "--pods-ended", "--yes")
        shop.start_pod()
        shop.drain()
        assert (shop.requests(), shop.decisions) == (sent, 0)

        lose_and_recover(shop, Random(0), "promotion")
        shop.stop_pod()


@pytest.mark.full
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("seed", [1, 2, 3, 4])
def test_five_losses_in_a_row(build, kafka, tmp_path, seed):
    random = Random(seed)
    with Shop(build, kafka, tmp_path) as shop:
        shop.start_pod()
        shop.drain()
        for how in random.sample(["restore", "restore", "promotion", "promotion", "pod survives"], 5):
            lose_and_recover(shop, random, how)


@pytest.mark.full
def test_recovered_results_are_encrypted(build, kafka, tmp_path):
    key = tmp_path / "key"
    key.write_text("ab" * 32)
    key.chmod(0o600)
    with Shop(build, kafka, tmp_path, {"key.k1.file": key, "encryption.write_key": "k1"}) as shop:
        shop.start_pod()
        shop.drain()
        lose_and_recover(shop, Random(0), "restore")
        assert "receipt" in shop.command("show", next(task for task in shop.orders if "saga" not in task))
        results = "SELECT result FROM holdfast.tool_operations UNION SELECT output FROM holdfast.run_data"
        lost = "SELECT result FROM holdfast.lost_calls UNION SELECT result FROM holdfast.lost_runs"
        assert "receipt" not in str(shop.sql(f"{results} UNION {lost}"))
