// The counterpart of streams.py.
import { appendFileSync, existsSync, statSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { App, writeChunk } from "holdfast-sdk";

const app = new App();
const file = (name) => `${process.env.D}/${name}`;

async function say(taskId, options) {
  appendFileSync(file(`${taskId}.attempts`), "x");
  const attempt = statSync(file(`${taskId}.attempts`)).size;
  if (attempt === options.silent) return attempt;
  console.log(`attempt ${attempt}`);
  for (let n = 0; n < 3 || (options.hold && !existsSync(file(`${taskId}.go`))); n++) {
    writeChunk(`${attempt}.${n} `);
    await delay(20);
  }
  if (attempt <= (options.fail ?? 0)) throw new Error("the model is overloaded");
  return attempt;
}

app.task("speak", async (ctx, options) => {
  await ctx.step("greet", () => writeChunk("hello "));
  ctx.setState({ phase: "talking", card: "4111-state" });
  const attempt = await ctx.step("say", () => say(ctx.taskId, options), { retry: { delay: "10ms" } });
  ctx.setState({ phase: "done" });
  return attempt;
});

app.task("values", async (ctx) => {
  const write = () => {
    for (const value of ["a\nb\r\n\ndata: x\u2028", "\0\ud83d", null, 2n ** 63n - 1n, { card: "4111-chunk", n: [1.5] }])
      writeChunk(value);
    writeChunk({ $sealed: "v1.k1.a.b", place: "x" });
    writeChunk("x".repeat(249_998));
  };
  await ctx.all([ctx.step("write", write), ctx.step("write", write)]);
});

app.task("chat", async (ctx) => {
  for (let turns = 0; ; ) {
    const request = await ctx.request("ask");
    if (request.payload === null) return turns;
    if (request.payload === "later") await ctx.signal("now");
    await ctx.step("echo", () => writeChunk(request.payload));
    ctx.setState({ turns: ++turns });
    request.reply({ echo: request.payload, turn: turns, card: "4111-reply" });
  }
});

app.serve();
