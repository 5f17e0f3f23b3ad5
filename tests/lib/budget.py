"""How long the check may take: the default stages, each CI stage's share of CPU time, and the parts of --full."""

# These may take 12 minutes on two cores, including installation.
DEFAULT = ("build asan", "unit asan", "sql", "scenes", "main paths", "main python")

# CPU seconds in a fresh clone on two cores, where 15 minutes have 1,800. Another machine scales all of them alike.
SHARES = {
    "build asan": 120,
    "build release": 125,
    "lint": 125,
    "lint sql": 5,
    "unit asan": 40,
    "sql": 200,
    "main paths": 50,
    "main python": 60,
    "integration": 145,
    "scenes": 100,
    "drill": 10,
    "browser": 35,
    "sdk": 165,
    "sdk go": 70,
    "sdk java": 80,
    "agents": 80,
    "upgrade": 210,
    "package": 25,
    "cut points": 20,
    "demo": 20,
    "shared kafka": 105,
}

# Each part may take 45 minutes, including the builds that it needs.
PARTS = {
    "sql": ("sql", "sql 16", "sql 17", "sql 18", "mutants"),
    "static": ("lint", "lint sql", "build clang", "model"),
    "integration": ("integration", "kafka 3.9"),
    "scenarios": ("unit asan", "scenes", "drill", "browser"),
    "sdk": ("sdk",),
    "sdk-faults": ("sdk faults",),
    "go-java": ("sdk go", "sdk java"),
    "agents": ("agents",),
    "release": ("upgrade", "package", "demo"),
    "cluster": ("cluster",),
    "threads": ("unit tsan", "threads"),
    "faults": ("cut points", "random faults", "failovers"),
}


def against_share(cpu: float, share: int | None) -> str:
    return f" {share:6} {cpu / share:5.0%}" if share else ""
