// Replays the dead letters that match a filter. The preview collects their IDs, and the action takes exactly those.
import { action } from "./actions.js";
import { Problem, get, path, post } from "./api.js";
import { h, patch } from "./dom.js";
import { describeFilter } from "./filters.js";
import { count, plural } from "./format.js";

const LIMIT = 1000;

/** @param {import("./filters.js").Filter} filter @returns {import("./actions.js").Dialog} */
function replayDialog(filter) {
  const text = h("span", { role: "status" }, "Counting…");
  /** @type {DeadLetter[]} */
  let letters = [];
  return {
    title: "Replay dead letters",
    text,
    confirm: "Replay records",
    fields: describeFilter(filter),
    async prepare() {
      /** @type {Page<DeadLetter>} */
      const page = await get("/dead-letters", { ...filter, limit: LIMIT });
      if (page.next_cursor) throw new Problem(400, `More than ${count(LIMIT)} dead letters match.`, "Narrow the filter.");
      // Oldest first, so that the records of a task keep their order.
      letters = page.items.filter(({ replayed_at }) => !replayed_at).reverse();
      patch(text, `${plural(letters.length, "record")} that were not replayed yet will be sent again unchanged. Fix the cause first.`);
      return letters.length > 0;
    },
    async run(values, { closed }) {
      let [replayed, refused] = [0, 0];
      for (const { id } of letters) {
        if (closed.aborted) break;
        try {
          await post(path`/dead-letters/${id}/replay`, values);
          replayed++;
        } catch (error) {
          if (!(error instanceof Problem && [400, 404, 409].includes(error.status))) throw error;
          refused++;
        }
        patch(text, `${plural(replayed + refused, "record")} processed. Close this dialog to stop.`);
      }
      return `${count(replayed)} of ${plural(letters.length, "record")} replayed, ${count(refused)} refused.`;
    },
  };
}

/** @param {() => import("./filters.js").Filter} filter read when the button is pressed */
export const bulkReplayAction = (filter) => action("Replay all matching", () => replayDialog(filter()));
