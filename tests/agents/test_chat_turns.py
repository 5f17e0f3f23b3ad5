"""Chats and failed requests of the Pydantic AI adapter under the test runner."""

import json
import random
import socket
import urllib.request
from pathlib import Path

import boto3
import botocore.config
import httpx2
import pytest
import requests
from pydantic_ai import RunContext
from pydantic_ai.models.anthropic import AnthropicModel
from pydantic_ai.models.bedrock import BedrockConverseModel
from pydantic_ai.models.openai import OpenAIChatModel, OpenAIResponsesModel
from pydantic_ai.models.test import TestModel
from pydantic_ai.providers.anthropic import AnthropicProvider
from pydantic_ai.providers.bedrock import BedrockProvider
from pydantic_ai.providers.openai import OpenAIProvider

import holdfast
from holdfast._agents.transport import never_sent
from holdfast.chat import chat_task
from holdfast.pydantic_ai import respond
from holdfast.testing import Runner, each_crash
from tests.agents.shop import Shop, say

pytestmark = pytest.mark.timeout(600)
PAY = {"calls": [["c1", "pay", {"cents": 5}]]}


@pytest.fixture(scope="module")
def llm(model):
    return OpenAIChatModel("scripted", provider=OpenAIProvider(base_url=model.url, api_key="none"))


@pytest.mark.full
def test_a_crash_at_each_point_leaves_the_same_history(llm, model):
    shop = Shop(llm, {"tools": {"pay": {"capability": "safe_to_repeat"}}}, system_prompt="Be brief.")
    model.script("one", PAY, {"text": "first"})
    model.script("two", {"text": "second"})
    for runner in each_crash(shop.app):
        run = runner.start("chat")
        say(run, "one")
        say(run, "two")
        runner.advance("1h")
        contents = [message.get("content") for message in model.requests["two"]]
        assert contents == ["Be brief.", "one", None, "receipt", "first", "two"]
        assert (run.state["turn"], run.state["status"]) == ("two", "done")
        assert run.history()["input"]["turns"][0]["events"][1]["output"] == "receipt"
        assert "bot:model" not in json.dumps(run.history()["journal"])


def test_stop_withdraws_an_unapproved_call_and_waits_for_one_that_was_sent(llm, model):
    shop = Shop(llm, {"tools": {"pay": {"approval": "required"}}})
    model.script("one", PAY)
    asked = model.script("two", PAY)
    model.script("three", {"text": "ok"})
    runner = Runner(shop.app)
    run = runner.start("chat")
    say(run, "one")
    first = run.calls["c1"]
    assert [data["type"] for _, data in run.chunks] == ["turn-start", "tool-call", "approval-request"]
    for turn in ("early", "one", "one"):
        run.signal("stop", turn)
    say(run, "early")
    assert run.state["status"] == "stopped"
    say(run, "two")
    runner.inject_unknown("c1")
    run.approve("c1")
    run.signal("stop", "two")
    assert run.state["status"] == "running"
    run.resolve("c1", "receipt")
    say(run, "three")
    assert (first.approval, shop.payments, asked) == ("withdrawn", [5], [0])
    notes = [message["content"] for message in model.requests["three"] if message["role"] == "assistant"]
    assert "withdrawn and not executed" in notes[0] and 'pay({"cents": 5}): returned "receipt"' in notes[2]


def test_a_failed_turn_keeps_its_effects_and_does_not_end_the_chat(llm, model):
    model.script("one", PAY, {"faults": [400]})
    model.script("two", {"text": "ok"})
    run = Runner(Shop(llm).app).start("chat")
    say(run, "one", {"type": "file", "mediaType": "image/png", "url": "data:image/png;base64,QUJD"})
    assert run.state["status"] == "failed"
    say(run, "two")
    first, second = (json.dumps(model.requests[prompt]) for prompt in ("one", "two"))
    assert "QUJD" in first and "QUJD" not in second and "receipt" in second


def test_the_file_of_a_stopped_turn_fails_only_one_later_turn(llm, model):
    model.script("two", {"faults": [400]})
    model.script("three", {"text": "ok"})
    model.script("file", PAY)
    run = Runner(Shop(llm, {"tools": {"pay": {"approval": "required"}}}).app).start("chat")
    say(run, "file", {"type": "file", "mediaType": "image/png", "url": "data:image/png;base64,QUJD"})
    run.signal("stop", "file")
    for prompt, is_sent in (("two", True), ("three", False)):
        say(run, prompt)
        assert ("QUJD" in json.dumps(model.requests[prompt])) is is_sent


