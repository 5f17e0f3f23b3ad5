"""What ordinary APIs answer, through one shared pod: states, headers, expired tokens, certificates and MCP headers."""

import json
import pathlib
import re
import shutil
import ssl
import uuid

import pytest

from tests.lib.stack import ROOT, wait_until
from tests.lib.web_api import WebApi, reply

KEY = "capability = idempotency_key\nretention_ms = 1h\n"
OAUTH = "oauth_client_id = shop\ncredential_env = SECRET\noauth_token_url = @api/"
QUERY = "capability = query\nquery_url = @api/lookup/{operation_id}\n"
TOOLS = {
    "pay": KEY + "state = /status",
    "ship": "",
    "list": "method = GET\ncapability = safe_to_repeat\nresult_headers = Link\nmask = /*/email",
    "job": "capability = query\npoll_header = Location\nstate_succeeded = found\ncredential_env = SECRET\npoll_max_ms = 100",
    "slow": "capability = query\npoll_header = Location\nstate = /status\njob_timeout_ms = 1s\npoll_max_ms = 100",
    "found": QUERY + "state_succeeded = found",
    "stated": QUERY + "state = /status\nquery_found = /data/0",
    "by_id": "capability = query\nquery_url = @api/lookup/{remote_id}\nstate_succeeded = found",
    "expiring": OAUTH + "token\nnot_acted_statuses = 403,429\nfinal_statuses = 400,404",
    "forbidden": OAUTH + "other-token",
    "echo": "credential_env = LONG_SECRET\nresult_headers = X-Seen",
    "mcp": "kind = mcp",
    "trusting": KEY + "url = @tls/secure\nca_file = @certs/ca.pem",
    "rotating": KEY + "url = @tls/secure\nca_file = @folder/rotating.pem",
    "system": KEY + "url = @tls/secure",
}


@pytest.fixture(scope="module")
def site(new_site, tmp_path_factory, certificates):
    folder = tmp_path_factory.mktemp("responses")
    shutil.copy(certificates / "other.pem", folder / "rotating.pem")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificates / "good.both")
    environment = {"SECRET": "s3cret", "LONG_SECRET": "sk-live-CANARY", "SLACK_BOT_TOKEN": "token"}
    with WebApi() as api, WebApi(context) as tls, new_site(folder, environment=environment) as made:
        made.api, made.tls = api, tls
        api.scripts["token"] = [reply({"access_token": "old"}), reply({"access_token": "new"})]
        api.scripts["other-token"] = [reply({"access_token": "only"})]
        text = pathlib.Path(ROOT, "examples/tools/chat.conf").read_text()
        text = text.replace("url = https://slack.com", "allow_private = true\nurl = @api")
        for name, options in TOOLS.items():
            text += f"[tool.{name}]\n{options}\nallow_private = true\ntimeout_ms = 20s\n"
            text += "" if "\nurl" in options else f"url = @api/{name}\n"
        places = {"api": api.url, "tls": tls.url, "folder": folder, "certs": certificates}
        text = re.sub(r"@(\w+)", lambda match: str(places[match[1]]), text)
        made.start_pod("[admin]\nlisten =\n[dispatch]\ninterval_ms = 100\nretry_ms = 20\nretry_max_ms = 200\n" + text)
        yield made
        made.assert_clean_exit()


def begin(site, tool, *later_steps, **request):
    task = "t" + uuid.uuid4().hex
    site.submit(task, "plan", steps=[{"id": "s", "tool": tool, "request": request}, *later_steps])
    query = "SELECT operation_id FROM @schema@.operations_view WHERE task_id = %s AND step_id = 's'"
    return task, wait_until(lambda: site.db.sql(query, task), 60, "the call is registered")[0].operation_id


def call(site, tool, status="succeeded", **request):
    return site.await_status(begin(site, tool, **request)[1], status)


def evidence(site, operation, kind, count=1):
    def found():
        rows = [row.detail["evidence"] for row in site.evidence(operation) if row.kind == kind]
        return len(rows) >= count and rows

    return wait_until(found, 60, f"evidence of the kind {kind}")


