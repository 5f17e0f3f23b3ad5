// The buttons that fire or dismiss the times that a schedule has missed.
import { action } from "./actions.js";
import { path, post, withQuery } from "./api.js";

/** @param {string} name @param {string} [tenant] */
export const missedButtons = (name, tenant) => [
  action(
    "Fire missed times",
    () => ({
      title: `Fire the missed times of schedule ${name}`,
      text: "This creates a task for each time, oldest first, and at most 1,000.",
      confirm: "Fire",
      run: (values) => post(withQuery(path`/schedules/${name}/fire-missed`, { tenant }), values).then(() => "Created the tasks."),
    }),
    { "aria-label": `Fire missed times: schedule ${name}` },
  ),
  action(
    "Dismiss missed times",
    () => ({
      title: `Dismiss the missed times of schedule ${name}`,
      text: "They do not fire.",
      confirm: "Dismiss",
      danger: true,
      run: (values) => post(withQuery(path`/schedules/${name}/dismiss-missed`, { tenant }), values).then(() => "Dismissed the times."),
    }),
    { "aria-label": `Dismiss missed times: schedule ${name}` },
  ),
];
