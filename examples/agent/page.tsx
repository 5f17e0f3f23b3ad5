// The page of the chat.
import { useChat } from "@ai-sdk/react";
import { DefaultChatTransport, getToolName, isToolUIPart, lastAssistantMessageIsCompleteWithApprovalResponses, type UIMessage } from "ai";
import { createRoot } from "react-dom/client";

type Decide = (decision: { id: string; approved: boolean }) => unknown;
type Message = UIMessage<{ status?: string; waiting?: keyof typeof WAITS | null }>;

const WAITS = {
  outcome: "We are checking whether that went through. The answer continues once we know.",
  turn: "Your message is saved and waits for its turn.",
};

const transport = new DefaultChatTransport<Message>({
  prepareSendMessagesRequest: ({ id, messages, trigger, messageId }) => ({ body: { id, messages: messages.slice(-1), trigger, messageId } }),
});

/** Only the last answer has `decide`: a new message withdraws the requests of earlier ones. */
function Part({ part, decide }: { part: UIMessage["parts"][number]; decide?: Decide }) {
  if (part.type === "text") return <p>{part.text}</p>;
  if (part.type === "file") return <p className="note">Attached: {part.filename}</p>;
  if (!isToolUIPart(part)) return null;
  if (part.state !== "approval-requested" || !decide) {
    const outcome = part.errorText ?? (part.state === "output-available" ? "done" : decide ? "working" : "unfinished");
    return <p className="note">{`${getToolName(part)}: ${outcome}`}</p>;
  }
  const { invoice, cents } = part.input as { invoice: number; cents: number };
  return (
    <fieldset>
      <legend>{`Pay ${(cents / 100).toFixed(2)} for invoice ${invoice}?`}</legend>
      <button onClick={() => decide({ id: part.approval.id, approved: true })}>Approve</button>{" "}
      <button onClick={() => decide({ id: part.approval.id, approved: false })}>Deny</button>
    </fieldset>
  );
}

function Chat({ id, history }: { id: string; history: Message[] }) {
  const chat = useChat({
    id,
    transport,
    messages: history,
    resume: true,
    sendAutomaticallyWhen: lastAssistantMessageIsCompleteWithApprovalResponses,
    onFinish: ({ messages, isError }) => void refresh(messages, isError).catch(console.error),
  });

  // A response cannot update an earlier answer, or bring back the turns that a refused edit has removed.
  async function refresh(shown: Message[], isError: boolean): Promise<void> {
    const stale = shown.slice(0, -1).filter(({ role, metadata }) => role === "assistant" && (metadata?.status ?? "running") === "running");
    if (!stale.length && !isError) return;
    const stored: Message[] = await (await fetch(`/api/chat/${id}`)).json();
    const find = (list: Message[], message?: Message) => list.find((one) => one.id === message?.id);
    if (isError && find(stored, shown.at(-1))) chat.setMessages((now) => (now.at(-1) === shown.at(-1) ? stored : now));
    else chat.setMessages((now) => now.map((old) => find(stored, find(stale, old)) ?? old));
  }

  async function halt() {
    const question = chat.messages.findLast((message) => message.role === "user");
    await fetch(`/api/chat/${id}/stop/${question?.id}`, { method: "POST" });
    if (chat.status === "ready") await chat.resumeStream(); // no response is open while an approval waits
  }

  async function send(form: HTMLFormElement) {
    await chat.stop(); // closes the response of an answer that waits
    void chat.sendMessage({ text: form.message.value, files: form.attachment.files });
    form.reset();
  }

  function edit({ id: messageId, parts }: Message) {
    const text = prompt("Edit your message", parts.find((part) => part.type === "text")?.text);
    if (text) void chat.sendMessage({ text, files: parts.filter((part) => part.type === "file"), messageId });
  }

  const last = chat.messages.at(-1);
  const busy = chat.status === "submitted" || chat.status === "streaming";
  const waiting = last?.metadata?.waiting;
  const asking = last?.parts.some((part) => isToolUIPart(part) && part.state === "approval-requested");
  return (
    <>
      <div role="log">
        {chat.messages.map((message) => (
          <div key={message.id} className={message.role}>
            {message.parts.map((part, index) => (
              <Part key={index} part={part} decide={message === last ? chat.addToolApprovalResponse : undefined} />
            ))}
            {message.role === "user" && (
              <button disabled={busy} onClick={() => edit(message)}>
                Edit
              </button>
            )}
          </div>
        ))}
      </div>
      <p role="status">{chat.error?.message ?? (waiting ? WAITS[waiting] : busy ? "Working" : asking ? "Waiting for you" : "Ready")}</p>
      <form onSubmit={(event) => (event.preventDefault(), send(event.currentTarget))}>
        <input name="message" aria-label="Message" placeholder="Please pay my oldest invoice." required />
        <input name="attachment" aria-label="Attachment" type="file" accept="image/*,application/pdf" />
        <button disabled={busy && !waiting}>Send</button>
        <button type="button" disabled={busy || !last} onClick={() => chat.regenerate()}>
          Retry
        </button>
        <button type="button" disabled={!busy && !asking} onClick={halt}>
          Stop
        </button>
      </form>
    </>
  );
}

if (!/^#[\w-]+$/.test(location.hash)) location.replace(`#${crypto.randomUUID()}`);
const id = location.hash.slice(1);
const response = await fetch(`/api/chat/${id}`);
const root = createRoot(document.getElementById("chat")!);
root.render(response.ok ? <Chat id={id} history={await response.json()} /> : <p role="alert">{await response.text()}</p>);
