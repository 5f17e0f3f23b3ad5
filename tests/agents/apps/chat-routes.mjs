// The routes of examples/agent/web.py, as handlers in the style of Next.js.
import { Client } from "holdfast-sdk";
import { Chats } from "holdfast-sdk/chat";

const chats = new Chats(new Client(), "support", { userApproves: ["billing-pay_invoice"] });

export async function POST(request) {
  const [id, action, messageId] = new URL(request.url).pathname.split("/").slice(3);
  if (action === "stop") return chats.stop(id, messageId);
  const body = await request.json();
  return chats.send(body.id, body, { context: { account: "demo" } });
}

export async function GET(request) {
  const [id, action] = new URL(request.url).pathname.split("/").slice(3);
  return action === "stream" ? chats.resume(id) : chats.messages(id);
}
