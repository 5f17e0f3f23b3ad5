"""Ordinary web APIs, called by one shared pod: encodings, responses, retries, credentials and examples/tools."""

import base64
import contextlib
import gzip
import json
import pathlib
import random
import re
import shutil
import socket
import ssl
import subprocess
import threading
import uuid
from urllib.parse import parse_qsl, unquote, urlsplit

import pytest

from tests.lib.stack import ROOT, die_with_parent, free_port, wait_until
from tests.lib.web_api import WebApi, reply

SAFE = "capability = safe_to_repeat\nmax_attempts = 3"
OAUTH = "oauth_client_id = shop\noauth_scope = a b\ncredential_env = CLIENT_SECRET\noauth_token_url = @api/"
TOOLS = {
    "get": "url = @api/get/{id}/x?v=1&q={q}\nmethod = GET\nheader.accept = application/vnd.a+json",
    "delete": "url = @api/delete/{id}\nmethod = DELETE",
    "form": "header.Content-Type = application/x-www-form-urlencoded",
    **{name: f"response = {name}" for name in ("auto", "json", "text", "base64", "ignore")},
    "safe": SAFE,
    "slow": SAFE + "\ntimeout_ms = 5m",
    "keyed": "capability = idempotency_key\nretention_ms = 7d",
    "limited": "",
    "accounts": "key_by = /account",
    "oversized": "",
    "daily": "",
    "bounded": "rate_limit_attempts = 2",
    "dpop": OAUTH + "dpop-token\noauth_resource = urn:shop",
    "rotated": "credential_file = @folder/credential",
    "oauth": OAUTH + "token",
    "expiring": OAUTH + "short\noauth_auth = body",
    "mcp": OAUTH + "token\nkind = mcp",
    "mutual": "url = @tls/mutual\nca_file = @certs/ca.pem\ncert_file = @certs/good.pem\nkey_file = @certs/good.key\n"
    "proxy = @proxy\nallow_private = false",
    "private": "allow_private = false",
    "script": 'url =\nkind = exec\ncommand = "echo saved ; true"',
}
ENVIRONMENT = {"CLIENT_SECRET": "s3cret+", "STRIPE_API_KEY": "sk_test_123", "OPENAI_API_KEY": "key"}


def example(name, url):
    """The example with its vendor's address replaced by a local one."""
    text = pathlib.Path(ROOT, "examples", "tools", f"{name}.conf").read_text()
    return re.sub(r"url = https://[^/]+", f"allow_private = true\nurl = {url}", text)


def start(site, tools):
    text = "[admin]\nlisten =\n[relay]\nenabled = off\n[sweep]\ninterval_ms = 100\n"
    site.start_pod(text + "[dispatch]\ninterval_ms = 250\nretry_ms = 20\nretry_max_ms = 200\n" + tools)


def begin(site, tool, /, **request):
    task = "t" + uuid.uuid4().hex
    site.submit(task, "plan", steps=[{"id": "s", "tool": tool, "request": request}])
    query = (
        "SELECT operation_id FROM @schema@.tool_operations JOIN @schema@.agent_runs USING (run_id) WHERE task_id = %s"
    )
    return wait_until(lambda: site.db.sql(query, task), 60, "the operation is registered")[0].operation_id


def call(site, tool, status="succeeded", /, **request):
    return site.await_status(begin(site, tool, **request), status, 60)


def explanation(site, operation_id):
    def details():
        return [e.detail["evidence"].get("detail", "") for e in site.evidence(operation_id) if "evidence" in e.detail]

    return wait_until(details, 60, "an attempt is recorded")[-1]


@pytest.fixture(scope="module")
def site(new_site, tmp_path_factory, certificates):
    folder = tmp_path_factory.mktemp("tools")
    (folder / "credential").write_text("old\n")
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=certificates / "ca.pem")
    context.load_cert_chain(certificates / "good.both")
    context.verify_mode, context.verify_flags = ssl.CERT_REQUIRED, ssl.VERIFY_DEFAULT
    with WebApi() as api, WebApi(context) as tls, new_site(folder, environment=ENVIRONMENT) as made:
        made.api, made.tls = api, tls
        api.scripts["token"] = [reply({"access_token": "first", "token_type": "bearer", "expires_in": 3600})]
        api.scripts["short"] = [
            reply({"error": "invalid_client"}, 401),
            reply({"access_token": "a", "expires_in": "2"}),
        ]
        api.scripts["dpop-token"] = [reply({"access_token": "bound", "token_type": "DPoP"})]
        text = ""
        for name, options in TOOLS.items():
            text += f"[tool.{name}]\n{options}\n"
            text += "" if options.startswith("url") else f"url = @api/{name}\n"
            text += "" if "timeout_ms" in options else "timeout_ms = 20s\n"
            text += "" if "allow_private" in options else "allow_private = true\n"
        places = {"api": api.url, "tls": tls.url, "folder": folder, "certs": certificates}
        places["proxy"] = api.url.replace("//", "//user:pass@")
        text = re.sub(r"@(\w+)", lambda m: str(places[m[1]]), text)
        start(made, text + "".join(example(name, api.url) for name in ("payments", "completion", "webhook")))
        yield made
        made.assert_clean_exit()
        assert "s3cret" not in made.logs()


