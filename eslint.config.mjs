import { createRequire } from "node:module";
import { resolve } from "node:path";
import { fileURLToPath } from "node:url";

// scripts/deps --tests installs tests/lint/package.json into this folder.
const deps = process.env.HOLDFAST_DEPS ?? fileURLToPath(new URL(".deps", import.meta.url));
const load = createRequire(resolve(deps, "lint/package.json"));
const globals = load("globals");

export default [
  load("@eslint/js").configs.recommended,
  ...load("typescript-eslint").configs.recommended,
  {
    files: ["**/*.{js,mjs,cjs,jsx,ts,mts,cts,tsx}"],
    languageOptions: { globals: { ...globals.node, ...globals.browser } },
    rules: { "@typescript-eslint/no-unused-vars": ["error", { argsIgnorePattern: "^_" }] },
  },
];
