"""Decides whether a run of random faults did enough to be conclusive."""

from dataclasses import dataclass

# Some state transitions and refusals need a race that no seed can force. The SQL tests produce them deterministically.
# A run misses a few percent, so only a broken harness falls below this.
RACES_REQUIRED = 0.75


@dataclass
class Coverage:
    volume: dict[str, tuple[int, int]]  # (reached, required)
    workloads: dict[str, int]  # how often each kind of fault, and any outcome of each workload, was seen
    races: dict[str, int]  # how often each state transition, refusal reason and single outcome was seen

    def missed_races(self) -> list[str]:
        return [name for name, times in self.races.items() if not times]

    def gaps(self) -> list[str]:
        """The reasons why the run is inconclusive."""
        gaps = [f"{got} {what} instead of {least}" for what, (got, least) in self.volume.items() if got < least]
        gaps += [f"never seen: {name}" for name, times in self.workloads.items() if not times]
        missed = self.missed_races()
        if len(self.races) - len(missed) < RACES_REQUIRED * len(self.races):
            gaps.append(f"{len(missed)} of {len(self.races)} outcomes were never seen")
        return gaps

    def is_complete(self) -> bool:
        return not self.gaps() and not self.missed_races()