def test_parameters_arrive_unchanged(site):
    rng = random.Random(1)
    for _ in range(5):
        a, b, c = ("".join(rng.choices("a/?#&=%+ @:\\{}\r\né日", k=30)) for _ in range(3))
        call(site, "get", id=a, q=b, tag=[c, 2**63 - 1, True], absent=None)
        request = site.api.seen["get"][-1]
        url = urlsplit(request.path)
        assert [unquote(part) for part in url.path.split("/")] == ["", "get", a, "x"]
        assert parse_qsl(url.query) == [("v", "1"), ("q", b), ("tag", c), ("tag", str(2**63 - 1)), ("tag", "true")]
    assert (request.method, request.body, request.headers["Content-Type"]) == ("GET", b"", None)
    assert request.headers.get_all("Accept") == ["application/vnd.a+json"]
    call(site, "delete", id=7)
    assert [(r.method, r.path, r.body) for r in site.api.seen["delete"]] == [("DELETE", "/delete/7", b"")]


@pytest.mark.full
@pytest.mark.parametrize(
    "tool,fields,words",
    [
        ("get", {"id": ".."}, "segment"),
        ("get", {"id": "a/../b"}, "segment"),
        ("get", {"id": ""}, "empty"),
        ("get", {}, 'field "id"'),
        ("get", {"id": 1, "v": 2}, "already sets"),
        ("get", {"id": "x" * 20000}, "16 KiB"),
        ("form", {"k" * 50000: [1] * 10000}, "20 MiB"),
    ],
)
def test_a_request_that_cannot_be_encoded_fails_unsent(site, tool, fields, words):
    site.api.seen[tool].clear()
    assert words in call(site, tool, "failed_final", q="q", **fields).result["refused"]
    assert site.api.seen[tool] == []


@pytest.mark.full
def test_nested_forms(site):
    call(site, "form", items=[{"price": "a&b"}, {"n": 2}], tags=["x"])
    request = site.api.seen["form"][-1]
    assert parse_qsl(request.body.decode()) == [("items[0][price]", "a&b"), ("items[1][n]", "2"), ("tags[0]", "x")]
    assert request.headers.get_all("Content-Type") == ["application/x-www-form-urlencoded"]


@pytest.mark.parametrize(
    "tool,response,result",
    [
        ("auto", reply({"id": 2**63 - 1}), {"id": 2**63 - 1}),
        ("auto", reply(gzip.compress(b'{"a":1}'), Content_Encoding="gzip"), {"a": 1}),
        ("auto", reply(b"queued", Content_Type="Text/Plain; charset=utf-8"), "queued"),
        ("text", reply(b"<a/>", Content_Type="application/xml"), "<a/>"),
        ("text", reply(rb'[NaN,"\u0000"]'), r'[NaN,"\u0000"]'),
        ("text", reply(b""), ""),
        ("base64", reply(b"\0\xff"), "AP8="),
        ("ignore", reply(b"\0"), None),
        ("script", None, "saved\n"),
    ],
)
def test_responses(site, tool, response, result):
    site.api.scripts[tool] = [response]
    assert call(site, tool).result == result


@pytest.mark.full
@pytest.mark.parametrize(
    "tool,response,words",
    [
        ("auto", reply(b"<p>Log in</p>", Content_Type="text/html"), "response = text"),
        ("auto", reply(b'{"a":NaN}', Content_Type="text/plain"), "NaN"),
        ("json", reply(b"ok", Content_Type="text/plain"), "response = text"),
        ("text", reply(b"\xff"), "response = base64"),
        ("auto", reply({}, 503), "capability = safe_to_repeat"),
    ],
)
def test_show_explains_an_unknown_outcome(site, tool, response, words):
    site.api.scripts[tool] = [response]
    operation = call(site, tool, "unknown")
    assert operation.not_before is None
    assert words in site.cli("show", str(operation.run_id))


