// Prints the package's exports as JSON, for scripts/sdk-api. An item is {signatures, doc, members}.
import { readFileSync } from "node:fs";
import { posix } from "node:path";
import ts from "typescript";

/** @param {string} name A module of src/, as it is imported. */
function statements(name) {
  const file = name.replace(/\.js$/, ".ts");
  const text = readFileSync(new URL(`src/${file}`, import.meta.url), "utf8");
  return [...ts.createSourceFile(file, text, ts.ScriptTarget.Latest, true).statements];
}

/** @param {ts.Node} node */
function nameOf(node) {
  if (ts.isConstructorDeclaration(node)) return "constructor";
  const named = ts.isVariableStatement(node) ? node.declarationList.declarations[0] : node;
  return ts.getNameOfDeclaration(/** @type {ts.Declaration} */ (named))?.getText();
}

/** @param {ts.Node} node @param {ts.ModifierFlags} flags */
function has(node, flags) {
  return Boolean(ts.getCombinedModifierFlags(/** @type {ts.Declaration} */ (node)) & flags);
}

/** @param {ts.Node} node */
function isPublic(node) {
  const internal = ts.getJSDocTags(node).some((tag) => tag.tagName.text === "internal");
  return !internal && !has(node, ts.ModifierFlags.NonPublicAccessibilityModifier) && !nameOf(node)?.startsWith("#");
}

/** The declaration without its body, members or initial value. @param {ts.Node} node */
function signature(node) {
  const rest = node
    .getChildren()
    .find((child) => ts.isBlock(child) || child.kind === ts.SyntaxKind.OpenBraceToken || isInitializer(node, child));
  return node
    .getText()
    .slice(0, rest && rest.getStart() - node.getStart())
    .replace(/\/\*.*?\*\/|\/\/[^\n]*|^((export|readonly|abstract|override) )+/gs, "")
    .replace(/(private )?readonly (?=\w+\??:)/g, "")
    .replace(/\s+/g, " ")
    .replace(/\( /g, "(")
    .replace(/, \)/g, ")")
    .replace(/[;, ]+$/, "");
}

/** @param {ts.Node} node @param {ts.Node} child */
function isInitializer(node, child) {
  const computed = ts.isTypeAliasDeclaration(node) && ts.isConditionalTypeNode(node.type);
  return (computed || ts.isPropertyDeclaration(node)) && child.kind === ts.SyntaxKind.EqualsToken;
}

/**
 * One item for each name. It leaves out the implementation of overloads, and those that only refine a type with `Known`.
 * @param {ts.Node[]} nodes
 * @returns {object[]}
 */
function items(nodes) {
  return [...new Set(nodes.map(nameOf))].flatMap((name) => {
    const group = nodes.filter((node) => nameOf(node) === name);
    const [first] = group;
    if (!first || !group.every(isPublic)) return [];
    const overloads = group.length > 1 ? group.filter((node) => !("body" in node && node.body)) : group;
    const signatures = overloads.map(signature).filter((text) => overloads.length === 1 || !text.includes("Known<"));
    const comment = ts.getJSDocCommentsAndTags(first).find(ts.isJSDoc)?.comment;
    const members = ts.isClassDeclaration(first) || ts.isInterfaceDeclaration(first) ? [...first.members] : [];
    return [{ name, signatures, doc: ts.getTextOfJSDocComment(comment) ?? "", members: items(members) }];
  });
}

/** @param {string} module */
function exported(module) {
  return statements(module).flatMap((node) => {
    if (!ts.isExportDeclaration(node)) return has(node, ts.ModifierFlags.Export) ? [node] : [];
    const { moduleSpecifier: from, exportClause: clause } = node;
    if (!from || !ts.isStringLiteral(from) || !clause || !ts.isNamedExports(clause)) return [];
    const names = clause.elements.map((element) => (element.propertyName ?? element.name).text);
    return statements(posix.join(posix.dirname(module), from.text)).filter((declaration) => names.includes(nameOf(declaration) ?? ""));
  });
}

/** @type {{ exports: Record<string, string> }} */
const { exports: entries } = JSON.parse(readFileSync(new URL("package.json", import.meta.url), "utf8"));
const modules = Object.entries(entries).map(([entry, file]) => [
  entry.replace(".", "holdfast-sdk"),
  items(exported(file.replace("./dist/", ""))),
]);
console.log(JSON.stringify(Object.fromEntries(modules)));
