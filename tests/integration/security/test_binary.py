"""What the linker and the compiler were asked for, as it is in the program."""
import os
import subprocess


def test_it_is_hardened(build):
    program = os.path.join(build, "cli", "holdfast")
    said = subprocess.run(["readelf", "-hldW", "--dyn-syms", program], capture_output=True, text=True, check=True, timeout=60).stdout
    assert "DYN (Position-Independent Executable file)" in said
    assert "GNU_RELRO" in said and "BIND_NOW" in said
    [stack] = [line for line in said.splitlines() if "GNU_STACK" in line]
    assert " RW " in stack and "RWE" not in stack
    assert "__stack_chk_fail" in said
