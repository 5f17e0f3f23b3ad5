"""The release's own OpenSSL trusts the authorities of the system that it runs on, and no others."""

import http.server
import shutil
import ssl
import subprocess
import threading

import pytest

from tests.lib import stack
from tests.package import rootfs
from tests.package.installation import ROOT, VERSION, run

pytestmark = pytest.mark.full
DEBIAN, FEDORA = "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"
HASHED, PRIVATE = "/etc/ssl/certs/{hash}.0", "/opt/private.pem"
# The authority in each file. SSL_CERT_FILE names the private one.
SYSTEMS = {
    "debian": {DEBIAN: "ca"},
    "fedora": {FEDORA: "ca"},
    "hashed": {DEBIAN: "other", HASHED: "ca"},
    "private": {DEBIAN: "other", PRIVATE: "ca"},
    "beside-private": {DEBIAN: "ca", PRIVATE: "other"},
    "untrusted": {DEBIAN: "other"},
}
# Its error message ends the pod.
PLUGIN = """
#include <curl/curl.h>
#include <holdfast/plugin.h>
static const char *post(const char *url, void **state)
{
    CURL *curl = curl_easy_init();
    curl_easy_setopt(curl, CURLOPT_URL, url);
    curl_easy_setopt(curl, CURLOPT_POSTFIELDS, "");
    return curl_easy_strerror(curl_easy_perform(curl));
}
static void step(void *state, struct holdfast_step *step) {}
const struct holdfast_plugin holdfast_plugin = {HOLDFAST_PLUGIN_ABI, post, step};
"""


@pytest.fixture(scope="module")
def keys(certificates, outside):
    """A copy that the unprivileged servers and clients can read."""
    rootfs.require()
    folder = shutil.copytree(certificates, outside / "keys")
    folder.chmod(0o755)
    shutil.chown(folder / "good.key", "postgres")
    return folder


@pytest.fixture(scope="module")
def server(release, outside):
    run("tar", "-xf", *release.glob("holdfast-server-*.tar.gz"), "-C", outside)
    return outside / f"holdfast-server-{VERSION}"


@pytest.fixture(params=SYSTEMS)
def holdfast(request, server, keys, tmp_path):
    """Runs a command in a root that has only these authorities."""
    digest = run("openssl", "x509", "-noout", "-hash", "-in", keys / "ca.pem").strip()
    files = {file.format(hash=digest): keys / f"{name}.pem" for file, name in SYSTEMS[request.param].items()}
    env = {"SSL_CERT_FILE": PRIVATE} if PRIVATE in files else {}

    def command(*words, settings):
        words = ["/opt/holdfast/bin/holdfast", *words, *(f"--set={name}={value}" for name, value in settings.items())]
        line = rootfs.system("trixie").command(tmp_path, words, env, {"/opt/holdfast": server} | files)
        return subprocess.run(
            line, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=300, check=False
        )

    command.trusted = request.param != "untrusted"
    return command


@pytest.fixture
def web(keys):
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_OPTIONS(self):  # noqa: N802
            self.server.paths.append(self.path)
            self.send_response(204)
            self.end_headers()

        do_POST = do_OPTIONS  # noqa: N815

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(keys / "good.both")
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as made:
        made.socket, made.paths = context.wrap_socket(made.socket, server_side=True), []
        made.url = f"https://127.0.0.1:{made.server_port}"
        threading.Thread(target=made.serve_forever, daemon=True).start()
        yield made
        made.shutdown()


@pytest.fixture(scope="module")
def secure_postgres(keys):
    settings = {"ssl": "on", "ssl_cert_file": f"{keys}/good.pem", "ssl_key_file": f"{keys}/good.key"}
    with stack.Postgres(settings=settings) as made:
        yield f"postgresql://postgres@127.0.0.1:{made.port}/holdfast?sslmode=verify-full&sslrootcert=system"


