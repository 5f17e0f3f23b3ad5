// The routes of examples/agent/web.py, as handlers in the style of Next.js.
import { Client } from "holdfast-sdk";
import { Chats } from "holdfast-sdk/chat";

/** Stands in for the service's login. */
const signedIn = async () => "demo";

const chats = new Chats(new Client(), "support", { userApproves: ["billing-pay_invoice"] });

// The stored ID begins with the owner's, so no request can reach another account's chat. Chats refuses "".
const owned = (account, id) => (typeof id === "string" && !id.includes(".") ? `${account}.${id}` : "");

export async function POST(request) {
  const account = await signedIn(request);
  const [id, action, messageId] = new URL(request.url).pathname.split("/").slice(3);
  if (action === "stop") return chats.stop(owned(account, id), messageId);
  const body = await request.json();
  return chats.send(owned(account, body.id), body, { context: { account } });
}

export async function GET(request) {
  const [id, action] = new URL(request.url).pathname.split("/").slice(3);
  const chat = owned(await signedIn(request), id);
  return action === "stream" ? chats.resume(chat) : chats.messages(chat);
}
