// The tasks of records.py in TypeScript's SDK.
import { App } from "holdfast-sdk";

const app = new App();
const hex = (bytes) => Buffer.from(bytes).toString("hex");

app.task("book", async (ctx, payment) => {
  return ctx.record?.type === "shop.Refunded" ? -payment.cents : payment.cents;
});

app.task(
  "report",
  { schedule: "0 9 * * mon-fri", scheduleName: "weekday-sales", scheduleTimeZone: "Europe/Berlin", scheduleInput: { format: "pdf" } },
  async (ctx, input) => `${ctx.taskId}.${input.format}`,
);

app.task("renamed", { schedule: "0 0 29 2 *", scheduleName: "leap-day", scheduleRenamedFrom: "former" }, () => null);

app.task("describe", async (ctx) => {
  await ctx.signal("go");
  const r = ctx.record;
  const position = [r.topic, r.partition, r.offset, r.timestamp.getTime()];
  const headers = [r.header("x"), hex(r.headers[0][1]), r.headers[1][1] === null];
  return [...position, r.key, hex(r.keyBytes), ...headers, r.type, r.cloudEvent.id, r.tombstone];
});

app.task("account", async (ctx) => {
  const received = [];
  for (let i = 0; i < 3; i++) received.push(await ctx.request("entry"));
  received.push(await ctx.request("settled", { key: "k" }), await ctx.request("go"));
  return received.map(({ record }) => (record ? `${record.type} ${record.key} ${record.header("x")}` : "none"));
});

app.task("typed", async (_, row) =>
  [row.total, Date.parse(row.at), row.day, row.clock, hex(Buffer.from(row.blob, "base64")), row.big, row.ratio, row.id].map(String),
);

app.task("every", async (_, groups) => {
  const printers = { blobs: (text) => hex(Buffer.from(text, "base64")), maps: JSON.stringify };
  const print = ([group, values]) => Object.entries(values).map(([name, value]) => [name, (printers[group] ?? String)(value)]);
  return Object.fromEntries(Object.entries(groups).flatMap(print));
});

app.serve();
