"""The targets, tables and chart of `bench/run peers`."""

import contextlib
from collections.abc import Callable

import report

Figures = dict[str, float]
SYSTEMS = {"holdfast": "holdfast", "graphile": "graphile-worker", "river": "River", "dbos": "DBOS"}
GROUPS = ["PostgreSQL", "worker", "Kafka", "Redis", "client"]
ROWS = {
    "noop": "No-op runs per second",
    "checkpoints": "Runs of three checkpoints per second",
    "start_p50": "Submit to handler start, p50 (ms)",
    "start_p99": "Submit to handler start, p99 (ms)",
    "light_start_p50": "Submit to handler start at 20/s, p50 (ms)",
    "noop_wal": "WAL per no-op run, relative to the first column",
    "disk": "Disk per no-op run, relative to the first column",
    "idle": "Idle worker and PostgreSQL (% of a core)",
    "threads": "Threads of the idle worker",
}
RELATIVE = ("noop_wal", "disk")  # the manual gives kilobytes once, in its sizing table
CPU_ROWS = {
    "noop": "Seconds per 10,000 no-op runs",
    "checkpoints": "Seconds per 10,000 checkpoint runs",
    "latency": "% of a core at 100 runs/s",
    "idle": "% of a core when idle",
}
# Each function computes the limit from the figures of holdfast and graphile-worker. cost.py judges no-op runs.
TARGETS: dict[str, tuple[str, Callable[[Figures, Figures], float]]] = {
    "checkpoints": ("≥ graphile-worker", lambda _, peer: peer["checkpoints"]),
    "start_p50": ("≤ 2 × graphile-worker", lambda _, peer: 2 * peer["start_p50"]),
    "start_p99": ("≤ 2 × graphile-worker", lambda _, peer: 2 * peer["start_p99"]),
    "light_start_p50": ("≤ graphile-worker", lambda _, peer: peer["light_start_p50"]),
    "disk": ("≤ 1.8 kB", lambda *_: 1.8),
    "idle": ("≤ 2", lambda *_: 2),
}


def cell(figures: Figures, key: str, unit: float | None = None) -> str:
    return report.number(figures[key] / unit if unit else figures[key]) if key in figures else ""


def tables(figures: dict[str, Figures]) -> tuple[str, list[float]]:
    """Returns Markdown, and the margin of each target that the figures suffice to check."""
    rows, margins = [], []
    for key, title in ROWS.items():
        verdict = ""
        with contextlib.suppress(KeyError):  # the row has no target, or a figure was not measured
            target, limit = TARGETS[key]
            ratio = figures["holdfast"][key] / limit(figures["holdfast"], figures.get("graphile", {}))
            margins.append(ratio if target.startswith("≥") else 1 / ratio)
            verdict = report.verdict(target, margins[-1])
        unit = next(iter(figures.values())).get(key) if key in RELATIVE else None
        if any(cells := [cell(system, key, unit) for system in figures.values()]):
            rows.append([title, *cells, verdict])
    cpu = [
        [title if index == 0 else "", SYSTEMS[name], *(cell(system, f"{key}_cpu_{group}") for group in GROUPS)]
        for key, title in CPU_ROWS.items()
        for index, (name, system) in enumerate(figures.items())
        if f"{key}_cpu_worker" in system
    ]
    header = ["Measurement", *(SYSTEMS[name] for name in figures), "Target"]
    return f"{report.table(header, rows)}\n\n{report.table(['CPU', 'System', *GROUPS], cpu)}", margins


def chart(figures: dict[str, Figures]) -> str:
    """An SVG bar chart with one linear scale per panel."""
    shapes, y = [], 0
    for key, better in (("noop", "higher"), ("checkpoints", "higher"), ("start_p50", "lower")):
        y += 32
        shapes.append(f'<text x="16" y="{y}"><tspan font-weight="bold">{ROWS[key]}</tspan>, {better} is better</text>')
        for name, system in figures.items():
            y += 22
            width = round(440 * system[key] / max(other[key] for other in figures.values()))
            color = "#1f6feb" if name == "holdfast" else "#9aa4af"
            shapes += [
                f'<text x="124" y="{y}" text-anchor="end">{SYSTEMS[name]}</text>',
                f'<rect x="132" y="{y - 13}" width="{width}" height="16" fill="{color}"/>',
                f'<text x="{138 + width}" y="{y}">{cell(system, key)}</text>',
            ]
    svg = f'<svg xmlns="http://www.w3.org/2000/svg" width="640" height="{y + 20}" font-family="sans-serif" font-size="13">'
    return "\n".join([svg, '<rect width="100%" height="100%" fill="white"/>', *shapes, "</svg>\n"])
