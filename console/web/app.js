// Loads the page that the URL names, and keeps it up to date.
import { Problem, get, hasToken, loadSession, session, setToken, takeWarnings, withQuery } from "./api.js";
import { errorNotice, link, notice } from "./components.js";
import { byId, h, patch } from "./dom.js";
import { listQuery } from "./filters.js";
import { capitalize, clock } from "./format.js";
import { dependencyBanners, outageBanners } from "./outage.js";
import { signInPage } from "./pages/sign-in.js";
import { currentLocation } from "./routes.js";
import { currentTenant, drawSidebar, live } from "./sidebar.js";

const REFRESH_MS = 2000;

/** @type {{hash: string, path: string, loadedAt?: number} | null} */
let shown = null;
let latestLoad = 0;
let loadingHash = "";
let timer = 0;
let focusSearch = false;

/** @param {View} view @param {number} [loadedAt] absent for an error page */
function draw(view, loadedAt) {
  const { section, id, path } = currentLocation();
  const page = byId("page");
  const moved = shown && (shown.path !== path || (!shown.loadedAt && loadedAt));
  const parent = session && id && section && h("a.parent", { href: `#/${section.path}` }, section.name);
  const heading = h("div", {}, parent, h("div.title", {}, h("h1", {}, view.title), view.badge), h("p.muted", {}, view.subtitle));
  document.title = `${view.title} · holdfast`;
  if (moved) page.replaceChildren();
  patch(page, [h("header.heading", {}, heading, h("div.buttons", {}, view.actions)), view.body]);
  page.removeAttribute("aria-busy");
  if (shown?.hash !== location.hash) {
    page.querySelector("form")?.reset();
    for (const input of page.querySelectorAll("input")) input.setCustomValidity("");
    scrollTo(0, 0);
  }
  if (moved) byId("main").focus({ preventScroll: true });
  if (focusSearch) document.getElementById("search")?.focus();
  focusSearch = false;
  shown = { hash: location.hash, path, loadedAt };
}

/** The server lists one tenant at a time for a session that is limited to some. Puts that tenant into the URL. */
function enterTenant() {
  const { path, section, id, query } = currentLocation();
  const tenant = currentTenant();
  const namesTenant = id && ["runs", "operations"].includes(section?.path ?? "");
  if (!tenant || namesTenant || query.get("tenant") || !(section?.byTenant || path === "/")) return;
  if (path === "/") history.replaceState(null, "", withQuery("#/runs", { tenant }));
  else history.replaceState(null, "", withQuery(`#${path}`, { ...listQuery({ query }), tenant }));
}

/** @returns {Promise<[Status | undefined, View]>} */
async function load() {
  await loadSession();
  enterTenant();
  loadingHash = location.hash;
  const { section, id, path, query } = currentLocation();
  const page = id ? section?.item : section?.index;
  if (!page) throw new Problem(404, "There is no page at this address.");
  const wanted = { quick: "true", findings: /^\/(handlers|tools|$)/.test(path) ? "true" : null };
  /** @type {Promise<Status>} */
  const status = session?.tenants ? Promise.reject(new Problem(403, "The status covers all tenants.")) : get("/status", wanted);
  // Most pages need the status only for the sidebar, and work without it.
  return Promise.all([status.catch(() => undefined), page({ path, id: decodeURIComponent(id), query, status })]);
}

const withoutFilters = () => currentLocation().query.size > 0 && h("p", {}, link(`#${currentLocation().path}`, "Clear the filters"));

/** Returns whether to keep refreshing. @param {unknown} error */
function drawError(error) {
  const status = error instanceof Problem ? error.status : 0;
  if (status !== 401 && shown?.loadedAt && shown.hash === location.hash) {
    patch(
      byId("alerts"),
      notice("bad", error instanceof Error ? error.message : String(error), `Showing data from ${clock(shown.loadedAt)}.`),
    );
    return true;
  }
  patch(byId("alerts"), null);
  if (status === 401) {
    draw(signInPage(hasToken()));
    setToken(null);
    byId("token").focus();
  } else {
    draw({ title: status === 404 ? "Not found" : "Cannot load this page", body: [errorNotice(error), status === 400 && withoutFilters()] });
  }
  drawSidebar();
  return status !== 401 && status !== 403;
}

async function refresh() {
  const thisLoad = ++latestLoad;
  const started = performance.now();
  clearTimeout(timer);
  try {
    const [status, view] = await load();
    const dependencies = await dependencyBanners(status);
    // The address changes before hashchange fires. This view would then pass for the new page.
    if (thisLoad !== latestLoad || loadingHash !== location.hash) return;
    const gateClosed = status && !status.gate.open && currentLocation().path !== "/gate";
    const banners = [
      gateClosed && notice("bad", "The failover gate is closed, so no work starts.", link("#/gate", "Review the gate")),
      status?.has_losses &&
        currentLocation().path !== "/gate" &&
        notice("bad", "Some lost writes have not been restored.", link("#/gate", "Review the losses")),
      takeWarnings().map((warning) => notice("warn", "A filter matches nothing.", `${capitalize(warning)}.`)),
      dependencies,
      status && outageBanners(status),
    ];
    patch(byId("alerts"), !(status?.findings && currentLocation().path === "/") && banners); // the overview's findings include them
    drawSidebar(status);
    draw(view, Date.now());
  } catch (error) {
    if (thisLoad !== latestLoad || !drawError(error)) return;
  }
  // A slow server is asked less often.
  timer = setTimeout(poll, (currentLocation().section?.refreshMs ?? REFRESH_MS) + 2 * (performance.now() - started));
}

function poll() {
  if (live && !document.hidden) refresh();
  else timer = setTimeout(poll, REFRESH_MS / 4);
}

/** Signs in with the link that `holdfast up` prints, and takes the token out of the address bar. */
function takeTokenFromLink() {
  const token = /^#token=([\w-]+)$/.exec(location.hash)?.[1];
  if (!token) return;
  setToken(token);
  history.replaceState(null, "", "#/");
}

addEventListener("refresh", refresh);
addEventListener("hashchange", () => {
  takeTokenFromLink();
  document.querySelector("dialog")?.close();
  byId("page").setAttribute("aria-busy", "true");
  drawSidebar();
  refresh();
});
addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || document.activeElement?.closest("input, select, dialog")) return;
  event.preventDefault();
  focusSearch = currentLocation().path !== "/runs";
  if (focusSearch) location.hash = "#/runs";
  else document.getElementById("search")?.focus();
});
takeTokenFromLink();
drawSidebar();
refresh();
