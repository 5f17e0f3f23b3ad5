import { approvalsPage } from "./pages/approvals.js";
import { auditPage } from "./pages/audit.js";
import { buildsPage } from "./pages/builds.js";
import { deadLetterPage, deadLettersPage } from "./pages/dead-letters.js";
import { entitiesPage } from "./pages/entities.js";
import { failuresPage } from "./pages/failures.js";
import { gatePage } from "./pages/gate.js";
import { ledgerPage } from "./pages/ledger.js";
import { operationPage, operationsPage } from "./pages/operations.js";
import { overviewPage } from "./pages/overview.js";
import { queuesPage } from "./pages/queues.js";
import { rollupPage } from "./pages/rollup.js";
import { rollupsPage } from "./pages/rollups.js";
import { runPage } from "./pages/run.js";
import { runsPage } from "./pages/runs.js";
import { schedulesPage } from "./pages/schedules.js";

/**
 * @typedef {object} Section
 * @property {string} path
 * @property {string} name
 * @property {string} icon an SVG path on a grid of 20 by 20
 * @property {(route: Route) => Promise<View>} index the page at #/PATH
 * @property {(route: Route) => Promise<View>} [item] the page at #/PATH/ID
 * @property {number} [refreshMs]
 * @property {boolean} [byTenant] whether a session that is limited to some tenants can use it
 */

/** @type {Section[]} */
export const SECTIONS = [
  { path: "", name: "Overview", icon: "M3 3v14h14M6 12l3-4 3 3 5-6", index: overviewPage },
  { path: "runs", name: "Runs", icon: "M3 5h7M6 10h8M10 15h7", index: runsPage, item: runPage, byTenant: true },
  { path: "failures", name: "Failures", icon: "M10 3l8 14H2zM10 9v3M10 14.5h0", index: failuresPage, refreshMs: 10000, byTenant: true },
  {
    path: "handlers",
    name: "Handlers",
    icon: "M7 5l-5 5 5 5M13 5l5 5-5 5",
    index: rollupsPage("handler"),
    item: rollupPage("handler"),
    refreshMs: 10000,
    byTenant: true,
  },
  {
    path: "tools",
    name: "Tools",
    icon: "M7 2v4M13 2v4M4 6h12v3a6 6 0 0 1-12 0zM10 15v3",
    index: rollupsPage("tool"),
    item: rollupPage("tool"),
    refreshMs: 10000,
    byTenant: true,
  },
  {
    path: "ledger",
    name: "Ledger",
    icon: "M5 2h10v16l-2.5-2-2.5 2-2.5-2-2.5 2zM8 7h4M8 11h4",
    index: ledgerPage,
    item: operationPage,
    refreshMs: 15000,
    byTenant: true,
  },
  { path: "approvals", name: "Approvals", icon: "M10 2l7 3v5c0 4-3 7-7 8-4-1-7-4-7-8V5zM7 10l2 2 4-4", index: approvalsPage, byTenant: true },
  {
    path: "operations",
    name: "Unknown operations",
    icon: "M10 2l8 8-8 8-8-8zM10 7v3M10 13h0",
    index: operationsPage,
    item: operationPage,
    byTenant: true,
  },
  {
    path: "dead-letters",
    name: "Dead letters",
    icon: "M3 5h14v11H3zM3 6l7 5 7-5",
    index: deadLettersPage,
    item: deadLetterPage,
    refreshMs: 15000,
  },
  { path: "queues", name: "Queues", icon: "M3 5h14M3 10h9M3 15h4", index: queuesPage, refreshMs: 10000, byTenant: true },
  { path: "entities", name: "Entities", icon: "M10 2l7 4v8l-7 4-7-4V6zM3 6l7 4 7-4M10 10v8", index: entitiesPage, byTenant: true },
  { path: "schedules", name: "Schedules", icon: "M3 5h14v12H3zM3 9h14M7 3v3M13 3v3", index: schedulesPage, byTenant: true },
  { path: "builds", name: "Builds", icon: "M10 2l8 4-8 4-8-4zM2 10l8 4 8-4M2 14l8 4 8-4", index: buildsPage, refreshMs: 15000 },
  { path: "gate", name: "Failover gate", icon: "M4 3v14M16 3v14M4 6h12L4 14h12", index: gatePage },
  { path: "audit", name: "Audit log", icon: "M4 3h12v14H4zM7 7h6M7 10h6M7 13h3", index: auditPage },
];

export function currentLocation() {
  const [path, ...search] = location.hash.slice(1).split("?");
  const [, first = "", ...rest] = path.split("/");
  return {
    path: path || "/",
    section: SECTIONS.find((section) => section.path === first),
    id: rest.join("/"),
    query: new URLSearchParams(search.join("?")),
  };
}
