"""A private certificate authority, and good and bad certificates from it."""

import subprocess

import pytest


def openssl(*arguments):
    subprocess.run(["openssl", *arguments], check=True, capture_output=True, timeout=60)


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    """ca.pem and other.pem; good, name, host and old (.pem, .key, and both in .both), signed by ca."""
    folder = tmp_path_factory.mktemp("certificates")
    new_key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes")
    for name in ("ca", "other"):
        openssl(
            "req",
            "-x509",
            *new_key,
            "-keyout",
            folder / f"{name}.key",
            "-out",
            folder / f"{name}.pem",
            "-subj",
            f"/CN={name}",
            "-addext",
            "keyUsage=critical,keyCertSign",  # Python refuses an authority without it
            "-days",
            "2",
        )
    for name, names, days in (
        ("good", "DNS:localhost,IP:127.0.0.1", 2),
        ("name", "DNS:elsewhere.test", 2),
        ("host", "DNS:localhost", 2),
        ("old", "DNS:localhost,IP:127.0.0.1", -1),
    ):
        openssl(
            "req", *new_key, "-keyout", folder / f"{name}.key", "-out", folder / f"{name}.csr", "-subj", f"/CN={name}"
        )
        (folder / f"{name}.ext").write_text(f"subjectAltName={names}\n")
        openssl(
            "x509",
            "-req",
            "-in",
            folder / f"{name}.csr",
            "-CA",
            folder / "ca.pem",
            "-CAkey",
            folder / "ca.key",
            "-CAcreateserial",
            "-extfile",
            folder / f"{name}.ext",
            "-days",
            str(days),
            "-out",
            folder / f"{name}.pem",
        )
        (folder / f"{name}.both").write_text(
            (folder / f"{name}.key").read_text() + (folder / f"{name}.pem").read_text()
        )
    return folder
