"""The clients and `holdfast tail` on a broker with TLS, SASL and only the documented ACLs."""

import contextlib
import json
import os
import sys

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

import holdfast
from tests.lib import stack
from tests.lib.imitations import unsigned_token
from tests.sdk.cluster import APPS, PATIENCE, ROOT, node_tests, run

pytestmark = [pytest.mark.full, pytest.mark.timeout(600)]
LITERAL, PREFIXED = ResourcePatternType.LITERAL, ResourcePatternType.PREFIXED
ACLS = [
    ("client", ResourceType.TOPIC, "holdfast.tasks", LITERAL, AclOperation.WRITE),
    ("client", ResourceType.TOPIC, "holdfast.results", LITERAL, AclOperation.READ),
    ("client", ResourceType.GROUP, "billing", LITERAL, AclOperation.READ),
    ("tail", ResourceType.TOPIC, "holdfast.results", LITERAL, AclOperation.READ),
    ("tail", ResourceType.GROUP, "holdfast-tail-", PREFIXED, AclOperation.READ),
]


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    folder = tmp_path_factory.mktemp("tls")
    names = ["-subj", "/CN=broker", "-addext", "subjectAltName=IP:127.0.0.1"]
    run(
        "openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", "key", "-out", "cert", *names, cwd=folder
    )
    (folder / "both").write_text((folder / "key").read_text() + (folder / "cert").read_text())
    server, package = stack.Kafka(), "org.apache.kafka.common.security"
    server.login, server.certificate = f"127.0.0.1:{stack.free_port()}", str(folder / "cert")
    for name in "listeners", "advertised.listeners":
        server.settings[name] += f",LOGIN://{server.login}"
    server.settings["listener.security.protocol.map"] += ",LOGIN:SASL_SSL"
    users = 'user_client="sesame" user_tail="sesame"'
    server.settings |= {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": folder / "both",
        "listener.name.login.sasl.enabled.mechanisms": "OAUTHBEARER,PLAIN,SCRAM-SHA-512",
        "listener.name.login.plain.sasl.jaas.config": f"{package}.plain.PlainLoginModule required {users};",
        "listener.name.login.oauthbearer.sasl.jaas.config": f"{package}.oauthbearer.OAuthBearerLoginModule required;",
        "listener.name.login.scram-sha-512.sasl.jaas.config": f"{package}.scram.ScramLoginModule required;",
    }
    with server:
        admin = AdminClient({"bootstrap.servers": server.bootstrap})
        scram = UserScramCredentialUpsertion(
            "client", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096), b"sesame"
        )
        bindings = [
            AclBinding(kind, name, pattern, f"User:{user}", "*", operation, AclPermissionType.ALLOW)
            for user, kind, name, pattern, operation in ACLS
        ]
        changes = admin.create_acls(bindings) | admin.alter_user_scram_credentials([scram])
        changes |= admin.create_topics([NewTopic(f"holdfast.{name}", 2) for name in ("tasks", "results")])
        for change in changes.values():
            change.result(PATIENCE)
        run_id = "01900000-0000-7000-8000-000000000000"
        event = {"type": "run.succeeded", "event_id": run_id, "run_id": run_id, "tenant_id": "default", "task_id": "t"}
        event |= {"time": "2030-01-01T00:00:00Z", "epoch": 1, "revision": 1, "timeline": 1, "output": 7}
        producer = Producer({"bootstrap.servers": server.bootstrap})
        producer.produce("holdfast.results", json.dumps(event), "t")
        assert producer.flush(PATIENCE) == 0
        yield server


def login(secured, user):
    return {
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": secured.certificate,
        "sasl.mechanism": "PLAIN",
        "sasl.username": user,
        "sasl.password": "sesame",
    }


def test_the_python_client(secured):
    with holdfast.Client(secured.login, kafka=login(secured, "client")) as client:
        client.submit("echo")
        assert client.task("t").result(PATIENCE) == 7
        for group in None, "billing":
            with contextlib.closing(client.events(group=group)) as stream:
                assert next(stream).output == 7


def test_the_typescript_client(secured, node_project):
    node_tests(node_project, "secured:", {"HOLDFAST_KAFKA_BOOTSTRAP_SERVERS": secured.login, "CA": secured.certificate})


@pytest.mark.parametrize(
    "client",
    ["python", pytest.param("go", marks=pytest.mark.go), pytest.param("java", marks=pytest.mark.java)],
)
def test_a_token_login(secured, request, client):
    """test_the_typescript_client has the fourth SDK's."""
    env = os.environ | {"HOLDFAST_KAFKA_BOOTSTRAP_SERVERS": secured.login, "SSL_CERT_FILE": secured.certificate}
    if client in ("go", "java"):
        command = request.getfixturevalue(f"{client}_app")("login")
    else:
        env["PYTHONPATH"] = os.pathsep.join([str(ROOT), str(ROOT / "sdk/python/src")])
        command = [sys.executable, APPS / "login.py"]
    assert run(*command, env=env | {"TOKEN": unsigned_token("client", 600)}).split()[-1] == "7"


def test_tail(secured, build):
    settings = login(secured, "tail") | {"bootstrap.servers": secured.login}
    env = os.environ | {f"HOLDFAST_KAFKA_{name.upper().replace('.', '_')}": value for name, value in settings.items()}
    flags = ["--from-beginning", "--json", "--until-terminal", "1", "--timeout", str(PATIENCE)]
    assert json.loads(run(f"{build}/cli/holdfast-test", "tail", *flags, env=env))["output"] == 7
