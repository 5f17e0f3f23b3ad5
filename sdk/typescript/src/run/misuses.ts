// Finds discarded and tested handles in a source file. bundle.mjs puts the parser into this module.
import { parse } from "@babel/parser";

export interface Misuse {
  problem: string;
  /** No execution can await the handle. */
  certain: boolean;
}

interface Node {
  type: string;
  loc: { start: { line: number; column: number } };
  name?: string;
  kind?: string;
  operator?: string;
  computed?: boolean;
  callee?: Node;
  object?: Node;
  property?: Node;
  id?: Node;
  test?: Node;
  left?: Node;
  right?: Node;
}
type Parents = Map<Node, Node>;

const WAITS = ["sleep", "signal", "event", "request"];
const METHODS = [...WAITS, "step", "call", "child"];
const HANDLE_MEMBERS = ["then", "catch", "finally", "detach"];
const DISCARDED = "this wait is discarded, so the task does not wait";
const TESTED = "this handle is used in place of its result";

function walk(node: Node, visit: (child: Node, parent: Node) => void): void {
  for (const child of Object.values(node).flat() as (Node | null)[]) {
    if (typeof child?.type !== "string") continue;
    visit(child, node);
    walk(child, visit);
  }
}

/** Whether the value is tested, compared with a literal, or asked for a property that no handle has. */
function isTakenForResult(node: Node, parents: Parents): boolean {
  const parent = parents.get(node)!;
  switch (parent.type) {
    case "UnaryExpression":
      return parent.operator === "!";
    case "LogicalExpression":
      return isTakenForResult(parent, parents);
    case "BinaryExpression":
      return parent.left === node && /^(String|Numeric|Boolean)Literal$/.test(parent.right!.type);
    case "MemberExpression":
    case "OptionalMemberExpression":
      return parent.object === node && !parent.computed && !HANDLE_MEMBERS.includes(parent.property!.name ?? "");
    default:
      return parent.test === node && parent.type !== "SwitchCase";
  }
}

/** A variable that shadows the constant, or a property with its name, counts as a use that may await it. */
function ofConstant(id: Node, block: Node, parents: Parents, ifUnused?: Misuse): Misuse | undefined {
  const uses: boolean[] = [];
  walk(block, (node) => node !== id && node.name === id.name && uses.push(isTakenForResult(node, parents)));
  if (uses.length === 0) return ifUnused;
  return uses.includes(true) ? { problem: TESTED, certain: !uses.includes(false) } : undefined;
}

function ofCall(call: Node, method: string, parents: Parents): Misuse | undefined {
  const parent = parents.get(call)!;
  const discarded = WAITS.includes(method) ? { problem: DISCARDED, certain: true } : undefined;
  if (parent.type === "ExpressionStatement") return discarded;
  const declaration = parents.get(parent)!;
  const block = parents.get(declaration);
  if (declaration.kind === "const" && parent.id?.type === "Identifier" && block?.type === "BlockStatement")
    return ofConstant(parent.id, block, parents, discarded);
  return isTakenForResult(call, parents) ? { problem: TESTED, certain: true } : undefined;
}

/**
 * Returns the misuses by "LINE:COLUMN:METHOD" of the method's name. Only a call that executes is known to be one of ctx.
 * Throws if the source cannot be parsed.
 */
export function findMisuses(source: string, jsx: boolean): Map<string, Misuse> {
  const file = parse(source, {
    sourceType: "unambiguous",
    errorRecovery: true,
    attachComment: false,
    plugins: ["typescript", "decorators-legacy", ...(jsx ? ["jsx" as const] : [])],
  });
  const [parents, found] = [new Map<Node, Node>(), new Map<string, Misuse>()];
  walk(file.program as unknown as Node, (child, parent) => parents.set(child, parent));
  for (const call of parents.keys()) {
    const { name = "", loc } = call.callee?.property ?? {};
    const misuse = METHODS.includes(name) && ofCall(call, name, parents);
    if (misuse && loc) found.set(`${loc.start.line}:${loc.start.column + 1}:${name}`, misuse);
  }
  return found;
}
