// The counterpart of test_waits.py.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { Accepted, App, Rejected } from "holdfast-sdk";
import { Blocked, replay, Runner } from "holdfast-sdk/testing";

const tools = { act: () => "ok" };
const ignore = () => {};
function appOf(task, options = {}) {
  const app = new App();
  app.task("task", options, task);
  return app;
}
const start = (task, input) => new Runner(appOf(task), { tools }).start("task", input);
const resultOf = async (task) => (await start(task)).result();
const also = (promise, use) => (use(promise), promise);

/** What a compiler emits for an async function in ES2016. */
function __awaiter(generator) {
  return new Promise((resolve, reject) => {
    const steps = generator();
    function step({ done, value }) {
      if (done) resolve(value);
      else Promise.resolve(value).then((result) => step(steps.next(result)), reject);
    }
    step(steps.next());
  });
}

const LOSERS = {
  "a catch handler": (_ctx, ship) => also(ship(), (promise) => promise.catch(ignore)),
  "a finally handler": (_ctx, ship) => also(ship(), (promise) => promise.finally(ignore)),
  "an observer": (_ctx, ship) => also(ship(), async (promise) => await promise),
  "a derived promise": (_ctx, ship) => also(ship(), (promise) => promise.catch(ignore)).then(ignore),
  "a callback": (_ctx, ship) => new Promise((resolve) => void ship().then(() => resolve())),
  "a chain": (ctx) => ctx.signal("approved").then(() => ctx.call("ship", "act")),
  "a handler on its handle": (ctx) => also(ctx.signal("approved"), (wait) => wait.then(() => ctx.call("ship", "act"))),
  "allSettled": (_ctx, ship) => Promise.allSettled([also(ship(), (promise) => promise.catch(ignore))]),
  "work that it awaits later": (ctx, ship) =>
    (async () => {
      const later = ship();
      await ctx.signal("never");
      await later;
    })(),
  "work that it never awaits": (ctx, ship) =>
    (async () => {
      await ctx.sleep("1s");
      void ship();
      await ctx.signal("never");
    })(),
  "a timer": (ctx, ship) => (async () => (setTimeout(ship, 1), await ctx.signal("never")))(),
  "a generator": (_ctx, ship) =>
    (async () => {
      for await (const shipped of (async function* () {
        yield await ship();
      })())
        ignore(shipped);
    })(),
  "compiled code": (ctx) =>
    __awaiter(function* () {
      yield ctx.signal("approved");
      yield ctx.call("ship", "act");
    }),
};

for (const [name, form] of Object.entries(LOSERS)) {
  test(`a loser with ${name} stops, and the work beside it continues`, async () => {
    const runner = new Runner(
      appOf(async (ctx) => {
        const ship = async () => {
          await ctx.signal("approved");
          await ctx.call("ship", "act");
        };
        const audit = async (name) => {
          await ctx.sleep("90m");
          await ctx.call(name, "act");
        };
        void audit("before");
        const shipped = form(ctx, ship);
        void audit("after");
        await ctx.race({ shipped, expired: ctx.sleep("1h") });
        shipped.catch(ignore);
        await ctx.signal("closed");
        return ctx.signal("approved", { timeout: "1h" });
      }),
      { tools },
    );
    const order = await runner.start("task");
    await runner.advance("2h");
    await order.signal("approved", 7);
    await order.signal("closed");
    assert.equal(await order.result(), 7);
    assert.deepEqual([...order.calls.keys()], ["before", "after"]);
  });
}

test("two calls of one function are separate branches", async () => {
  const run = await start(async (ctx) => {
    const later = async (name) => ctx.sleep("2h").then(() => ctx.call(name, "act"));
    const loser = later("loser");
    void later("other");
    await ctx.race({ loser, timer: ctx.sleep("1h") });
    await ctx.sleep("2h");
  });
  await run.result();
  assert.deepEqual([...run.calls.keys()], ["other"]);
});

test("a loser resumes if the task awaits it", async () => {
  const forms = [
    async (lose, work) => (await lose(), await work),
    async (lose, work) => (await lose(), work),
    async (lose, work) => (await lose(), await new Promise((resolve) => work.then(resolve))),
    async (lose, work) => (await Promise.all([lose(), work.then((value) => value)]))[1],
    async (lose, work, ctx) => {
      void (async () => (await lose(), await work, ctx.emit("shipped")))();
      await ctx.sleep("3h");
      return (await ctx.race({ work, late: ctx.sleep("1ms") })).value;
    },
    (lose, work) =>
      __awaiter(function* () {
        yield lose();
        return yield work;
      }),
  ];
  for (const form of forms) {
    const result = await resultOf((ctx) => {
      const work = (async () => (await ctx.sleep("2h"), await ctx.call("ship", "act")))();
      work.catch(ignore);
      return form(() => ctx.race({ work, timer: ctx.sleep("1h") }), work, ctx);
    });
    assert.equal(result, "ok", String(form));
  }
});