@pytest.mark.full
def test_a_private_address_names_the_option(site):
    assert "allow_private" in explanation(site, begin(site, "private"))
    assert site.api.seen["private"] == []


@pytest.mark.full
def test_an_oversized_response_is_requested_once(site):
    response = reply(gzip.compress(b" " * 30_000_000), Content_Encoding="gzip")
    site.api.scripts.update(keyed=[response], safe=[response])
    assert call(site, "safe", "failed_final").result == {"error": "response_too_large", "attempts": 1, "status": 200}
    operation = call(site, "keyed", "unknown")
    assert (operation.not_before - operation.updated_at).days == 1
    assert "max_response_bytes" in explanation(site, operation.operation_id)
    assert site.evidence(operation.operation_id)[-1].detail["evidence"]["body_bytes"] == 16 << 20


@pytest.mark.full
def test_an_oversized_json_response_is_a_success_without_a_result(site):
    site.api.seen["keyed"].clear()
    site.api.scripts["keyed"] = [reply(gzip.compress(b"[" + b" " * 17_000_000 + b"]"), Content_Encoding="gzip")]
    assert call(site, "keyed", "succeeded").result == {"$result_too_large": True}


@pytest.mark.full
@pytest.mark.parametrize(
    "statuses,status,result",
    [
        ([503, 429, 500, 200], "succeeded", {}),
        ([503, 404], "failed_final", {"status": 404, "body": {}}),
        ([503, 503, 502], "failed_final", {"error": "attempts_exhausted", "attempts": 3, "status": 502}),
    ],
)
def test_safe_calls_are_repeated_up_to_the_limit(site, statuses, status, result):
    site.api.seen["safe"].clear()
    site.api.scripts["safe"] = [reply({}, code) for code in statuses]
    assert call(site, "safe", status).result == result
    assert len(site.api.seen["safe"]) == len(statuses)


@pytest.mark.full
def test_long_claims_and_lost_attempts(site):
    release = threading.Event()
    site.api.scripts["slow"] = [lambda _: release.wait(120) and reply({})]
    operation_id = begin(site, "slow")
    update = "UPDATE @schema@.tool_operations SET {} = now() WHERE operation_id = %s AND status = %s"
    for attempt in (1, 2, 3):
        wait_until(lambda n=attempt: len(site.api.seen["slow"]) == n, 60, "the attempt arrives")
        operation = site.db.operation(operation_id)
        assert (operation.dispatch_until - operation.updated_at).total_seconds() == 330
        site.db.sql(update.format("dispatch_until"), operation_id, "dispatching")
        wait_until(lambda r=operation.revision: site.db.operation(operation_id).revision > r, 60, "the claim expires")
        site.db.sql(update.format("not_before"), operation_id, "unknown")
    assert site.await_status(operation_id, "failed_final").result == {"error": "attempts_exhausted", "attempts": 3}
    release.set()
    assert len(site.api.seen["slow"]) == 3


@pytest.mark.parametrize("status", [429, 403])
def test_a_rate_limit_holds_the_whole_tool(site, status):
    site.api.scripts["limited"] = [reply({}, status, Retry_After="300"), reply({})]
    assert call(site, "limited", "unknown").attempts_not_sent == 1
    waiting = begin(site, "limited")
    call(site, "form")
    assert site.db.operation(waiting).status == "prepared"
    assert site.db.one("SELECT * FROM holdfast_v1.tool_pause('limited', false, 'ops', 'quota raised')") == "ok"
    site.await_status(waiting, "succeeded")


@pytest.mark.full
def test_a_rate_limit_holds_only_the_key_of_a_tool_with_keys(site):
    site.api.scripts["accounts"] = [reply({}, 429, Retry_After="300"), reply({})]
    call(site, "accounts", "unknown", account="a")
    waiting = begin(site, "accounts", account="a")
    call(site, "accounts", account="b")
    assert site.db.operation(waiting).status == "prepared"
    site.db.sql("SELECT holdfast_v1.tool_pause('accounts', false, 'ops', 'quota raised')")
    site.await_status(waiting, "succeeded")