@pytest.fixture(scope="module")
def secure_kafka(keys):
    made, address = stack.Kafka(), f"127.0.0.1:{stack.free_port()}"
    made.settings["listeners"] += f",SECURE://{address}"
    made.settings["advertised.listeners"] += f",SECURE://{address}"
    made.settings["listener.security.protocol.map"] += ",SECURE:SSL"
    made.settings |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": keys / "good.both"}
    with made:
        yield {"kafka.bootstrap.servers": address, "pod.development": "true", "topics.replication_factor": 1}


def test_an_https_tool(holdfast, web):
    done = holdfast("tool", "check", "t", settings={"tool.t.url": web.url, "tool.t.allow_private": "true"})
    assert ("status 204" if holdfast.trusted else "NOT AS DECLARED: tls") in done.stdout


@pytest.mark.parametrize("holdfast", ["hashed"], indirect=True)
def test_a_tools_own_authority_replaces_the_others(holdfast, web):
    settings = {"tool.t.url": web.url, "tool.t.allow_private": "true", "tool.t.ca_file": DEBIAN}
    assert "NOT AS DECLARED: tls" in holdfast("tool", "check", "t", settings=settings).stdout


def test_a_plugin_that_uses_libcurl(holdfast, web, server, keys, secure_postgres, secure_kafka):
    run("cc", "-shared", "-fPIC", f"-I{ROOT}/sdk/c/include", "-xc", "-", "-lcurl", "-o", server / "p.so", input=PLUGIN)
    settings = secure_kafka | {"kafka.security.protocol": "SSL", "kafka.ssl.ca.location": "/opt/holdfast/ca.pem"}
    settings |= {"postgres.dsn": secure_postgres.partition("?")[0]}
    shutil.copy(keys / "ca.pem", server)
    assert holdfast("migrate", settings=settings).returncode == 0
    plugin = {"handler.p.kind": "plugin", "handler.p.library": "/opt/holdfast/p.so", "handler.p.argument": web.url}
    done = holdfast("run", settings=settings | plugin | {"relay.enabled": "false", "dispatch.enabled": "false"})
    assert ("No error" if holdfast.trusted else "SSL peer certificate") in done.stdout, done.stdout


@pytest.mark.parametrize("holdfast", ["debian"], indirect=True)
def test_the_server_adds_no_library_settings_to_its_environment(holdfast):
    """`holdfast up` passes every variable to the application, as `env` does here with these."""
    closed, names = f"127.0.0.1:{stack.free_port()}", "SSL_CERT_FILE,SSL_CERT_DIR,SASL_PATH"
    settings = {"postgres.dsn": f"postgresql://pod@{closed}/app", "kafka.bootstrap.servers": closed}
    output = holdfast("run", settings=settings | {"worker.app.command": "env", "worker.app.env": names}).stdout
    assert "HOME=" in output and not [name for name in names.split(",") if f"{name}=" in output]


def test_postgresql(holdfast, secure_postgres):
    done = holdfast("migrate", settings={"postgres.dsn": secure_postgres})
    assert done.returncode == 0 if holdfast.trusted else "verify failed" in done.stdout, done.stdout


def test_kafka(holdfast, secure_kafka):
    settings = secure_kafka | {"kafka.security.protocol": "SSL", "topics.partitions": 1}
    done = holdfast("topics", "apply", "--shards", "1", settings=settings)
    assert done.returncode == 0 if holdfast.trusted else "verify failed" in done.stdout, done.stdout


def test_the_oidc_token_endpoint(holdfast, web, secure_kafka):
    oidc = {"method": "oidc", "client.id": "pod", "client.secret": "test", "token.endpoint.url": f"{web.url}/token"}
    settings = {f"kafka.sasl.oauthbearer.{name}": value for name, value in oidc.items()}
    settings |= {"kafka.security.protocol": "SASL_SSL", "kafka.sasl.mechanism": "OAUTHBEARER"}
    done = holdfast("topics", "apply", "--shards", "1", settings=secure_kafka | settings)
    assert ("/token" in web.paths) == holdfast.trusted, done.stdout
