"""An OpenAI-compatible chat endpoint that follows scripts.

`PUT /scripts/PROMPT` stores the turns for conversations with the user message PROMPT; the latest such message counts.
`GET /scripts/PROMPT` returns the numbers of the turns that were requested, and `GET /requests/PROMPT` the messages of the
last request. /responses and /messages stream text in the formats of OpenAI's and Anthropic's APIs. A turn may have:

  text    the answer; by default, in a turn without calls, the tool results so far as a JSON list
  calls   [id, name, arguments] for each tool call
  faults  what happens to its first requests: an HTTP status, "cut" (the connection breaks in mid-stream),
          "truncated" (the stream ends early but cleanly) or "done" (it ends early with [DONE])
  omit    what a chat completion's stream lacks: any of "reason", "usage" and "done"
  hold    each stream stops halfway until release() is called or the client hangs up
"""

import contextlib
import json
import re
import select
import threading
from collections import defaultdict
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote

USAGE = {"prompt_tokens": 10, "completion_tokens": 3, "total_tokens": 13}
RETRY_AFTER_S = 120  # more than the client libraries wait by themselves


def text_of(message):
    content = message["content"]
    return content if isinstance(content, str) else next((part["text"] for part in content if "text" in part), "")


def responses_events(words):
    head = {"id": "r", "object": "response", "created_at": 1, "model": "m", "output": []}
    item = {"type": "message", "id": "m", "role": "assistant", "status": "completed", "content": []}
    whole = item | {"content": [{"type": "output_text", "text": "".join(words), "annotations": []}]}
    at = {"output_index": 0, "item_id": "m", "content_index": 0}
    usage = {"input_tokens": 1, "output_tokens": 1, "total_tokens": 2}
    return [
        {"type": "response.created", "response": head | {"status": "in_progress"}},
        {"type": "response.output_item.added", "item": item} | at,
        *({"type": "response.output_text.delta", "delta": word} | at for word in words),
        {"type": "response.output_item.done", "item": whole} | at,
        {"type": "response.completed", "response": head | {"status": "completed", "output": [whole], "usage": usage}},
    ]


def anthropic_events(words):
    usage = {"input_tokens": 1, "output_tokens": 1}
    return [
        {
            "type": "message_start",
            "message": {"id": "m", "role": "assistant", "model": "m", "content": [], "usage": usage},
        },
        {"type": "content_block_start", "index": 0, "content_block": {"type": "text", "text": ""}},
        *({"type": "content_block_delta", "index": 0, "delta": {"type": "text_delta", "text": word}} for word in words),
        {"type": "content_block_stop", "index": 0},
        {"type": "message_delta", "delta": {"stop_reason": "end_turn"}, "usage": usage},
        {"type": "message_stop"},
    ]


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def body(self):
        return json.loads(self.rfile.read(int(self.headers["Content-Length"])))

    def reply(self, status, value, **headers):
        data = json.dumps(value).encode()
        self.send_response(status)
        for name, text in (headers | {"Content_Type": "application/json", "Content_Length": len(data)}).items():
            self.send_header(name.replace("_", "-"), text)
        self.end_headers()
        self.wfile.write(data)

    def do_PUT(self):
        self.server.script(unquote(self.path.removeprefix("/scripts/")), *self.body())
        self.reply(200, {})

    def do_GET(self):
        _, kind, prompt = unquote(self.path).split("/", 2)
        self.reply(200, (self.server.asked if kind == "scripts" else self.server.requests)[prompt])

    def do_POST(self):
        request = self.body()
        messages = request.get("messages") or request["input"]
        prompts = [text_of(message) if message["role"] == "user" else None for message in messages]
        prompt = self.prompt = next(text for text in reversed(prompts) if text in self.server.scripts)
        self.server.requests[prompt], messages = messages, messages[prompts.index(prompt) :]
        number = sum(message["role"] == "assistant" for message in messages)
        turn = [*self.server.scripts[prompt], {}][number]
        asked, faults = self.server.asked[prompt], turn.get("faults", [])
        fault = faults[asked.count(number)] if asked.count(number) < len(faults) else None
        asked.append(number)
        if fault == "no credit":
            self.reply(400, {"error": {"message": "Your credit balance is too low"}})
            return
        if isinstance(fault, int):
            headers = {"Retry_After": RETRY_AFTER_S} if fault == 429 else {}
            self.reply(fault, {"error": {"message": f"scripted {fault}"}}, **headers)
            return
        if other := {"responses": responses_events, "messages": anthropic_events}.get(
            re.search(r"(\w+)(\?|$)", self.path)[1]
        ):
            events = other(re.findall(r"\S+\s*", turn["text"]))
            self.stream([f"{json.dumps(event)}\nevent: {event['type']}" for event in events], fault, False)
            return
        calls = [
            {"index": index, "id": id, "type": "function", "function": {"name": name, "arguments": json.dumps(values)}}
            for index, (id, name, values) in enumerate(turn.get("calls", ()))
        ]
        results = [message["content"] for message in messages if message["role"] == "tool"]
        text = turn.get("text", "" if calls else json.dumps(results))
        head = {"id": f"r{number}", "created": 1, "model": request["model"]}
        finish = {"index": 0, "finish_reason": "tool_calls" if calls else "stop"}
        if not request.get("stream"):
            message = {"role": "assistant", "content": text or None} | ({"tool_calls": calls} if calls else {})
            choices = [finish | {"message": message}]
            self.reply(200, head | {"object": "chat.completion", "choices": choices, "usage": USAGE})
            return
        deltas = [{"role": "assistant", "content": word} for word in re.findall(r"\S+\s*", text)]
        deltas += [{"tool_calls": [call]} for call in calls]
        head["object"] = "chat.completion.chunk"
        events = [head | {"choices": [{"index": 0, "delta": delta}]} for delta in deltas]
        omit = turn.get("omit", ())
        finish |= {"delta": {}} | ({"finish_reason": None} if "reason" in omit else {})
        events.append(head | {"choices": [finish], "usage": None if "usage" in omit else USAGE})
        if fault == "done":
            events, fault = events[:1], None
        with contextlib.suppress(ConnectionError):
            self.stream([*map(json.dumps, events), *([] if "done" in omit else ["[DONE]"])], fault, turn.get("hold"))

    def stream(self, events, fault, hold):
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream")
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        for number, event in enumerate(events):
            if number == (len(events) - 2) // 2:
                if fault:
                    break
                while hold and not self.server.released.wait(0.05):
                    if select.select([self.connection], [], [], 0)[0]:
                        self.server.aborted.append(self.prompt)
                        raise ConnectionError
            data = f"data: {event}\n\n".encode()
            self.wfile.write(b"%x\r\n%s\r\n" % (len(data), data))
        if fault == "cut":
            self.close_connection = True
        else:
            self.wfile.write(b"0\r\n\r\n")


class ModelServer(ThreadingHTTPServer):
    block_on_close = False

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.scripts, self.asked = {}, defaultdict(list)
        self.requests, self.aborted = {}, []
        self.released = threading.Event()

    def script(self, prompt, *turns):
        """Returns the list to which the numbers of the requested turns are appended."""
        self.scripts[prompt], self.asked[prompt] = turns, []
        self.released.clear()
        return self.asked[prompt]

    def release(self):
        self.released.set()

    def handle_error(self, request, client_address):
        pass  # killed clients reset their connections


@contextlib.contextmanager
def serving(server):
    with server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
