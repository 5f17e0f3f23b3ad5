"""A name that leads to another address from one moment to the next: what was checked is what is connected to.

Each case has a network, a name server and a resolv.conf of its own (unshare), in which a public address is this machine.
"""
import fcntl
import json
import os
import socket
import struct
import subprocess
import sys
import threading

import pytest

SIOCSIFFLAGS, SIOCSIFADDR, IFF_UP = 0x8914, 0x8916, 1
PUBLIC, PRIVATE = "8.8.4.4", "127.0.0.1"
TOOL = """\
[tool.pay]
url = http://moving.example:{port}/
timeout_ms = 20000
"""
# What the name server answers, one list a question (the last one from then on); who listens; who is connected to.
CASES = {
    "it stays": ([[PUBLIC]], PUBLIC, True),
    "it moves behind the check": ([[PUBLIC], [PRIVATE]], "", True),
    "it has moved": ([[PRIVATE]], "", False),
    "one of two is private, and the other does not answer": ([[PUBLIC, PRIVATE]], PRIVATE, False),
}


@pytest.mark.parametrize("case", CASES)
def test_only_the_address_that_was_checked_is_connected_to(build, tmp_path, case):
    answers, listens, reached = CASES[case]
    done = subprocess.run(["unshare", "--map-root-user", "--mount", "--net", sys.executable, __file__,
                           os.path.join(build, "cli", "holdfast-test"), str(tmp_path), json.dumps([answers, listens])],
                          capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    said = json.loads(done.stdout)
    assert said["connected"] == ([PUBLIC] if reached else []), said
    assert said["good"] is reached, said


# ---- inside ----

def own_network(folder):
    """The loopback device is up and has the public address, too; names are asked for here."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        for name, address in ((b"lo", PRIVATE), (b"lo:1", PUBLIC)):
            fcntl.ioctl(any_socket, SIOCSIFADDR, struct.pack("16sH2x4s8x", name, socket.AF_INET, socket.inet_aton(address)))
            fcntl.ioctl(any_socket, SIOCSIFFLAGS, struct.pack("16sH14x", name, IFF_UP))
    for name, text in (("resolv.conf", f"nameserver {PRIVATE}\n"), ("nsswitch.conf", "hosts: dns\n")):
        path = os.path.join(folder, name)
        with open(path, "w", encoding="ascii") as out:
            out.write(text)
        subprocess.run(["mount", "--bind", path, f"/etc/{name}"], check=True)


def name_server(answers):
    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    server.bind((PRIVATE, 53))
    while True:
        question, asker = server.recvfrom(512)
        end = question.index(0, 12) + 5
        addresses = []
        if question[end - 4:end - 2] == b"\0\x01":  # A; there is no AAAA
            addresses = answers.pop(0) if len(answers) > 1 else answers[0]
        records = [b"\xc0\x0c" + struct.pack("!HHIH", 1, 1, 0, 4) + socket.inet_aton(one) for one in addresses]
        head = question[:2] + b"\x81\x80" + struct.pack("!HHHH", 1, len(records), 0, 0)
        server.sendto(head + question[12:end] + b"".join(records), asker)


def web_server(server, connected):
    while True:
        peer, _ = server.accept()
        connected.append(peer.getsockname()[0])
        peer.recv(65536)
        peer.sendall(b"HTTP/1.1 204 x\r\nConnection: close\r\n\r\n")
        peer.close()


def main(binary, folder, case):
    answers, listens = json.loads(case)
    own_network(folder)
    server, connected = socket.create_server((listens, 0)), []
    threading.Thread(target=name_server, args=(answers,), daemon=True).start()
    threading.Thread(target=web_server, args=(server, connected), daemon=True).start()
    config = os.path.join(folder, "tool.conf")
    with open(config, "w", encoding="ascii") as out:
        out.write(TOOL.format(port=server.getsockname()[1]))
    done = subprocess.run([binary, "tool", "check", "pay", "--config", config, "--json"], capture_output=True, text=True, timeout=60)
    print(done.stderr, file=sys.stderr)
    [probe] = json.loads(done.stdout)["probes"]
    print(json.dumps({"connected": connected, "good": probe["good"], "said": probe["said"]}))


if __name__ == "__main__":
    main(*sys.argv[1:])
