// Banners for failing dependencies, and for applications and handlers that no pod can run.
import { get } from "./api.js";
import { link, notice } from "./components.js";
import { h } from "./dom.js";

/** @param {Status} status @param {"handlers" | "tools"} kind @param {string} name */
export const isDown = (status, kind, name) => status.workers_down.some((worker) => worker[kind].includes(name));

/** @param {Status} status */
export function outageBanners(status) {
  const others = status.handlers.filter(({ name, down }) => down && !isDown(status, "handlers", name));
  return [
    status.workers_down.map(({ name, detail, output }) =>
      h(
        "div.notice.bad",
        {},
        h("strong", {}, `Application ${name} is down on every pod.`),
        h("p", {}, `Last error: ${detail}. `, output && link("#/", "Show its output")),
      ),
    ),
    others.length > 0 &&
      notice(
        "bad",
        `No pod can run ${others.map(({ name }) => name).join(", ")}.`,
        "Look for handler.cannot_start or worker.ended in the logs of the pods.",
      ),
  ];
}

/** @param {Status} [status] missing for a session that is limited to some tenants */
export async function dependencyBanners(status) {
  /** @type {Status["outages"]} */
  const outages = status?.outages ?? (await get("/outages").catch(() => ({ items: [] }))).items;
  return outages.map(({ message, detail, pods }) => notice("bad", message, pods && `Last error: ${detail}. Pods: ${pods.join(", ")}.`));
}
