"""Compiles the server with conda-forge's toolchain, for an old glibc."""

import os
from pathlib import Path

from .workspace import HERE, MACHINE, ROOT, WORK, cached, copy, empty, run

TOOLCHAIN = WORK / "toolchain"
PINS = HERE / "toolchain.txt"
BUILD = WORK / "server"
# conda-forge has no libcsv, so the distribution's is used.
CSV_LIBRARY = Path(f"/usr/lib/{MACHINE}-linux-gnu/libcsv.so.3")


def tool(name: str) -> Path:
    return TOOLCHAIN / f"bin/{MACHINE}-conda-linux-gnu-{name}"


def install_toolchain(folder: Path) -> None:
    text = PINS.read_text().format(platform="linux-64" if MACHINE == "x86_64" else f"linux-{MACHINE}")
    pins = [line for line in text.splitlines() if line and not line.startswith("#")]
    folder.rmdir()
    empty(BUILD)
    # Licence texts and unmodified files are only in the package cache, so it must last as long as the toolchain.
    cache = {"CONDA_PKGS_DIRS": str(WORK / "conda-packages")}
    run("micromamba", "create", "-qy", "-p", folder, "--override-channels", "-c", "conda-forge", *pins, env=cache)
    copy(Path("/usr/include/csv.h"), folder / "include/csv.h")
    copy(CSV_LIBRARY, folder / "lib" / CSV_LIBRARY.name)


def compile_server() -> None:
    cached("toolchain", [PINS, CSV_LIBRARY], install_toolchain)
    run(ROOT / "scripts/deps", "--yyjson")
    print("release: server", flush=True)
    options = {
        "CMAKE_BUILD_TYPE": "Release",
        "CMAKE_C_COMPILER": tool("gcc"),
        "CMAKE_C_FLAGS": f"-isystem '{TOOLCHAIN}/include' '-ffile-prefix-map={ROOT}=.'",
        "CSV_LIBRARY": TOOLCHAIN / "lib" / CSV_LIBRARY.name,
        "HOLDFAST_BUNDLED": "ON",
        "HOLDFAST_DEPS": os.environ.get("HOLDFAST_DEPS", ROOT / ".deps"),
        "HOLDFAST_TESTS": "OFF",
    }
    env = {"PKG_CONFIG_LIBDIR": f"{TOOLCHAIN}/lib/pkgconfig", "PKG_CONFIG_PATH": ""}
    run("cmake", "-GNinja", "-S", ROOT, "-B", BUILD, *(f"-D{key}={value}" for key, value in options.items()), env=env)
    run("cmake", "--build", BUILD, "--target", "holdfast", "--parallel", str(os.cpu_count()), env=env)


def install(folder: Path, *options: str) -> Path:
    """Installs into folder/usr, which it returns."""
    run("cmake", "--install", BUILD, "--prefix", "/usr", *options, env={"DESTDIR": str(folder)})
    return folder / "usr"
