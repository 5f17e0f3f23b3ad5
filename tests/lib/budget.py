"""How long the check may take: each default stage's share of CPU time, and the parts of --full."""

# CPU seconds in a fresh clone on two cores. Another machine scales all of them alike.
SHARES = {
    "build asan": 190,
    "build release": 150,
    "lint": 130,
    "unit asan": 40,
    "sql": 270,
    "integration": 330,
    "scenes": 150,
    "drill": 30,
    "browser": 40,
    "sdk": 300,
    "sdk go": 70,
    "sdk java": 90,
    "agents": 130,
    "upgrade": 190,
    "package": 30,
    "cut points": 30,
    "demo": 10,
    "shared kafka": 60,
}

# Each part may take 45 minutes, including the builds that it needs.
PARTS = {
    "sql": ("sql", "sql 16", "sql 17", "sql 18", "mutants"),
    "static": ("lint", "build clang", "model"),
    "integration": ("integration",),
    "scenarios": ("unit asan", "scenes", "drill", "browser"),
    "sdk": ("sdk",),
    "sdk-faults": ("sdk faults", "sdk newest"),
    "go-java": ("sdk go", "sdk java"),
    "agents": ("agents",),
    "release": ("upgrade", "package", "demo"),
    "threads": ("unit tsan", "threads"),
    "faults": ("cut points", "random faults"),
}


def against_share(cpu: float, share: int | None) -> str:
    return f" {share:6} {cpu / share:5.0%}" if share else ""
