// The HTTP API client and the signed-in session.

const TOKEN = "holdfast.token";
// The same for "/" and "/index.html".
const BASE_PATH = new URL(".", location.href).pathname;
// Each sign-out stores a new mark, which all tabs share. A token is valid under the mark that it was entered with.
const SIGN_OUT = `holdfast.sign-out ${BASE_PATH}`;
const TIMEOUT_MS = 30000;

export class Problem extends Error {
  /**
   * @param {number} status 0 if there was no response @param {string} detail @param {string} [advice]
   * @param {Result} [result] of a refused action
   */
  constructor(status, detail, advice, result) {
    super(detail);
    this.status = status;
    this.advice = advice;
    this.result = result;
  }
}

/** An action got no response from holdfast, so it may or may not have been applied. */
export class Unanswered extends Problem {
  constructor() {
    super(0, "The server does not respond.", "The action may have been applied. Go back, and check the page or the audit log before you repeat it.");
  }
}

/** JSON that the user typed. It is sent unchanged, so that large numbers are not rounded. */
export class JsonText {
  /** @param {string} text */
  constructor(text) {
    JSON.parse(text);
    this.text = text;
  }
}

/** @param {string} _key @param {unknown} value @param {{source: string}} [context] */
function keepDigits(_key, value, context) {
  return typeof value === "number" && context && JSON.rawJSON && String(value) !== context.source
    ? JSON.rawJSON(context.source)
    : value;
}

/** A template tag that percent-encodes its values. @param {TemplateStringsArray} parts @param {string[]} values */
export const path = (parts, ...values) => String.raw(parts, ...values.map(encodeURIComponent));

/** Appends the parameters that are not empty. @param {string} base @param {Record<string, Parameter>} parameters */
export function withQuery(base, parameters) {
  const pairs = Object.entries(parameters).flatMap(([name, values]) =>
    [values].flat().flatMap((value) => (value ? path`${name}=${String(value)}` : [])),
  );
  return pairs.length ? `${base}?${pairs.join("&")}` : base;
}

/** Moves an ID that a proxy or the browser would rewrite from the path to the query. @param {string} url */
function protectId(url) {
  const [route, query] = url.split("?");
  const [, collection, id, ...rest] = route.split("/");
  if (!/%2F|^\.\.?$/.test(id ?? "")) return url;
  return `${["", collection, "-", ...rest].join("/")}?path_id=${id}${query ? `&${query}` : ""}`;
}

/** @type {Set<string>} */
const warnings = new Set();
addEventListener("hashchange", () => warnings.clear());

/** The server's warnings about the filters of this page, since the last call. */
export function takeWarnings() {
  const taken = [...warnings];
  warnings.clear();
  return taken;
}

/** @param {string} url @param {string} [body] @param {boolean} [isAction] the request changes something */
async function request(url, body, isAction) {
  const { hash } = location;
  const token = currentToken();
  const headers = { ...(token && { Authorization: `Bearer ${token}` }), ...(body && { "Content-Type": "application/json" }) };
  let response, text;
  try {
    response = await fetch(`api/v1${protectId(url)}`, {
      method: body ? "POST" : "GET",
      headers,
      body,
      redirect: "manual",
      signal: AbortSignal.timeout(TIMEOUT_MS),
    });
    // response.text() would drop the byte-order mark of a CSV file.
    text = new TextDecoder("utf-8", { ignoreBOM: true }).decode(await response.arrayBuffer());
  } catch {
    throw isAction ? new Unanswered() : new Problem(0, "The server does not respond.", "Check that holdfast serve is running.");
  }
  for (const warning of response.headers.get("Holdfast-Warning")?.split(", ") ?? [])
    if (hash === location.hash) warnings.add(decodeURIComponent(warning));
  if (response.ok) return text;
  const fromProxy = !response.headers.get("Content-Type")?.includes("problem+json");
  if (fromProxy && session?.by_proxy && [0, 401, 403].includes(response.status))
    throw new Problem(403, "Your sign-in has expired.", "Reload the page.");
  if (fromProxy && isAction && response.status >= 500) throw new Unanswered();
  const problem = fromProxy ? {} : JSON.parse(text);
  throw new Problem(response.status, problem.detail ?? `The server responded with status ${response.status}.`, problem.advice, problem.result);
}