def test_a_failed_turn_withdraws_its_unapproved_calls(llm, model):
    shop = Shop(llm, {"tools": {"pay": {"approval": "required"}, "broken": {"read_only": True}}})
    shop.agent.tool_plain(name="broken")(lambda: 1 / 0)
    model.script("one", {"calls": [*PAY["calls"], ["c2", "broken", {}]]})
    runner = Runner(shop.app)
    run = runner.start("chat")
    say(run, "one")
    call = run.calls["c1"]
    runner.advance("1h")
    assert (run.state["status"], call.approval) == ("failed", "withdrawn")


def test_bad_messages_are_refused_and_a_long_answer_is_shortened(model, monkeypatch):
    monkeypatch.setattr("holdfast._values._json.MAX_PAYLOAD_BYTES", 800_000)
    app = holdfast.App()

    @chat_task(app)
    async def chat(ctx, turn):
        turn.say("\0" + "x" * 250_000)

    run = Runner(app).start(chat)
    for payload in (None, 7, " ", {"message": {"id": "a", "role": "system", "parts": []}}):
        assert run.request("message", payload)["code"] == "invalid"
    assert "data: URL" in say(run, "link", {"type": "file", "mediaType": "image/png", "url": model.url})["error"]
    say(run, "one")
    assert "answered already" in say(run, "one")["error"]
    assert say(run, "long", {"type": "text", "text": "x" * 760_000})["code"] == "too_large"
    say(run, "two")
    say(run, "three")
    assert (run.status, run.state["turn"], run.state["status"]) == ("running", "three", "done")
    assert [turn["events"][0]["text"][-3:] for turn in run.history()["input"]["turns"]] == ["ed]", "ed]", "xxx"]


def again(run, id, text, retry):
    message = {"id": id, "role": "user", "parts": [{"type": "text", "text": text}]}
    return run.request("message", {"message": message, "retry": retry})


def questions(run):
    return [turn["message"]["parts"][0]["text"] for turn in run.history()["input"]["turns"]]


def test_an_edit_discards_later_turns_unless_one_sent_a_call(llm, model):
    shop = Shop(llm, {"tools": {"pay": {"approval": "required"}}})
    for prompt in ("denied", "stopped", "paid"):
        model.script(prompt, PAY)
    model.script("hello", {"text": "ok"})
    run = Runner(shop.app).start("chat")
    say(run, "hello")
    say(run, "denied")
    run.deny("c1", reason="no")
    say(run, "stopped")
    run.signal("stop", "stopped")
    run.signal("stop", "denied")  # too late, and not meant for the edit
    again(run, "denied", "paid", "r1")
    run.approve("c1")
    assert questions(run) == ["hello", "paid"] and "denied" not in str(model.requests["paid"])
    again(run, "lost", "stopped", "r2")
    run.signal("stop", "r2")
    assert [again(run, id, "x", "r3")["code"] for id in ("hello", "denied")] == ["irreversible"] * 2
    assert again(run, "lost", "x", 7)["code"] == "invalid"
    assert (questions(run), shop.payments) == (["hello", "paid", "stopped"], [5])


def test_a_call_of_the_function_itself_prevents_an_edit():
    app = holdfast.App()

    @app.tool
    def bill(op):
        pass

    @chat_task(app)
    async def chat(ctx, turn):
        await ctx.call("bill", bill)

    say(run := Runner(app).start(chat), "one")
    assert again(run, "one", "two", "r")["code"] == "irreversible"


def test_the_window_limits_the_model_and_not_the_page(llm, model, caplog):
    shop = Shop(llm)

    @chat_task(shop.app)
    async def brief(ctx, turn):
        del (turn.history if turn.text == "four" else turn.window)[:-1]
        await respond(shop.agent, turn)

    run = Runner(shop.app).start(brief)
    for prompt in ("one", "two", "three"):
        model.script(prompt, {"text": "ok"})
        say(run, prompt)
    assert [message["content"] for message in model.requests["three"]] == ["two", "ok", "three"]
    assert questions(run) == ["one", "two", "three"] and "turn.window" not in caplog.text
    say(run, "four")
    assert questions(run) == ["three", "four"] and "turn.window" in caplog.text


