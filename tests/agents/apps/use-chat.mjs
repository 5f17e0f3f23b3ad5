// Uses a chat's routes through the class behind useChat, for test_billing.py: use-chat.mjs URL
import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { Chat } from "@ai-sdk/react";
import { DefaultChatTransport, lastAssistantMessageIsCompleteWithApprovalResponses, validateUIMessages } from "ai";

const api = `${process.argv[2]}/api/chat`;
const input = createInterface({ input: process.stdin });
const lines = input[Symbol.asyncIterator]();
const reached = (point) => (console.log(point), lines.next());
const START = ["Let me look.", "output-available", "I will pay it."];
const ANSWER = "Paid <mark>17</mark> in full, thank you.";
let [id, chat] = ["c"];

const shown = (message = chat.lastMessage) => message.parts.flatMap((part) => part.text ?? part.errorText ?? part.state ?? []);
const stop = () => fetch(`${api}/${id}/stop/${chat.messages.findLast(({ role }) => role === "user").id}`, { method: "POST" });

async function load() {
  const messages = await (await fetch(`${api}/${id}`)).json();
  const transport = new DefaultChatTransport({ api });
  chat = new Chat({ id, messages, transport, sendAutomaticallyWhen: lastAssistantMessageIsCompleteWithApprovalResponses });
}

async function reload() {
  await load();
  await chat.resumeStream();
  assert.ifError(chat.error);
}

async function until(condition) {
  for (const deadline = Date.now() + 240_000; !condition(); await delay(50)) {
    assert.ifError(chat.error);
    assert.ok(Date.now() < deadline, `${condition}: ${JSON.stringify(chat.lastMessage)}`);
  }
}

async function ask(text, expected = START) {
  await chat.sendMessage({ text });
  assert.ifError(chat.error);
  assert.deepEqual(shown(), [...expected, "approval-requested"]);
}

async function decide(approved) {
  await chat.addToolApprovalResponse({ id: chat.lastMessage.parts.at(-1).approval.id, approved });
  await until(() => chat.lastMessage.metadata.status === "done" && chat.status === "ready");
}

await reload();
for (const begin of [() => chat.sendMessage({ text: "slow" }), () => chat.regenerate()]) {
  const slow = begin();
  await until(() => chat.status === "streaming" && /in $/.test(shown()[0]));
  assert.deepEqual(chat.lastMessage.parts.at(-1).providerMetadata, { holdfast: { agent: "billing" } });
  await stop();
  await slow;
  assert.deepEqual([chat.lastMessage.metadata.status, shown()], ["stopped", ["Paid <mark>17</mark> in "]]);
  await reload();
  assert.deepEqual(chat.messages.map(shown), [["slow"], ["Paid <mark>17</mark> in "]]);
}
await reached("aborted");

await ask("stop");
await stop();
await chat.resumeStream();
assert.deepEqual(shown(), [...START, "The call was withdrawn."]);

await ask("overtaken");
await ask("deny");
await decide(false);
assert.deepEqual(shown(), [...START, "The call was denied.", ANSWER]);

await chat.sendMessage({ text: "broken" });
assert.match(chat.error.message, /The answer failed/);
await chat.regenerate();
assert.deepEqual([chat.error, shown()], [undefined, ["fixed"]]);
const messageId = chat.messages.at(-2).id;
chat.messages = [...chat.messages, { id: "lost", role: "user", parts: [{ type: "text", text: "hello" }] }];
await chat.regenerate();
assert.deepEqual([chat.error, shown()], [undefined, ["hi"]]);
await chat.sendMessage({ text: "hello", messageId });
assert.deepEqual([chat.error, shown()], [undefined, ["hi"]]);
await chat.sendMessage({ text: "x".repeat(17 << 20) });
assert.match(chat.error.message, /too large/);
chat.messages = [];
for (const body of [{}, { id: "a/b", messages: [] }, { id: "c", messages: [null] }, { id: "c", messages: [{ role: "assistant" }] }]) {
  const response = await fetch(api, { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(body) });
  assert.equal(response.status, 400, await response.text());
}

await ask("pay");
await reached("restart");
await reload();
await decide(true);
assert.deepEqual(shown(), [...START, "output-available", ANSWER]);
await ask("last", START.slice(2));
const before = chat.messages.map(shown);
await chat.regenerate({ messageId });
assert.match(chat.error.message, /cannot be edited or regenerated/);
await reload();
assert.deepEqual([chat.messages.length, chat.messages.map(shown)], [14, before]);
await validateUIMessages({ messages: chat.messages });
await reached("outage");

id = "unknown";
await reload();
await ask("doubt", START.slice(2));
await chat.addToolApprovalResponse({ id: chat.lastMessage.parts.at(-1).approval.id, approved: true });
await until(() => chat.lastMessage.metadata.waiting === "outcome");
await chat.stop();
void chat.sendMessage({ text: "hello" });
await until(() => chat.lastMessage.metadata?.waiting === "turn");
await chat.stop();
await load();
const resumed = chat.resumeStream();
await until(() => chat.lastMessage.metadata?.waiting === "turn");
assert.deepEqual(chat.messages.map(shown), [["doubt"], [START[2], "input-available"], ["hello"], []]);
await reached("recovery");
await resumed;
assert.deepEqual([chat.error, chat.lastMessage.metadata.waiting, shown()], [undefined, null, ["hi"]]);
input.close();
