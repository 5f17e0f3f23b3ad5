// Decides which strands belong to a losing branch of ctx.race().
//
// A branch comprises its own strand, every strand that it started, and those that it waits for. Promises cannot be
// cancelled, so a loser is suspended. It resumes if the task awaits it again; a mere handler does not resume it.
import type { Defeat, Strand } from "./strands.js";

type Known = Map<Strand, boolean>;

function startedRace(strand: Strand, { race }: Defeat): boolean {
  for (let owner = race.owner; owner; owner = owner.owner) if (owner === strand) return true;
  return false;
}

/** Returns whether code that has not lost waits for one of the strands: the race's caller, or any since the defeat. */
function isHeld(strands: Strand[], defeat: Defeat, known: Known): boolean {
  const reached = new Set(strands);
  for (const strand of reached) {
    for (const [consumer, time] of strand.consumers) {
      if ((time > defeat.time || startedRace(consumer, defeat)) && !isLost(consumer, undefined, known)) return true;
      reached.add(consumer);
    }
  }
  return false;
}

/** `defeat` applies in addition to the strand's own. */
export function isLost(strand: Strand, defeat?: Defeat, known: Known = new Map()): boolean {
  if (!strand.run.lostAt) return false;
  const answer = known.get(strand);
  if (answer !== undefined) return answer;
  known.set(strand, true); // a strand cannot hold itself
  if (defeat && !isHeld([strand], defeat, known)) return true;
  const cameFrom = new Map<Strand, Strand | undefined>([[strand, undefined]]);
  for (const outer of cameFrom.keys()) {
    if (outer.defeat) {
      const path: Strand[] = [];
      for (let inner: Strand | undefined = outer; inner; inner = cameFrom.get(inner)) path.push(inner);
      if (isHeld([outer], outer.defeat, known)) outer.defeat = undefined;
      else if (!isHeld(path, outer.defeat, known)) return true;
    }
    for (const next of [outer.owner, ...outer.consumers.keys()])
      if (next && !cameFrom.has(next)) cameFrom.set(next, outer);
  }
  known.set(strand, false);
  return false;
}

/** Keeps a rejection of the strand from being reported as unhandled, wherever it ends. */
export function silence(strand: Strand): void {
  const reached = new Set([strand]);
  for (const { consumers } of reached) for (const consumer of consumers.keys()) reached.add(consumer);
  for (const { promise } of reached) if (promise) void Promise.prototype.then.call(promise, undefined, () => {});
}
