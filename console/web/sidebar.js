// Navigation and preferences.
import { session, setToken } from "./api.js";
import { small } from "./components.js";
import { byId, h, patch } from "./dom.js";
import { capitalize, compact } from "./format.js";
import { SECTIONS, currentLocation } from "./routes.js";

const THEME = "holdfast.theme";
const THEMES = ["auto", "dark", "light"];

/** Whether pages refresh by themselves. */
export let live = true;
let unknownOperations = 0;

function toggleLive() {
  live = !live;
  drawSidebar();
  if (live) dispatchEvent(new Event("refresh"));
}

function signOut() {
  setToken(null);
  location.reload();
}

/** @param {import("./routes.js").Section} section */
function sectionLink(section) {
  return h(
    "a",
    { href: `#/${section.path}`, "aria-current": section === currentLocation().section && "page" },
    h("svg", { viewBox: "0 0 20 20", "aria-hidden": "true" }, h("path", { d: section.icon })),
    section.name,
    section.path === "operations" && unknownOperations > 0 && h("span.count.warn", {}, compact(unknownOperations)),
  );
}

/** @param {Status} [status] */
export function drawSidebar(status) {
  unknownOperations = status?.unknown_operations ?? unknownOperations;
  const theme = (document.documentElement.dataset.theme = localStorage.getItem(THEME) ?? "auto");
  function nextTheme() {
    localStorage.setItem(THEME, THEMES[(THEMES.indexOf(theme) + 1) % THEMES.length]);
    drawSidebar();
  }
  patch(byId("sidebar"), [
    h("button.skip", { onclick: () => byId("main").focus() }, "Skip to content"),
    h("a.brand", { href: "#/" }, h("img", { src: "icon.svg", alt: "", width: 26, height: 26 }), "holdfast"),
    session && [
      h("nav", { "aria-label": "Sections" }, SECTIONS.map(sectionLink)),
      h(
        "div.preferences",
        {},
        h(
          "button",
          { onclick: toggleLive, title: "Turn automatic refresh on or off" },
          h("i.swatch", { class: live ? "good" : "warn" }),
          live ? "Live" : "Frozen",
        ),
        h(
          "button",
          { onclick: nextTheme, "aria-label": `Theme: ${theme}`, title: "Change the theme" },
          h("i.contrast"),
          capitalize(theme),
        ),
        session.authenticated && h("button", { onclick: signOut }, "Sign out"),
        small(`${session.name} · ${session.role} · v${session.version}`),
      ),
    ],
  ]);
}