@pytest.mark.parametrize("source", ["answer", "tool"])
def test_half_a_surrogate_pair_fails_no_turn(llm, model, source):
    shop, half = Shop(llm), "half \ud83d of \U0001f600"
    shop.agent.tool_plain(name="cut")(lambda: half if source == "tool" else "")
    model.script("one", {"text": half if source == "answer" else "", "calls": [["c1", "cut", {}]]}, {"text": half})
    model.script("two", {"text": "ok"})
    run = Runner(shop.app).start("chat")
    for prompt in ("one", "two"):
        say(run, prompt)
        assert run.state["status"] == "done"
    assert str(model.requests["two"]).count("half \ufffd of \U0001f600") == 2


def test_a_turn_of_release_0_4_is_repaired_and_cannot_be_edited(llm, model):
    message = {"id": "old", "role": "user", "parts": [{"type": "text", "text": "old"}]}
    old = {"message": message, "status": "done", "events": [], "$agent": '{"items":[],"note":"\\ud83d"}'}
    model.script("new", {"text": "ok"})
    say(run := Runner(Shop(llm).app).start("chat", {"turns": [old]}), "new")
    assert (run.state["status"], model.requests["new"][1]["content"]) == ("done", "\ufffd")
    assert again(run, "old", "x", "r")["code"] == "irreversible"


def photo(size, letter="A"):
    return {"type": "file", "mediaType": "image/png", "url": "data:image/png;base64," + letter * size}


def test_a_full_chat_answers_every_message_and_marks_each_removal(monkeypatch):
    monkeypatch.setattr("holdfast._values._json.MAX_PAYLOAD_BYTES", 200_000)
    app, rng = holdfast.App(), random.Random(42)

    @chat_task(app)
    async def chat(ctx, turn):
        turn.say('é"' * int(turn.text.split("-")[1]))

    run, ids = Runner(app).start(chat), []
    for number in range(40):
        ids.append(f"{number}-{rng.choice([1, 1, 1000, 1000, 30_000])}")
        say(run, ids[-1], file := photo(rng.choice([4, 40_000, 140_000])))
        kept = [turn["message"] for turn in run.history()["input"]["turns"]]
        assert [message["id"] for message in kept] == ids[-len(kept) :]
        assert ("Earlier messages" in kept[0]["parts"][0]["text"]) == (len(kept) < len(ids))
        assert kept[-1]["parts"][-1] == file or "was removed" in kept[-1]["parts"][-1]["text"]
    assert len(kept) < len(ids)


def test_a_tool_reads_a_full_chat_and_the_journal_has_each_file_once(llm, model, monkeypatch):
    monkeypatch.setattr("holdfast._values._json.MAX_PAYLOAD_BYTES", 1_600_000)
    shop, seen = Shop(llm, {"tools": {"look": {"approval": "required"}}}), []

    @shop.agent.tool
    def look(ctx: RunContext):
        seen.append((ctx.prompt[1].base64, ctx.messages[0].parts[0].content))

    model.script("old", {"text": "ok"})
    model.script("new", {"calls": [[id, "look", {}] for id in "ab"]})
    run = Runner(shop.app).start("chat")
    say(run, "old", photo(1_200_000, "B"))
    say(run, "new", photo(1_200_000))
    run.approve("a")
    assert json.dumps(run.history()["journal"]).count("A" * 1_200_000) == 3  # with the signal and the turn's start
    run.approve("b")
    assert seen == [("A" * 1_200_000, "old\n[The attachment image/png was removed, because the chat was full.]")] * 2


def test_what_the_model_refuses_is_not_sent_for_ever(llm, model):
    model.script("paid", PAY, {"faults": [400]})
    model.script("rude", {"faults": [400]})
    model.script("next", {"text": "ok"})
    run = Runner(Shop(llm).app).start("chat")
    for prompt in ("paid", "rude", "next"):
        say(run, prompt)
    before, after = (str(model.requests[prompt]) for prompt in ("rude", "next"))
    assert all(word in before and word not in after for word in ("paid", "receipt", "rude"))
    assert 'pay({"cents": 5}): succeeded' in after


def test_an_effect_whose_result_is_too_large_does_not_end_the_chat(llm, model):
    shop = Shop(llm)
    shop.agent.tool_plain(name="export")(lambda: "x" * 17_000_000)
    model.script("one", {"calls": [["c1", "export", {}]]})
    say(run := Runner(shop.app).start("chat"), "one")
    assert run.state["status"] == "done" and "The call succeeded" in model.requests["one"][-1]["content"]


ENDINGS = json.loads((Path(__file__).parent / "apps/endings.json").read_text())


