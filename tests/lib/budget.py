"""How long the check may take: each default stage's share of CPU time, and the parts of --full."""

# CPU seconds in a fresh clone on two cores. Another machine scales all of them alike.
SHARES = {
    "build asan": 170,
    "build release": 150,
    "lint": 190,
    "unit asan": 50,
    "sql": 260,
    "integration": 230,
    "scenes": 150,
    "drill": 10,
    "browser": 40,
    "sdk": 290,
    "sdk go": 60,
    "sdk java": 110,
    "agents": 120,
    "upgrade": 230,
    "package": 30,
    "cut points": 30,
    "demo": 20,
    "shared kafka": 100,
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
