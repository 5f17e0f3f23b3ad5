// Compiled, never run: the types say what arrives, and generic helpers still compile.
import { App, type Client, type Context, enqueue, type Json, type Task, type Tool } from "holdfast-sdk";
import { Runner } from "holdfast-sdk/testing";
import type { Pool, PoolClient } from "pg-declarations";

interface Order {
  at: Date;
  id: bigint;
}
interface Tree {
  name: string;
  note?: string;
  children: Tree[];
}
type Stored = { at: string; id: bigint | number };
type Same<A, B> = [A, B] extends [B, A] ? (0 extends 1 & A ? false : true) : false;
declare function is<Expected>(): <T>(value: T, ...mismatch: Same<T, Expected> extends true ? [] : [never]) => void;
declare const order: Order;
declare const schema: { parse(value: unknown): Order };

const app = new App({ preserveTypes: false });
const load = app.task("load", () => order);
const fetchOrder = app.tool("fetch", async () => order);
const convertedTask = app.task("converted", { input: schema }, (_ctx, input) => input.at.getTime());
const convertedTool = app.tool("converted", { input: schema }, (_op, request: Order) => request.at.getTime());
const honest = app.task("honest", { timeout: "1s" }, (_ctx, input: Json<Order>) => input.at.length);
const optional = app.task("optional", (_ctx, input?: Tree) => input);
const lyingTask = app.task("lying", (_ctx, input: Order) => input.at.getTime());
const lyingTool = app.tool("lying", { timeout: "1s" }, (_op, request: { id: bigint }) => request.id + 1n);

export async function results(ctx: Context, client: Client, runner: Runner) {
  is<Stored>()(await ctx.step("step", async (signal) => (signal.throwIfAborted(), order)));
  is<Stored>()(await ctx.call("call", fetchOrder, {}));
  is<Stored>()(await ctx.child("child", load));
  is<Stored>()(await ctx.signal<Order>("signal"));
  is<Stored>()(await (await client.submit(load)).result());
  is<Stored>()(await (await runner.start(load)).result());
  is<number>()(await ctx.child("converted", convertedTask, order));
  is<number>()(await ctx.call("converted", convertedTool, order));
  is<number>()(await ctx.child("honest", honest, { at: "", id: 1 }));
  await ctx.child("optional", optional);
  // @ts-expect-error the task would receive a string for its Date
  await client.submit(lyingTask, order);
  // @ts-expect-error a small bigint arrives as a number
  await ctx.call("lying", lyingTool, { id: 1n });
}

export async function generic<In, Out>(ctx: Context, client: Client, run: (input: In) => Promise<Out>, input: In) {
  const task: Task<In, Out> = app.task("task", (_ctx, value: In) => run(value));
  const tool: Tool<In, Out> = app.tool("tool", { timeout: "1s" }, (_op, value: In) => run(value));
  const outputs: Out[] = [
    await ctx.step("step", () => run(input)),
    await ctx.call("call", tool, input),
    await ctx.child("child", task, input),
    await ctx.signal<Out>("signal"),
    await (await client.submit(task, input)).result(),
  ];
  return outputs;
}

export async function preserved(pool: Pool, connection: PoolClient, client: Client) {
  const typed = new App();
  const save = typed.transactionalTool("save", pool, (_op, db, request: Order) => {
    is<PoolClient>()(db);
    return request;
  });
  const helper = (ctx: Context) => ctx.sleep(1);
  const task = typed.task("task", async (ctx, input: Order) => {
    await helper(ctx);
    is<{ at: Date; url: string }>()(await ctx.step("step", () => ({ at: input.at, url: new URL("a:b") })));
    is<Order>()(await ctx.call("save", save, input));
    return input;
  });
  is<Order>()(await (await client.submit(task, order)).result());
  is<Order>()(await (await new Runner(typed).start(task, order)).result());
  await enqueue(connection, task, order);
  // @ts-expect-error the input has another type
  await enqueue(connection, task, { at: "today" });
}

export async function entities(own: App<false>, client: Client): Promise<[number, string[], Date]> {
  const keyBy = "/id";
  const counter = own.entity("counter", { keyBy, initial: 0 }, (_ctx, n, event: { by: number }) => n + event.by);
  const cart = own.entity("cart", { keyBy, initial: { items: [] } }, async (_ctx, state: { items: string[] }, event: { item: string }) => ({
    items: [...state.items, event.item],
  }));
  const parsed = own.entity("parsed", { keyBy, initial: new Date(0), state: { parse: (at) => new Date(String(at)) } }, (_ctx, at) => at);
  const unparsed = own.entity("unparsed", { keyBy, initial: new Date(0) }, (_ctx, at) => at);
  // @ts-expect-error the state would arrive as a string
  await client.entityState(unparsed, 1);
  // @ts-expect-error the event has another type
  await client.submit(counter, { by: "one" });
  return [await client.entityState(counter, 1), (await client.entityState(cart, "a")).items, await client.entityState(parsed, true)];
}
