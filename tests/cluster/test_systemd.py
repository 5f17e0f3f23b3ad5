"""The Debian package's services under systemd."""

from pathlib import Path

import pytest

from tests.cluster.guest import HOST, wait
from tests.cluster.shop import Shop, dsn, is_healthy
from tests.package.installation import ROOT

pytestmark = pytest.mark.full
# The virtual environment comes from the application's image, because the guest has no package index.
INSTALL = """dpkg --force-unsafe-io --install /mnt/holdfast_*.deb
    mkdir -p /opt/shop /opt/venv /media/shop
    mountpoint -q /media/shop || { mount -o ro LABEL=$(cat /mnt/shop.label) /media/shop; mount --bind /media/shop/opt/venv /opt/venv; }
    cp /media/shop/app/app.py /opt/shop"""


def manual(word, shop):
    """The section's code block that has this word."""
    section = (ROOT / "docs/operations/deployment.md").read_text().split("\n## Debian package")[1].split("\n## ")[0]
    (block,) = (block.removeprefix("sh") for block in section.split("```")[1::2] if word in block)
    return block.replace("admin@db/app", f"postgres@{HOST}/{shop.name}").replace("@db/app", f"@{HOST}/{shop.name}")


def test_payments_continue_through_a_restart_and_the_console_shows_them(guest):
    shop = Shop(guest.folder, "cd /opt/shop && exec /opt/venv/bin/python -m holdfast app")
    servers = f"[postgres]\ndsn = {dsn('holdfast_pod', shop.name)}\n[kafka]\nbootstrap.servers = {HOST}:9092\n"
    guest(INSTALL)
    try:
        commands = 'editor() { cat >"$1"; }' + manual("editor", shop).replace("doctor", "doctor || true")
        assert is_healthy(
            guest(commands, input=f"{servers}[failover]\nmode = storage\n{Path(shop.config).read_text()}")
        )
        guest(manual("holdfast-serve", shop))
        with shop.selling() as provider:
            with provider.holding({"node"}):
                guest("systemctl restart --no-block holdfast")
                wait(lambda: "pod.signal" in guest("journalctl -I -u holdfast -o cat"), "the pod stops")
            wait(lambda: guest("systemctl is-active holdfast"), "the pod runs again")
            provider.await_payment()
        order, token = provider.payments[0].order, "$(cut -d: -f2 /etc/holdfast/serve/operators)"
        assert f"receipt of {order}" in guest(
            f'curl -sf -H "Authorization: Bearer {token}" 127.0.0.1:7420/api/v1/tasks/{order}'
        )
        states = guest("systemctl stop 'holdfast*'; systemctl show --value -p NRestarts,Result holdfast holdfast-serve")
        assert sorted(states.split()) == ["0", "0", "success", "success"]
    finally:
        print(guest("systemctl stop 'holdfast*'; journalctl -u holdfast -u holdfast-serve -o cat -n 100"))
