"""A part of end-to-end: a backlog of runs whose three calls take time, and each return 1 kB."""

import systems
from comparison import Comparison, Figures

BACKLOG = 4000
KINDS = {"real": "200 ms", "slow": "1.5 s"}
COMPARISON = Comparison(
    "Real calls",
    columns={
        f"{kind}_{key}": title.format(duration)
        for kind, duration in KINDS.items()
        for key, title in (("rate", "Runs/s with calls of {}"), ("cpu", "CPU, ms"), ("wal_kb", "WAL, kB"))
    },
    at_least={f"{kind}_rate": 1.0 for kind in KINDS},
    limits={f"{kind}_wal_kb": 25 for kind in KINDS},
)


def one_round(system: systems.System, size: float) -> Figures:
    figures: Figures = {}
    system.run("real3", max(1, round(1000 * size)))  # warm-up
    for kind in KINDS:
        used = system.run(f"{kind}3", max(1, round(BACKLOG * size)))
        figures |= {f"{kind}_{key}": value for key, value in system.backlog_figures(used).items()}
    return figures