/** @template T @param {string} url @param {Record<string, Parameter>} parameters @returns {Promise<T>} */
export const get = async (url, parameters = {}) => JSON.parse(await request(withQuery(url, parameters)));

/** Like get(), for responses with payloads: numbers that JavaScript would round keep their digits. @type {typeof get} */
export const getExact = async (url, parameters = {}) => JSON.parse(await request(withQuery(url, parameters)), keepDigits);

/** Like post(), for responses with payloads. @template T @param {string} url @param {Record<string, unknown>} body @returns {Promise<T>} */
export const postExact = async (url, body) => JSON.parse(await request(url, JSON.stringify(body), !body.dry_run), keepDigits);

/** @template [T=Result] @param {string} url @param {Record<string, unknown>} body @returns {Promise<T>} */
export async function post(url, body) {
  const fields = Object.entries(body)
    .filter(([, value]) => value != null)
    .map(([name, value]) => `${JSON.stringify(name)}:${value instanceof JsonText ? value.text : JSON.stringify(value)}`);
  return JSON.parse(await request(url, `{${fields.join(",")}}`, !body.dry_run));
}

/**
 * Yields the server-sent events of one connection. EventSource cannot send a token.
 * @param {string} url @param {Record<string, Parameter>} parameters @param {AbortSignal} signal
 */
export async function* events(url, parameters, signal) {
  const token = currentToken();
  const headers = { ...(token && { Authorization: `Bearer ${token}` }) };
  const response = await fetch(`api/v1${withQuery(url, parameters)}`, { headers, redirect: "manual", signal });
  if (!response.ok || !response.body) throw new Problem(response.status, "The stream is not available.");
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = "", part; !(part = await reader.read()).done; ) {
    const blocks = (rest + part.value).split("\n\n");
    rest = blocks.pop() ?? "";
    for (const block of blocks) {
      const [, id, event, data] = /^id: (.*)\nevent: (.*)\ndata: ([^]*)$/.exec(block) ?? [];
      if (data) yield { id, event, data: /** @type {StreamData} */ (JSON.parse(data, keepDigits)) };
    }
  }
}

/** Saves a response as a file. @param {string} url @param {Record<string, Parameter>} parameters @param {string} name */
export async function download(url, parameters, name) {
  const href = URL.createObjectURL(new Blob([await request(withQuery(url, parameters))]));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), TIMEOUT_MS);
}

/** @type {Session | null} */
export let session = null;

export const isOperator = () => session?.role === "operator";
export const seesPayloads = () => Boolean(session) && session?.role !== "viewer";
export const hasToken = () => currentToken() !== null;

const signOutMark = () => localStorage.getItem(SIGN_OUT) ?? "";

/** Discards the token, and what the page shows, if any tab has signed out since it was entered. */
function currentToken() {
  if (TOKEN in sessionStorage && (sessionStorage.getItem(SIGN_OUT) ?? "") !== signOutMark()) {
    setToken(null);
    document.body.hidden = true;
    location.reload();
  }
  return sessionStorage.getItem(TOKEN);
}

// A tab that shows another site gets no event, and may come back from the browser's cache without loading.
for (const event of ["storage", "pageshow"]) addEventListener(event, currentToken);

// The token is kept only in open tabs. A new tab asks the others for it.
const tabs = new BroadcastChannel(`holdfast ${BASE_PATH}`);
tabs.onmessage = (/** @type {MessageEvent} */ { data }) => {
  if (data.wanted && hasToken()) tabs.postMessage({ token: currentToken(), mark: signOutMark() });
  if (data.token && data.mark === signOutMark() && !hasToken()) {
    setToken(data.token);
    dispatchEvent(new Event("refresh"));
  }
};
if (!hasToken()) tabs.postMessage({ wanted: true });

export async function loadSession() {
  session ??= await get("/session");
}

/** @param {string | null} token */
export function setToken(token) {
  session = null;
  sessionStorage.setItem(SIGN_OUT, signOutMark());
  if (token) sessionStorage.setItem(TOKEN, token);
  else sessionStorage.removeItem(TOKEN);
}

/** A random name, which needs no secure context. */
export const randomId = () => crypto.getRandomValues(new BigUint64Array(1))[0].toString(36);

/** Also signs out the other tabs, including those that show another site now. */
export function signOut() {
  localStorage.setItem(SIGN_OUT, randomId());
  setToken(null);
  location.reload();
}