test("a task that depends on a suspended loser fails with the remedy", async () => {
  const result = resultOf(async (ctx) => {
    let finish;
    const finished = new Promise((resolve) => (finish = resolve));
    await ctx.race({ work: async () => finish(await ctx.sleep("2h")), timer: ctx.sleep("1h") });
    await finished;
  });
  await assert.rejects(result, ({ failure }) => failure.reason === "invalid_use" && /await the branch/.test(failure.detail));
});

function limiter() {
  let last = Promise.resolve();
  return async (work) => {
    const before = last;
    let release;
    last = new Promise((resolve) => (release = resolve));
    await before;
    try {
      return await work();
    } finally {
      release();
    }
  };
}

test("a loser gives up the slot of a limiter, to other runs and to its own", async () => {
  const slow = (ctx) => ctx.step("slow", (signal) => delay(600_000, null, { signal }));
  const shared = limiter();
  const poison = async (ctx) => {
    const both = async () => (void shared(() => slow(ctx)), await shared(() => slow(ctx)));
    return (await ctx.race({ both, timer: ctx.sleep(10) })).key;
  };
  assert.equal(await resultOf(poison), "timer");
  assert.equal(await resultOf((ctx) => shared(() => ctx.step("next", () => 1))), 1);

  const result = await resultOf(async (ctx) => {
    const limit = limiter();
    await ctx.race({ work: limit(() => ctx.signal("never")), timer: ctx.sleep("1h") });
    await limit(() => ctx.call("next", "act"));
    await ctx.sleep("1h");
    return "replayed";
  });
  assert.equal(result, "replayed");
});

test("a loser that ignores its cancellation does not spin", async () => {
  const stubborn = async (ctx) => {
    for (;;) await ctx.signal("never").catch(ignore);
  };
  assert.equal((await resultOf((ctx) => ctx.race({ a: stubborn(ctx), timer: ctx.sleep("1h") }))).key, "timer");
});

test("a slow shared promise after a race is not blamed on the loser", async () => {
  const limiter = delay(1500, "free");
  const result = await resultOf(async (ctx) => {
    await ctx.race({ work: () => ctx.sleep("2h"), timer: ctx.sleep("1h") });
    return await limiter;
  });
  assert.equal(result, "free");
});

test("a promise that is resolved from outside is awaited", async () => {
  const waiting = [];
  const outside = setInterval(() => waiting.splice(0).forEach((resolve) => resolve()), 50);
  const remind = async (ctx) => (await new Promise((resolve) => waiting.push(resolve)), ctx.call("remind", "act"));
  try {
    assert.equal((await resultOf((ctx) => ctx.race({ answer: ctx.signal("approve"), sent: remind(ctx) }))).value, "ok");
  } finally {
    clearInterval(outside);
  }
});

test("the timeout of the task uses the attempts of a step", async () => {
  for (const attempts of [1, 4]) {
    let starts = 0;
    const hang = (signal) => (starts++, delay(600_000, null, { signal }));
    const app = appOf((ctx) => ctx.step("hang", hang, { retry: { attempts } }), { timeout: "300ms" });
    const task = await new Runner(app).start("task");
    await assert.rejects(task.result(), ({ failure }) => failure.reason === "timeout" && failure.step === "hang");
    assert.equal(starts, attempts);
  }
});

test("a step that finished while the loop was blocked beats a later timer", async () => {
  const block = () => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300);
  const { key } = await resultOf((ctx) => {
    ctx.step("block", () => delay(10).then(block));
    const quick = () => delay(50).then(() => new Promise(setImmediate)).then(() => new Promise(setImmediate));
    return ctx.race({ step: ctx.step("quick", quick), timer: ctx.sleep("200ms") });
  });
  assert.equal(key, "step");
});

test("keys have one order, except in runs of the previous release", async () => {
  const task = async (ctx, input) => {
    await ctx.call("keys", "act", { keys: Object.keys(input) });
    await ctx.signal("go");
  };
  const run = await start(task, { bb: 1, c: 2, a: 3 });
  assert.deepEqual(run.calls.get("keys").request.keys, ["a", "c", "bb"]);
  const history = { ...run.history(), input: { a: 3, bb: 1, c: 2 } }; // as with encryption
  await replay(appOf(task), history);
  delete history.journal[0].entries[0].format;
  await assert.rejects(replay(appOf(task), history), /different request/);
});

test("a lookup settles an accepted or lost call", async () => {
  const finished = {};
  const app = appOf((ctx) => ctx.call("it", "render", { page: 7 }));
  app.tool("render", { capability: "query", lookup: (op) => finished[op.remoteId] }, (_op, { page }) => {
    throw new Accepted(`job-${page}`);
  });
  const task = await new Runner(app).start("task");
  await assert.rejects(task.result(), Blocked);
  finished["job-7"] = "pdf";
  assert.deepEqual([await task.result(), task.calls.get("it").executions], ["pdf", 1]);

  const refuse = (_op, { page }) => Promise.reject(new Rejected(`no page ${page}`));
  const runner = new Runner(app, { tools: { render: () => "lost" }, lookups: { render: refuse } });
  runner.injectUnknown("it");
  await assert.rejects((await runner.start("task")).result(), /no page 7/);
});