@pytest.mark.parametrize(("code", "status"), [(200, "succeeded"), (422, "failed_final"), (500, "unknown")])
def test_an_echoed_credential_is_not_stored(site, code, status):
    site.api.scripts["echo"] = [reply({"got": "Bearer sk-live-CANARY"}, code, X_Seen="sk-live-CANARY")]
    row = call(site, "echo", status)
    stored = str([row.result, site.evidence(row.operation_id)])
    assert "Bearer [masked]" in stored and "CANARY" not in stored


def test_a_declined_payment_ships_nothing(site):
    declined = {"id": "p-1", "status": "failed"}
    site.api.scripts["pay"] = [reply(declined, 201)]
    task, operation = begin(site, "pay", {"id": "ship", "tool": "ship", "request": {}, "after": ["s"]})
    site.await_run(task, "failed")
    assert site.db.operation(operation).result == {"status": 201, "body": declined}
    assert site.api.seen["ship"] == []


def test_a_declined_resend_says_nothing_of_the_lost_attempt(site):
    site.api.scripts["pay"] = [reply({}, 502), reply({"status": "failed"}, 201)]
    _, operation = begin(site, "pay")
    evidence(site, operation, "response")
    assert site.db.operation(operation).status in ("unknown", "dispatching")


def test_the_chat_example(site):
    site.api.scripts["api"] = [reply({"ok": False, "error": "not_in_channel"}), reply({"ok": True, "ts": "1.50"})]
    assert call(site, "post_message", "failed_final").result["body"]["error"] == "not_in_channel"
    assert call(site, "post_message").remote_id == "1.50"


def test_a_page_has_its_link_and_stays_masked(site):
    site.api.scripts["list"] = [reply([{"email": "ann@example.com"}], Link='</list?page=2>; rel="next"')]
    task, operation = begin(site, "list")
    site.await_run(task, "succeeded")
    headers = {"link": '</list?page=2>; rel="next"'}
    result = {"status": 200, "headers": headers, "body": [{"email": "ann@example.com"}]}
    assert site.db.operation(operation).result == result
    for shown in site.cli("show", task, "--json"), site.cli("op", "show", operation, "--json"):
        assert "[masked]" in shown and "ann@example.com" not in shown


def test_a_location_is_polled_only_on_the_tools_origin(site):
    site.api.scripts["job"] = [reply(b"", 202, Location="/progress/7?a=b")]
    site.api.scripts["progress"] = [reply(b"", 202), reply({"name": "vm"})]
    assert call(site, "job").result == {"name": "vm"}
    polls = [(request.path, request.headers["Authorization"]) for request in site.api.seen["progress"]]
    assert polls == [("/progress/7?a=b", "Bearer s3cret")] * 2
    with WebApi() as other:
        site.api.scripts["job"] = [reply(b"", 202, Location=other.url + "/progress")]
        _, operation = begin(site, "job")
        assert "host and port" in evidence(site, operation, "unknown")[0]["detail"]
        evidence(site, operation, "query", 5)
        assert operation in site.cli("op", "list", dsn=site.boss_dsn) and not other.seen


def test_a_poll_can_name_the_next_address(site):
    with WebApi() as other:
        site.api.scripts["job"] = [reply(b"", 202, Location="/queue/a/7")]
        site.api.scripts["queue"] = [
            reply(b"", 202, Location=other.url + "/queue"),
            reply(b"", 302, Location="/login"),
            reply(b"", 202, Location="8"),
            reply(b"", 202),
            reply({"name": "vm"}),
        ]
        assert call(site, "job").result == {"name": "vm"}
        assert [request.path for request in site.api.seen["queue"]] == ["/queue/a/7"] * 3 + ["/queue/a/8"] * 2
        assert not other.seen


def test_a_state_in_neither_list_is_named(site):
    site.api.scripts["slow"] = [reply({"status": "Queued"}, 202, Location="/upper")]
    site.api.scripts["upper"] = [reply({"status": "SUCCEEDED"})]
    task, operation = begin(site, "slow")
    evidence(site, operation, "query")
    words = 'state "SUCCEEDED" is in neither state_succeeded nor state_failed'
    assert words in site.cli("show", task)
    wait_until(lambda: words in site.cli("failures", dsn=site.boss_dsn), 60, "the call's error names the state")


