// Prints the SDK's public declarations as Markdown, for scripts/sdk-reference.
import { execFileSync } from "node:child_process";
import { globSync, mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { isIdentifier, isVariableDeclaration } from "typescript/ast/is";
import { API, SymbolFlags } from "typescript/sync";

/** @import { Node } from "typescript/ast" */
/** @import { Symbol } from "typescript/sync" */

const root = import.meta.dirname;
const entries = { "": "index", "/testing": "testing", "/ai": "ai/index", "/chat": "chat/index" };

// The declaration files have inferred types and nothing internal.
using dist = mkdtempDisposableSync(join(tmpdir(), "holdfast-reference-"));
execFileSync(join(root, "node_modules/.bin/tsc"), ["--project", root, "--emitDeclarationOnly", "--noCheck", "--outDir", dist.path]);
using api = new API();
const program = api.createProgram(globSync(join(dist.path, "**/*.d.ts")), { noLib: true, types: [] });
const { checker } = program.getProject();

/** @type {Set<Symbol>} */
const printed = new Set();
/** @type {Set<Symbol>} */
const named = new Set();

/** @param {Symbol} symbol */
const original = (symbol) => (symbol.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol);

/** Collects the interfaces and type aliases that a declaration names. @param {Node} node */
function collect(node) {
  const symbol = isIdentifier(node) && checker.getSymbolAtLocation(node);
  if (symbol && original(symbol).flags & (SymbolFlags.Interface | SymbolFlags.TypeAlias)) named.add(original(symbol));
  node.forEachChild(collect);
}

/** @param {Symbol} symbol */
function print(symbol) {
  if (printed.has(symbol) || !symbol.declarations.length) return;
  printed.add(symbol);
  const nodes = symbol.declarations.flatMap((handle) => handle.resolve() ?? []).map((node) => (isVariableDeclaration(node) ? node.parent.parent : node));
  nodes.forEach(collect);
  const code = nodes.map((node) => node.getFullText().trim()).join("\n");
  const visible = code.replace(/^(export )?(declare )?/gm, "").replace(/^( +\/\*\*((?!\*\/)[^])*\*\/\n)? +#?private\b.*\n/gm, "");
  console.log(`\n### ${symbol.name}\n\n\`\`\`ts\n${visible}\n\`\`\``);
}

for (const [path, name] of Object.entries(entries)) {
  const file = program.getSourceFile(join(dist.path, `${name}.d.ts`));
  const module = file && checker.getSymbolAtLocation(file);
  if (!module) throw new Error(`src/${name}.ts has no declarations`);
  console.log(`\n## holdfast-sdk${path}`);
  checker.getExportsOfModule(module).map(original).sort((a, b) => (a.name < b.name ? -1 : 1)).forEach(print);
}
console.log("\n## Other types in these signatures");
named.forEach(print);
