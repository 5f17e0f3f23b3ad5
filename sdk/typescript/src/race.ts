// ctx.race(): choosing the winner and stopping the other branches.
import { Action, compare } from "./action.js";
import type { Consumer } from "./branches.js";
import type { Run } from "./replay.js";
import { Branch, insideStep, scope } from "./scope.js";

type Entries = [key: string, branch: unknown][];

/** Leaves out handles that have finished, unless theirs is the earliest result. */
function contenders(run: Run, name: string, entries: Entries): Entries {
  const handles = entries.filter((entry): entry is [string, Action] => entry[1] instanceof Action);
  const done = handles.filter(([, action]) => action.done);
  if (!done.length) return entries;
  let late: string[] = [];
  if (!run.journal.starts.has(name)) {
    if (run.journal.replaying) return entries;
    const first = done.reduce((a, b) => (compare(b[1].order, a[1].order) < 0 ? b : a));
    if (handles.some(([, action]) => run.finishesBefore(action, first[1]))) late = done.map(([key]) => key);
    else if (first !== done[0]) late = done.filter((entry) => entry !== first).map(([key]) => key);
    else return entries;
  }
  late = run.start(run.create("value", name), late);
  const rest = entries.filter(([key]) => !late.includes(key));
  return rest.length ? rest : entries;
}

export async function race(run: Run, work: Record<string, unknown>): Promise<{ key: string; value: unknown }> {
  let entries = Object.entries(work);
  if (!entries.length) throw new RangeError("ctx.race() needs at least one entry");
  const durable = !insideStep() && !run.branches.callerLost();
  const name = durable ? `$race:${++run.races}` : "";
  if (durable) entries = contenders(run, name, entries);
  return await new Promise<{ key: string; value: unknown }>((resolve, reject) => {
    const consumer: Consumer = { resolve, branch: scope.getStore()?.branch };
    const withdrawals: (() => void)[] = [];
    const cuts = new Map<string, () => void>();
    let decided = false;
    for (const [key, branch] of entries) {
      const settle = (failed: boolean, value: unknown) => {
        if (decided) return;
        decided = true;
        for (const withdraw of withdrawals) withdraw();
        const cutLosers = () => cuts.forEach((cut, other) => other !== key && cut());
        if (durable && cuts.size) run.lose(name, cutLosers);
        if (failed) reject(value);
        else resolve({ key, value });
      };
      if (branch instanceof Action) {
        const wake = () => queueMicrotask(() => settle(!!branch.error, branch.error ?? branch.value));
        const waiter = { consumer, wake };
        run.wait(branch, waiter);
        withdrawals.push(() => run.withdraw(branch, waiter));
      } else if (typeof branch === "function") {
        const own = new Branch();
        const promise = scope.run({ ...scope.getStore(), branch: own }, async () => await branch());
        const cut = run.branches.watch(promise, consumer, settle);
        cuts.set(key, () => {
          own.cut = true;
          cut();
        });
      } else {
        cuts.set(key, run.branches.watch(branch, consumer, settle));
      }
    }
  }).then((winner) => winner); // a fixed number of ticks, on which recorded runs may depend
}
