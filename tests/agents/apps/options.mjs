// Prints the names of the AI SDK's options as JSON, for test_framework_options.py: options.mjs PATH_OF_TYPESCRIPT
import { writeFileSync } from "node:fs";
import { createRequire } from "node:module";

const { API, ModuleKind } = createRequire(`${process.argv[2]}/`)("typescript/sync");
writeFileSync(
  "options.mts",
  `import type * as ai from "ai";
  type Keys<T> = T extends unknown ? keyof T : never;
  type settings = Keys<Parameters<typeof ai.generateText | typeof ai.streamText | ai.ToolLoopAgent["stream"]>[0] | ai.ToolLoopAgentSettings>;
  type tool = Keys<ai.Tool>;
  type output = Keys<ai.Output.Output>;`,
);
using api = new API();
const program = api.createProgram(["options.mts"], { module: ModuleKind.NodeNext, strict: true, types: [] });
const names = (alias) => program.getProject().checker.getTypeAtLocation(alias).getTypes().flatMap(({ value }) => value ?? []);
const aliases = program.getSourceFile("options.mts").statements.slice(2);
console.log(JSON.stringify(Object.fromEntries(aliases.map((alias) => [`ai.${alias.name.text}`, names(alias)]))));
