// Prints the names of the AI SDK's options as JSON, for test_framework_options.py: options.mjs PATH_OF_TYPESCRIPT
import { writeFileSync } from "node:fs";
import { createRequire } from "node:module";

const ts = createRequire(import.meta.url)(process.argv[2]);
writeFileSync(
  "options.mts",
  `import type * as ai from "ai";
  type Keys<T> = T extends unknown ? keyof T : never;
  type settings = Keys<Parameters<typeof ai.generateText | typeof ai.streamText | ai.ToolLoopAgent["stream"]>[0] | ai.ToolLoopAgentSettings>;
  type tool = Keys<ai.Tool>;
  type output = Keys<ai.Output.Output>;`,
);
const program = ts.createProgram(["options.mts"], { module: ts.ModuleKind.NodeNext, strict: true, types: [], lib: ["lib.es2022.d.ts"] });
const names = (alias) => program.getTypeChecker().getTypeAtLocation(alias).types.flatMap(({ value }) => value ?? []);
const aliases = program.getSourceFile("options.mts").statements.slice(2);
console.log(JSON.stringify(Object.fromEntries(aliases.map((alias) => [`ai.${alias.name.text}`, names(alias)]))));
