"""Runs one workload on several systems in alternating order, and compares holdfast's medians with Restate's."""

import statistics
import sys
from collections.abc import Callable
from dataclasses import dataclass, field

import report

Figures = dict[str, float]
Outcome = tuple[list[float], dict[str, Figures]]  # the margins, and each system's medians


@dataclass
class Comparison:
    """`at_least` and `at_most` are targets relative to Restate. `limits` are absolute, for holdfast."""

    title: str
    columns: dict[str, str]
    at_least: dict[str, float] = field(default_factory=dict)
    at_most: dict[str, float] = field(default_factory=dict)
    limits: dict[str, float] = field(default_factory=dict)

    def run(self, one_round: Callable[[str], Figures], systems: dict[str, str], repetitions: int) -> Outcome:
        """`systems` has a title for each name that `one_round` takes. Prints the table."""
        rounds: dict[str, list[Figures]] = {name: [] for name in systems}
        for repetition in range(repetitions):
            for name in list(systems)[:: -1 if repetition % 2 else 1]:
                rounds[name].append(one_round(name))
                shown = ", ".join(f"{key} {report.number(value)}" for key, value in rounds[name][-1].items())
                print(f"{self.title} {repetition + 1}/{repetitions} {name}: {shown}", file=sys.stderr, flush=True)
        rows = [[systems[name], *(report.spread(got, key) for key in self.columns)] for name, got in rounds.items()]
        print(report.table([self.title, *self.columns.values()], rows), end="\n\n")
        medians = {
            name: {key: statistics.median(r[key] for r in got) for key in got[0]} for name, got in rounds.items()
        }
        margins = (
            self.judge(medians["holdfast"], medians["restate"]) if {"holdfast", "restate"} <= systems.keys() else []
        )
        return margins, {f"{name}, {self.title.lower()}": figures for name, figures in medians.items()}

    def judge(self, own: Figures, peer: Figures) -> list[float]:
        margins = []
        for key, target in (self.at_least | self.at_most | self.limits).items():
            value, unit = (own[key], "") if key in self.limits else (own[key] / peer[key], " of Restate's")
            sign, margin = ("≥", value / target) if key in self.at_least else ("≤", target / value)
            print(f"{self.title}, {key}: {value:.2f}{unit}; {report.verdict(f'{sign} {target}', margin)}")
            margins.append(margin)
        return margins