@pytest.mark.full
def test_a_call_that_is_always_rate_limited_stops_holding_its_tool(site):
    site.api.scripts["oversized"] = [lambda request: reply({}, 429 if b"big" in request.body else 200)]
    stuck = begin(site, "oversized", size="big")
    wait_until(lambda: site.db.operation(stuck).attempts_not_sent >= 6, 60, "six rejections")
    assert len(re.findall('dispatch.tool_held.*"oversized"', site.logs())) == 3
    assert "rate_limit_attempts" in explanation(site, stuck)
    call(site, "oversized", size="small")
    age = "SELECT (t ->> 'queued_oldest_seconds')::float FROM @iface@.stats(), jsonb_array_elements(tools) t"
    wait_until(lambda: site.db.one(age + " WHERE t ->> 'tool' = 'oversized'") > 0, 60, "the call counts as queued")
    site.api.scripts["oversized"] = [reply({})]
    site.await_status(stuck, "succeeded")


@pytest.mark.full
def test_a_day_of_rate_limits_fails_the_call_by_default(site):
    site.api.scripts["daily"] = [reply({}, 429)]
    stuck = begin(site, "daily")
    wait_until(lambda: site.db.operation(stuck).attempts_not_sent >= 11, 60, "eleven rejections")
    for table, column in ("operation_evidence", "at"), ("tool_operations", "created_at"):
        site.db.sql(
            f"UPDATE @schema@.{table} SET {column} = {column} - interval '1 day' WHERE operation_id = %s", stuck
        )
    site.await_status(stuck, "failed_final")
    assert site.db.operation(stuck).result["error"] == "rate_limited"


@pytest.mark.full
def test_permanent_rate_limits_fail_the_call(site):
    site.api.scripts["bounded"] = [reply({}, 429)]
    assert call(site, "bounded", "failed_final").result == {"error": "rate_limited", "attempts": 2, "status": 429}
    no_credit = {"error": {"code": "insufficient_quota"}}
    site.api.scripts["v1"] = [reply({"error": {"code": "rate_limit_exceeded"}}, 429), reply(no_credit, 429)]
    failed = call(site, "complete", "failed_final")
    assert (failed.attempts, failed.result) == (2, {"status": 429, "body": no_credit})


@pytest.mark.full
def test_the_payment_example_follows_the_retry_header(site):
    site.api.scripts["v1"] = [reply({}, 424, Stripe_Should_Retry="false")]
    assert call(site, "create_payment", "failed_final").attempts == 1
    site.api.scripts["v1"] = [
        reply({}, 424, Stripe_Should_Retry="true"),
        reply({}, 400, Stripe_Should_Retry="true"),
        reply({}, 500, Stripe_Should_Retry="false"),
        reply({"id": "pi_1"}),
    ]
    assert call(site, "create_payment").attempts == 4
    call(site, "get_payment", id="pi_1", expand=["customer"])
    assert unquote(site.api.seen["v1"][-1].path) == "/v1/payment_intents/pi_1?expand[0]=customer"


@pytest.mark.full
def test_a_token_of_another_type_is_not_sent(site):
    assert "token_type" in explanation(site, begin(site, "dpop"))
    assert site.api.seen["dpop"] == []
    assert dict(parse_qsl(site.api.seen["dpop-token"][0].body.decode()))["resource"] == "urn:shop"


def accept_only(token):
    return [lambda request: reply({}, 200 if request.headers["Authorization"] == f"Bearer {token}" else 401)]


@pytest.mark.full
def test_calls_wait_for_a_rotated_credential_and_run_once(site):
    site.api.scripts["rotated"] = accept_only("new")
    operations = [begin(site, "rotated", n=n) for n in range(5)]
    assert "401" in explanation(site, operations[0])
    wait_until(lambda: re.search("dispatch.tool_held.*rotated.*unauthorized", site.logs()), 60, "the hold is logged")
    pathlib.Path(site.folder, "credential").write_text("new\n")
    for operation in operations:
        site.await_status(operation, "succeeded")
    accepted = [r for r in site.api.seen["rotated"] if r.headers["Authorization"] == "Bearer new"]
    assert sorted(json.loads(r.body)["n"] for r in accepted) == list(range(5))


