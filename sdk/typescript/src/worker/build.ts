// Derives a build ID from an application's source files.
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { App } from "../app.js";
import { inNext } from "./host.js";

const MAX_ENTRIES = 20_000;
const NEXT_BUILD = ".next/BUILD_ID";
const SOURCE = /\.[cm]?[jt]sx?$|^(package(-lock)?\.json|yarn\.lock|pnpm-lock\.yaml)$/;

function sources(entry: string): string[] {
  let root = dirname(entry);
  while (!existsSync(join(root, "package.json"))) {
    if (dirname(root) === root) return [entry];
    root = dirname(root);
  }
  const files = [entry];
  const folders = [root];
  let seen = 0;
  for (const folder of folders) {
    for (const item of readdirSync(folder, { withFileTypes: true })) {
      if (++seen > MAX_ENTRIES) throw new RangeError(`${root} has more than ${MAX_ENTRIES} files`);
      if (item.name.startsWith(".") || item.name === "node_modules") continue;
      if (item.isDirectory()) folders.push(join(folder, item.name));
      else if (item.isFile() && SOURCE.test(item.name)) files.push(join(folder, item.name));
    }
  }
  return files;
}

/** A digest of the task and tool functions, and of the source files of the package that contains the main script. */
export function buildId(app: App<boolean>): string {
  const digest = (data: string | Buffer) => createHash("sha256").update(data).digest("hex");
  const parts = [...app.tasks, ...app.tools].map(([name, item]) => digest(`${name} ${String(item.run)}`));
  try {
    const built = inNext() && existsSync(NEXT_BUILD); // there, the main script is the framework's
    parts.push(...(built ? [NEXT_BUILD] : sources(inNext() ? "package.json" : (process.argv[1] ?? ""))).map((file) => digest(readFileSync(file))));
  } catch (error) {
    console.warn("the build ID covers only task and tool functions; set HOLDFAST_WORKER_BUILD:", String(error));
  }
  return digest(parts.sort().join("")).slice(0, 12);
}
