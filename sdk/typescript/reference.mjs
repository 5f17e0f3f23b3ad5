// Prints the SDK's public declarations as Markdown, for scripts/sdk-reference.
import { join } from "node:path";
import ts from "typescript";

const root = import.meta.dirname;
const entries = { "": "index", "/testing": "testing", "/ai": "ai/index", "/chat": "chat/index" };
const { config } = ts.readConfigFile(join(root, "tsconfig.json"), ts.sys.readFile);
const { options, fileNames } = ts.parseJsonConfigFileContent(config, ts.sys, root);

/** The declaration files, which have inferred types and nothing internal. @type {Map<string, string>} */
const files = new Map();
ts.createProgram(fileNames, { ...options, emitDeclarationOnly: true, noCheck: true }).emit(undefined, (name, text) => files.set(name, text));
const host = ts.createCompilerHost(options, true);
host.readFile = (name) => files.get(name);
host.fileExists = (name) => files.has(name);
host.directoryExists = () => true;
const program = ts.createProgram([...files.keys()], options, host);
const checker = program.getTypeChecker();

/** @type {Set<ts.Symbol>} */
const printed = new Set();
/** @type {Set<ts.Symbol>} */
const named = new Set();

/** @param {ts.Symbol} symbol */
const original = (symbol) => (symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol);

/** Collects the interfaces and type aliases that a declaration names. @param {ts.Node} node */
function collect(node) {
  const symbol = ts.isIdentifier(node) && checker.getSymbolAtLocation(node);
  if (symbol && original(symbol).flags & (ts.SymbolFlags.Interface | ts.SymbolFlags.TypeAlias)) named.add(original(symbol));
  ts.forEachChild(node, collect);
}

/** @param {ts.Symbol} symbol */
function print(symbol) {
  if (printed.has(symbol) || !symbol.declarations) return;
  printed.add(symbol);
  const nodes = symbol.declarations.map((node) => (ts.isVariableDeclaration(node) ? node.parent.parent : node));
  nodes.forEach(collect);
  const code = nodes.map((node) => node.getFullText().trim()).join("\n");
  const visible = code.replace(/^(export )?(declare )?/gm, "").replace(/^( +\/\*\*((?!\*\/)[^])*\*\/\n)? +#?private\b.*\n/gm, "");
  console.log(`\n### ${symbol.name}\n\n\`\`\`ts\n${visible}\n\`\`\``);
}

for (const [path, name] of Object.entries(entries)) {
  const file = program.getSourceFile(join(root, "dist", `${name}.d.ts`));
  const module = file && checker.getSymbolAtLocation(file);
  if (!module) throw new Error(`src/${name}.ts has no declarations`);
  console.log(`\n## holdfast-sdk${path}`);
  checker.getExportsOfModule(module).map(original).sort((a, b) => (a.name < b.name ? -1 : 1)).forEach(print);
}
console.log("\n## Other types in these signatures");
named.forEach(print);
