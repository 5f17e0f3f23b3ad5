"""A virtual machine, and a network namespace with no route out that it shares with the test's servers.

Container engines and the kubelet run only in this guest.
"""

import contextlib
import ctypes
import os
import subprocess
from pathlib import Path

from tests.lib.pod import Pod
from tests.lib.stack import StackError, die_with_parent, wait_until
from tests.package.installation import run

HOST, NODE = "192.0.2.1", "192.0.2.2"
PATIENCE = 900  # for emulation
CLONE_NEWNET = 0x40000000
# Without these, an emulated kernel distrusts its clock, and spends its time on timers, context switches, protections and self-tests.
FAST = (
    "nowatchdog tsc=reliable no_timer_check highres=off preempt=none mitigations=off norandmaps randomize_kstack_offset=off "
    "hardened_usercopy=off init_on_alloc=0 apparmor=0 audit=0 cryptomgr.notests"
)


@contextlib.contextmanager
def private_network():
    """Moves this thread, and what it starts, into a new namespace. That ends with its last process."""
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/thread-self/ns/net", "rb") as previous:
        if libc.unshare(CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "cannot create a network namespace")
        try:
            script = f"""link set lo up
                tuntap add tap0 mode tap
                address add {HOST}/24 dev tap0
                link set tap0 up
                route add 10.244.0.0/24 via {NODE}"""
            run("ip", "-batch", "-", input=script)
            yield
        finally:
            libc.setns(previous.fileno(), CLONE_NEWNET)


@contextlib.contextmanager
def running(folder, name, *command):
    process = Pod(name, folder / f"{name}.log").launch(command, cwd=folder, preexec_fn=die_with_parent)
    try:
        yield process
    finally:
        process.kill()


def accelerators():
    """QEMU takes the first that opens. Without the processor's support, /dev/kvm may open and then fail to run the kernel."""
    in_hardware = {"vmx", "svm"} & set(Path("/proc/cpuinfo").read_text().split())
    return "-accel kvm " * bool(in_hardware) + "-accel tcg,tb-size=1024"


def wait(fact, what):
    """Polls slowly, to leave the processor to the guest."""
    return wait_until(fact, PATIENCE, what, every=4)


class Guest:
    """The guest has `folder`/files at /mnt."""

    def __init__(self, folder):
        self.folder = folder
        options = {"UserKnownHostsFile": folder / "known_hosts", "StrictHostKeyChecking": "accept-new"}
        options |= {"ControlPath": folder / "ssh", "BindAddress": HOST, "BatchMode": "yes", "LogLevel": "error"}
        self.ssh = ["ssh", "-F", "none", "-i", folder / "key", *(f"-o{key}={value}" for key, value in options.items())]

    def __call__(self, script, **options):
        """Returns the output of a shell script."""
        options = {"stdin": subprocess.DEVNULL} if "input" not in options else options
        command = [*self.ssh, f"root@{NODE}", f"set -e; {script}"]
        done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False, **options)
        assert done.returncode == 0, f"{script}\nexited with {done.returncode}:\n{done.stdout}{done.stderr}"
        return done.stdout

    def load_images(self, command, layers):
        """Loads the images with an engine's `command`, and mounts their disks over its `layers`; see images.py."""
        self(f"""{command} </mnt/images.tar
            for marker in {layers}/*.marker; do
                [ ! -e $marker ] || mount -o ro LABEL=$(basename $marker .marker) $(dirname $marker)
            done""")

    @contextlib.contextmanager
    def booted(self, system, disks):
        """Changes to the guest's disk are discarded."""
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.folder / "key")
        os.rename(self.folder / "key.pub", self.folder / "files/key.pub")
        run("mkfs.ext4", "-q", "-O", "^has_journal", "-d", self.folder / "files", self.folder / "files.disk", "1G")
        drives = [f"{system}/disk,snapshot=on", *(f"{disk},readonly=on" for disk in ("files.disk", *disks))]
        # QEMU emulates the vector instructions of newer processors slowly.
        machine = f"""{accelerators()} -cpu Nehalem -m 4G -nodefaults -display none -serial stdio -device virtio-rng-pci
            -netdev tap,id=net,ifname=tap0,script=no,downscript=no -device virtio-net-pci,netdev=net,romfile="""
        command = ["qemu-system-x86_64", *machine.split(), "-kernel", system / "kernel", "-initrd", system / "initrd"]
        command += ["-smp", str(min(len(os.sched_getaffinity(0)), 4))]
        command += ["-append", f"root=/dev/vda rw console=ttyS0 quiet net.ifnames=0 systemd.hostname=node {FAST}"]
        command += [word for drive in drives for word in ("-drive", f"if=virtio,format=raw,file={drive}")]
        with running(self.folder, "qemu", *command) as qemu:

            def answers():
                if not qemu.alive():
                    raise StackError(qemu.tail())
                return self("echo up")

            wait(answers, "the guest")
            with running(self.folder, "ssh", *self.ssh, "-MN", f"root@{NODE}"):  # a key exchange takes seconds
                yield self