@pytest.mark.parametrize(
    "tool,response,code,words",
    [
        ("found", reply({"data": []}), 1, "would succeed"),
        ("by_id", reply({"data": []}), 1, "would succeed"),
        ("stated", reply({"data": [{"status": "succeeded"}]}), 1, "would succeed"),
        ("stated", reply({"data": []}), 0, "as declared"),
        ("found", reply({}, 404), 0, "as declared"),
        ("found", reply({}, 400), 1, "in neither"),
        ("by_id", reply({}, 400), 0, "leaves an operation unknown"),
    ],
)
def test_tool_check_judges_an_operation_that_does_not_exist(site, tool, response, code, words):
    site.api.scripts["lookup"] = [response]
    assert words in site.cli("tool", "check", tool, code=code)


def test_a_403_renews_the_token_only_if_it_means_not_executed(site):
    site.api.scripts["expiring"] = [
        lambda request: reply({}, 200 if "new" in request.headers["Authorization"] else 403)
    ]
    site.api.scripts["forbidden"] = [reply({}, 403)]
    call(site, "forbidden", "failed_final")
    assert call(site, "expiring").attempts_not_sent >= 1
    assert {request.headers["Authorization"] for request in site.api.seen["forbidden"]} == {"Bearer only"}
    call(site, "forbidden", "failed_final")


def test_each_tool_trusts_only_the_current_content_of_its_own_file(site, certificates):
    call(site, "trusting")  # its connection and TLS session stay available
    waiting = [begin(site, tool)[1] for tool in ("rotating", "system")]
    assert [evidence(site, operation, "not_sent")[0]["fault"] for operation in waiting] == ["tls", "tls"]
    shutil.copy(certificates / "ca.pem", pathlib.Path(site.folder, "rotating.pem"))
    site.await_status(waiting[0], "succeeded")
    shutil.copy(certificates / "other.pem", pathlib.Path(site.folder, "rotating.pem"))
    assert evidence(site, begin(site, "rotating")[1], "not_sent")[0]["fault"] == "tls"
    assert len(site.tls.seen["secure"]) == 2


class Stock:
    """An MCP server whose tool can begin to mirror its argument in a header."""

    def __init__(self):
        self.header, self.ttl_ms, self.methods, self.old_lists = None, 0, [], 0

    def __call__(self, http):
        request = json.loads(http.body)
        self.methods.append(request["method"])
        result = {"supportedVersions": ["2026-07-28"], "structuredContent": {}}
        if request["method"] == "tools/list":
            schema = {"properties": {"region": {"x-mcp-header": "Region" if self.old_lists else self.header}}}
            self.old_lists = max(self.old_lists - 1, 0)
            result = {"tools": [{"name": "mcp", "inputSchema": schema}], "ttlMs": self.ttl_ms}
        elif request["method"] == "tools/call" and self.header and not http.headers[f"Mcp-Param-{self.header}"]:
            return reply({"jsonrpc": "2.0", "id": None, "error": {"code": -32020, "message": "missing"}}, 400)
        return reply({"jsonrpc": "2.0", "id": request["id"], "result": result})


def test_an_mcp_tool_is_listed_again_after_its_ttl_or_a_refusal(site):
    site.api.scripts["mcp"] = [stock := Stock()]
    call(site, "mcp", region="eu")
    stock.ttl_ms = 3_600_000

    def listed_again():
        call(site, "mcp", region="eu")
        return stock.methods.count("tools/list") == 2

    wait_until(listed_again, 60, "the list has expired", every=0.4)
    stock.header, stock.methods = "Region", []
    assert call(site, "mcp", region="eu").attempts_not_sent == 1
    assert stock.methods == ["tools/call", "tools/list", "tools/call"]
    stock.methods = []
    assert call(site, "mcp", "failed_final").result["error"]["code"] == -32020
    assert stock.methods == ["tools/call", "tools/list"] * 13

    stock.header, stock.old_lists = "Zone", 3  # a rolling deploy
    assert call(site, "mcp", region="eu").attempts_not_sent == 4
