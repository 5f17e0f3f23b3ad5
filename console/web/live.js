// A run's state, chunks and log lines, which follow its stream between the refreshes of the page.
import { Problem, events, path, seesPayloads } from "./api.js";
import { card, json } from "./components.js";
import { h, patch } from "./dom.js";
import { clock } from "./format.js";
import { isBookkeeping } from "./history.js";
import { live } from "./sidebar.js";

const MAX_STEPS = 20;
const MAX_STEP_CHARACTERS = 100000;
const MAX_LOG_LINES = 500;
const DRAW_MS = 50;
const CHECK_MS = 250;
const RETRY_MS = 1000;

/** @param {unknown} data */
function chunkText(data) {
  const { type, text, agent } = Object(data);
  if (agent && typeof text === "string" && ["text", "reasoning"].includes(type)) return text;
  return typeof data === "string" ? data : `${JSON.stringify(data)}\n`;
}

class Follower {
  /** @type {{state: unknown} | null} */
  state = null;
  /** The text of each step, oldest first. @type {Map<string, string>} */
  steps = new Map();
  /** @type {LogLine[]} */
  logs = [];
  /** Why chunks or log lines are missing. @type {Record<string, string>} */
  gaps = {};
  position = "";
  ended = false;
  drawing = false;
  hash = location.hash;

  /** @param {Run} run */
  constructor(run) {
    this.runId = run.run_id;
    this.wasOpen = ["pending", "running"].includes(run.status);
  }

  /** @param {string} type @param {StreamData} event */
  apply(type, event) {
    if (type === "state") this.state = { state: event.state };
    else if (type === "reset") this.steps.delete(event.step);
    // An uncertain gap would put a Stream card on every old run that was cancelled.
    else if (type === "gap" && (!event.uncertain || this.steps.size > 0)) this.gaps[event.of] = event.detail;
    else if (type === "end") this.end();
    else if (type === "log" && this.logs.push(event) > MAX_LOG_LINES) this.logs.shift();
    else if (type === "chunk" && !isBookkeeping(event.step)) {
      const before = (event.index > 0 && this.steps.get(event.step)) || "";
      const text = before + chunkText(event.data);
      this.steps.set(event.step, text.length > MAX_STEP_CHARACTERS ? `…${text.slice(-MAX_STEP_CHARACTERS / 2)}` : text);
      if (this.steps.size > MAX_STEPS) this.steps.delete([...this.steps.keys()][0]);
    }
  }

  end() {
    this.ended = true;
    if (this.wasOpen && live) dispatchEvent(new Event("refresh"));
  }

  isShown() {
    return current === this && location.hash === this.hash && seesPayloads();
  }

  async follow() {
    while (!this.ended && this.isShown()) {
      // Browsers allow six connections to a host, so a hidden tab gives its own back.
      const wanted = () => this.isShown() && (live || !this.position) && !document.hidden;
      const connection = new AbortController();
      const check = setInterval(() => wanted() || connection.abort(), CHECK_MS);
      try {
        if (wanted()) await this.read(connection.signal);
      } catch (error) {
        // The page itself reports outages. A purged or erased run has no stream.
        this.ended = error instanceof Problem && [404, 409].includes(error.status);
      }
      clearInterval(check);
      connection.abort();
      if (!this.ended) await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    }
    if (current === this && !this.ended) current = null;
  }

  /** @param {AbortSignal} signal */
  async read(signal) {
    const parameters = { logs: "true", after: this.position };
    for await (const { id, event, data } of events(path`/runs/${this.runId}/stream`, parameters, signal)) {
      this.position = id;
      // The stream goes on with the task's later links, which have their own pages.
      this.apply(id.startsWith(this.runId) ? event : "end", data);
      if (!this.drawing) setTimeout(() => this.draw(), DRAW_MS);
      this.drawing = true;
      if (this.ended) return;
    }
  }

  draw() {
    this.drawing = false;
    const element = document.getElementById("live");
    if (element && this.isShown()) patch(element, this.cards());
  }

  cards() {
    const gap = (/** @type {string} */ of) => this.gaps[of] && h("p.note", {}, `Some output is missing: ${this.gaps[of]}.`);
    const hasChunks = this.steps.size > 0 || this.gaps.chunks;
    const chunks = [...this.steps].map(([step, text]) => [h("h3", {}, step), h("pre", {}, text)]);
    return [
      this.state && card("State", json(this.state.state)),
      hasChunks && card("Stream", [gap("chunks"), tail(chunks)], !this.ended && h("span.muted", {}, "Live")),
      this.logs.length > 0 && card("Log", [gap("logs"), tail(h("pre", {}, this.logs.map(logLine)))]),
    ];
  }
}

/** @type {Follower | null} */
let current = null;

/** A box that stays scrolled to its end until the user scrolls up. @param {Child} content */
const tail = (content) => h("div.tail", { tabindex: 0 }, h("div", {}, content));

/** @param {LogLine} line */
function logLine({ at, level, step, text, traceback }) {
  return h(
    "div",
    {},
    h("span.muted", {}, `${clock(Date.parse(at))} `),
    level !== "info" && h("strong", {}, `${level} `),
    step && h("span.key", {}, `${step} `),
    traceback ? `${text}\n${traceback}` : text,
  );
}

/** The cards, which are empty for a run that shows nothing. @param {Run} run */
export function liveCards(run) {
  if (seesPayloads() && (current?.runId !== run.run_id || current.hash !== location.hash)) {
    current = new Follower(run);
    void current.follow();
  }
  return h("div.stack", { id: "live" }, seesPayloads() && current?.cards());
}
