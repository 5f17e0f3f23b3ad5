// Lets scripts/lint check this folder without an installed SDK. Your own project does not need this file.
// Mapping "holdfast-sdk" in tsconfig.json would make tsx execute the SDK's source instead of its package.
declare module "holdfast-sdk" {
  export * from "sdk-source/index.js";
}
declare module "holdfast-sdk/testing" {
  export * from "sdk-source/testing.js";
}
