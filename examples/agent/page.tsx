// The page of the chat. Only the requests in `refresh` and `halt` are particular to holdfast.
import { useChat } from "@ai-sdk/react";
import { getToolName, isToolUIPart, lastAssistantMessageIsCompleteWithApprovalResponses, type UIMessage } from "ai";
import { createRoot } from "react-dom/client";

type Decide = (decision: { id: string; approved: boolean }) => unknown;

/** Only the last answer has `decide`: a new message withdraws the requests of earlier ones. */
function Part({ part, decide }: { part: UIMessage["parts"][number]; decide?: Decide }) {
  if (part.type === "text") return <p>{part.text}</p>;
  if (part.type === "file") return <p className="note">Attached: {part.filename}</p>;
  if (!isToolUIPart(part)) return null;
  if (part.state !== "approval-requested" || !decide) {
    const outcome = part.errorText ?? (part.state === "output-available" ? "done" : decide ? "working" : "interrupted");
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

function Chat({ id, history }: { id: string; history: UIMessage[] }) {
  const chat = useChat({
    id,
    messages: history,
    resume: true,
    sendAutomaticallyWhen: lastAssistantMessageIsCompleteWithApprovalResponses,
    onFinish: ({ messages }) => void refresh(messages.slice(0, -1)).catch(console.error),
  });

  // A new message withdraws a waiting approval, but its response cannot update the earlier answer.
  async function refresh(earlier: UIMessage[]): Promise<void> {
    const stale = earlier.filter(({ parts }) => parts.some((part) => isToolUIPart(part) && part.state === "approval-requested"));
    if (!stale.length) return;
    const stored: UIMessage[] = await (await fetch(`/api/chat/${id}`)).json();
    const fresh = stored.filter((message) => stale.some((old) => old.id === message.id));
    chat.setMessages((shown) => shown.map((old) => fresh.find((message) => message.id === old.id) ?? old));
  }

  async function halt() {
    const question = chat.messages.findLast((message) => message.role === "user");
    await fetch(`/api/chat/${id}/stop/${question?.id}`, { method: "POST" });
    if (chat.status === "ready") await chat.resumeStream(); // no response is open while an approval waits
  }

  function send(form: HTMLFormElement) {
    void chat.sendMessage({ text: form.message.value, files: form.attachment.files });
    form.reset();
  }

  const last = chat.messages.at(-1);
  const busy = chat.status === "submitted" || chat.status === "streaming";
  const asking = last?.parts.some((part) => isToolUIPart(part) && part.state === "approval-requested");
  return (
    <>
      <div role="log">
        {chat.messages.map((message) => (
          <div key={message.id} className={message.role}>
            {message.parts.map((part, index) => (
              <Part key={index} part={part} decide={message === last ? chat.addToolApprovalResponse : undefined} />
            ))}
          </div>
        ))}
      </div>
      <p role="status">{chat.error?.message ?? (busy ? "Working" : asking ? "Waiting for you" : "Ready")}</p>
      <form onSubmit={(event) => (event.preventDefault(), send(event.currentTarget))}>
        <input name="message" aria-label="Message" placeholder="Please pay my oldest invoice." required />
        <input name="attachment" aria-label="Attachment" type="file" accept="image/*,application/pdf" />
        <button disabled={busy}>Send</button>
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