@pytest.mark.parametrize("name", ENDINGS)
def test_streams_without_a_finish_reason(model, name):
    llm, text = OpenAIChatModel(name, provider=OpenAIProvider(base_url=model.url, api_key="none")), "a b c d e f"
    for turn in ENDINGS[name]:
        shop = Shop(llm, {"stream": True, "require_finish_reason": turn.get("required", True)})
        asked = model.script("go", turn | {"text": text})
        run = (runner := Runner(shop.app)).start("ask")
        if "waitsAfter" in turn:
            runner.advance("30d")
            assert len(asked) == turn["waitsAfter"]
            assert turn.get("error", "require_finish_reason=False") in json.dumps(run.history())
        run.result()
        assert (set(shop.outputs), len(asked)) == ({text}, turn["requests"])


@pytest.mark.parametrize("stream", [False, True])
def test_three_unusable_bodies_stop_a_request(model, stream):
    shop = Shop(OpenAIChatModel("m", provider=OpenAIProvider(base_url=model.url, api_key="none")), {"stream": stream})
    asked = model.script("go", {"faults": [200, 503, 200, 200], "text": "a"})
    (runner := Runner(shop.app)).start("ask")
    runner.advance("30d")
    assert len(asked) <= 4


@pytest.mark.parametrize(
    ("kind", "provider"),
    [(OpenAIChatModel, OpenAIProvider), (OpenAIResponsesModel, OpenAIProvider), (AnthropicModel, AnthropicProvider)],
)
def test_only_the_step_repeats_a_failed_or_truncated_request(model, kind, provider):
    llm, text = (
        kind("scripted", provider=provider(base_url=model.url, api_key="none")),
        "only if you return it by Friday",
    )
    # A run that kept its slot instead of parking would outlast this delay, and make the second attempt.
    shop = Shop(llm, {"stream": True, "retry": holdfast.Retry(delay="100ms")})
    asked = model.script("go", {"text": text, "faults": [503, "truncated"]})
    run = Runner(shop.app).start("ask")
    assert asked == [0]
    run.result()
    assert (set(shop.outputs), asked, llm.client.max_retries) == ({text}, [0, 0, 0], 2)


@pytest.mark.parametrize(("mode", "stream"), [("legacy", False), ("standard", True)])
def test_boto3_repeats_only_the_applications_own_requests(model, monkeypatch, mode, stream):
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    config = botocore.config.Config(retries={"mode": mode, "total_max_attempts": 2}, proxies={})
    session = boto3.Session("none", "none", region_name="us-east-1")
    client = session.client("bedrock-runtime", endpoint_url=model.url, config=config)
    llm = BedrockConverseModel("scripted", provider=BedrockProvider(bedrock_client=client))
    asked = model.script("go", {"faults": [503] * 9})
    Runner(Shop(llm, {"stream": stream}).app).start("ask")
    assert len(asked) == 1
    with pytest.raises(client.exceptions.ClientError):
        client.converse(modelId="scripted", messages=[{"role": "user", "content": [{"text": "go"}]}])
    assert len(asked) == 3


@pytest.mark.parametrize(("fields", "warnings"), [({}, 1), ({"max_retries": 2}, 1), ({"max_retries": 0}, 0)])
def test_a_client_that_keeps_its_retries_gets_one_warning(caplog, fields, warnings):
    llm = TestModel()
    llm.client = type("Stubborn", (), fields)()
    Runner(Shop(llm).app).start("ask").result()
    assert caplog.text.count("Stubborn; if it has any, turn them off") == warnings


@pytest.mark.parametrize("get", [httpx2.get, requests.get, urllib.request.urlopen])
def test_a_refused_connection_never_left_but_a_timeout_may_have(get):
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        for expected in (True, False):
            with pytest.raises((OSError, httpx2.HTTPError)) as raised:
                get(f"http://127.0.0.1:{server.getsockname()[1]}", timeout=0.2)
            assert never_sent(raised.value) is expected
            server.listen()


@pytest.mark.parametrize("single_request", [True, False])
def test_only_a_single_request_that_could_not_connect_is_sent_again(llm, model, single_request):
    shop, errors = Shop(llm, {"tools": {"wire": {"single_request": single_request}}}), [httpx2.ConnectError("refused")]

    @shop.agent.tool_plain
    def wire():
        if errors:
            raise errors.pop()

    model.script("go", {"calls": [["c1", "wire", {}]]})
    runner = Runner(shop.app)
    run = runner.start("ask")
    runner.advance("10m")
    assert run.calls["c1"].status == ("succeeded" if single_request else "unknown")