def test_oauth_tokens_are_cached_and_replaced_when_revoked(site):
    call(site, "oauth")
    site.api.scripts["token"] = [reply({"access_token": "second"})]
    call(site, "oauth")
    site.api.scripts["oauth"] = accept_only("second")
    call(site, "oauth")
    assert [r.headers["Authorization"] for r in site.api.seen["oauth"]] == ["Bearer first"] * 3 + ["Bearer second"]
    request, for_mcp = sorted(site.api.seen["token"][:2], key=lambda r: r.body)
    assert dict(parse_qsl(for_mcp.body.decode()))["resource"] == f"{site.api.url}/mcp"
    assert request.headers["Authorization"] == "Basic " + base64.b64encode(b"shop:s3cret%2B").decode()
    assert request.body == b"grant_type=client_credentials&scope=a%20b"
    assert "status 200" in site.cli("tool", "check", "oauth", code=None)

    def mcp(request):
        result = {"supportedVersions": ["2026-07-28"], "tools": [{"name": "mcp"}], "structuredContent": {"n": 1}}
        if request.headers["Authorization"] != "Bearer second":
            return reply({}, 401)
        return reply({"jsonrpc": "2.0", "id": json.loads(request.body)["id"], "result": result})

    site.api.scripts["mcp"] = [mcp]
    assert call(site, "mcp").result == {"n": 1}
    site.api.scripts["token"] = [reply({"error": "invalid_client"}, 401)]
    assert "invalid_client" in site.cli("tool", "check", "oauth", code=None)


@pytest.mark.full
def test_oauth_tokens_are_renewed_without_a_401(site):
    wait_until(lambda: len(site.api.seen["short"]) >= 3, 60, "a failure, a token and its renewal")
    assert dict(parse_qsl(site.api.seen["short"][0].body.decode()))["client_secret"] == "s3cret+"
    site.api.scripts["expiring"] = accept_only("a")
    call(site, "expiring")
    assert len(site.api.seen["expiring"]) == 1


def test_a_client_certificate_through_a_proxy(site):
    operation = begin(site, "mutual")
    assert "403" in explanation(site, operation)
    site.api.tunnel_port = site.tls.server_port
    site.await_status(operation, "succeeded")
    [request] = site.tls.seen["mutual"]
    assert request.headers["Proxy-Authorization"] is None
    assert site.api.seen["CONNECT"][-1].headers["Proxy-Authorization"] == "Basic dXNlcjpwYXNz"
    site.tls.scripts["mutual"] = [reply({}, 502)]
    assert call(site, "mutual", "unknown").not_before is None


def pay(site):
    created = call(
        site, "create_payment", amount=2000, currency="eur", capture_method="manual", metadata={"order": "A-7"}
    )
    call(site, "capture_payment", id=created.remote_id, amount_to_capture=1500)
    assert call(site, "get_payment", id=created.remote_id, expand=["customer"]).result["id"] == created.remote_id
    return created.result


def test_the_examples(site):
    site.api.seen["v1"].clear()
    site.api.scripts["v1"] = [reply({}, 502), reply({"id": "pi_1"})]
    pay(site)
    first, second, capture, _ = site.api.seen["v1"]
    assert first.headers["Idempotency-Key"] == second.headers["Idempotency-Key"] != capture.headers["Idempotency-Key"]
    assert (capture.path, capture.body) == ("/v1/payment_intents/pi_1/capture", b"amount_to_capture=1500")
    completion = {"choices": [{"message": {"content": "Hi"}}]}
    site.api.scripts["v1"] = [reply({}, 503), reply(completion)]
    assert call(site, "complete", model="m", messages=[{"role": "user", "content": "Hello"}]).result == completion
    site.api.scripts["services"] = [reply(b"ok", Content_Type="text/html")]
    assert call(site, "notify", text="paid").result == "ok"


@pytest.mark.full
@pytest.mark.skipif(not shutil.which("stripe-mock"), reason="go install github.com/stripe/stripe-mock@v0.203.0")
def test_the_payment_example_against_stripe_mock(new_site, tmp_path):
    port = free_port()
    command = ["stripe-mock", "-http-addr", f"127.0.0.1:{port}", "-https-addr", f"127.0.0.1:{free_port()}"]

    def listening():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with contextlib.ExitStack() as cleanup:
        cleanup.callback(cleanup.enter_context(subprocess.Popen(command, preexec_fn=die_with_parent)).kill)
        made = cleanup.enter_context(new_site(tmp_path, environment=ENVIRONMENT))
        wait_until(listening, 60, "stripe-mock listens")
        start(made, example("payments", f"http://127.0.0.1:{port}"))
        assert pay(made)["amount"] == 2000
        assert call(made, "create_payment", "failed_final", amount="many").result["status"] == 400
