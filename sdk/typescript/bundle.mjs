// Bundles the client's libraries into dist/kafka/library.js, and the parser into dist/run/misuses.js, after tsc has run.
// Both are ES modules, and @platformatic/kafka reads a WebAssembly file from its folder. Bundled, they also load in Jest and in an
// application's own bundle.
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { build } from "esbuild";

/** @type {import("esbuild").Plugin} */
const adapt = {
  name: "adapt",
  setup(plugin) {
    plugin.onLoad({ filter: /confluent-schema-registry\.js$/ }, () => ({ contents: "export {}" }));
    // esbuild follows only the global require(). The library's other uses of createRequire() may fail, and have fallbacks.
    plugin.onLoad({ filter: /kafka.dist.(ajv|protocol.murmur2)\.js$/ }, ({ path }) => ({
      contents: readFileSync(path, "utf8").replace(/^let require;$|^.*= createRequire\(.*$/gm, ""),
    }));
    plugin.onResolve({ filter: /^node:tls$/ }, ({ importer }) =>
      /network.connection\.js$/.test(importer) ? { path: resolve("src/kafka/tls.ts") } : undefined,
    );
  },
};

const { metafile } = await build({
  entryPoints: ["src/kafka/library.ts"],
  outfile: "dist/kafka/library.js",
  bundle: true,
  platform: "node",
  target: "node26",
  alias: { "@platformatic/wasm-utils": "@platformatic/wasm-utils/bundled" },
  define: { "import.meta.url": '""' },
  plugins: [adapt],
  metafile: true,
  logLevel: "warning",
});
rmSync("dist/kafka/tls.js");

const parser = await build({
  entryPoints: ["src/run/misuses.ts"],
  outfile: "dist/run/misuses.js",
  bundle: true,
  minify: true,
  platform: "node",
  target: "node26",
  metafile: true,
  logLevel: "warning",
});

const inputs = Object.keys({ ...metafile.inputs, ...parser.metafile.inputs });
const folders = inputs.flatMap((path) => path.match(/.*node_modules\/(?:@[^/]+\/)?[^/]+/) ?? []);
const notices = [...new Set(folders)].sort().map((folder) => {
  const { name, version, license } = JSON.parse(readFileSync(`${folder}/package.json`, "utf8"));
  const files = readdirSync(folder).filter((file) => /^(licen[cs]e|notice)/i.test(file));
  return [`== ${name} ${version} (${license})`, ...files.map((file) => readFileSync(`${folder}/${file}`))].join("\n\n");
});
writeFileSync("dist/THIRD-PARTY-NOTICES.txt", notices.join("\n\n"));
