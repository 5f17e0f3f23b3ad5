// Starts Chromium, and checks what must hold on every page.
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { delimiter, join, resolve } from "node:path";
import { ROOT, TIMEOUT_MS } from "./stack.mjs";

const load = createRequire(resolve(process.env.HOLDFAST_DEPS ?? join(ROOT, ".deps"), "browser/package.json"));
const DESKTOP = { width: 1280, height: 800 };
const PHONE = { width: 375, height: 740 };

export function launch() {
  const executablePath =
    process.env.CHROMIUM ??
    process.env.PATH.split(delimiter)
      .map((folder) => join(folder, "chromium"))
      .find(existsSync);
  assert.ok(executablePath, "chromium is not on PATH; run scripts/deps --tests, or set CHROMIUM");
  const args = ["--disable-gpu", "--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];
  return load("playwright-core").chromium.launch({ executablePath, args });
}

/** Script errors, policy violations and requests to other origins are appended to `problems`. */
export async function newPage(browser, origin, problems) {
  const page = await browser.newPage({ viewport: DESKTOP, locale: "en-GB", timezoneId: "UTC" });
  page.setDefaultTimeout(TIMEOUT_MS);
  page.on("pageerror", (error) => problems.push(error.stack));
  page.on(
    "console",
    (message) =>
      message.type() === "error" && !message.text().startsWith("Failed to load resource") && problems.push(message.text()),
  );
  page.on("request", (request) => request.url().startsWith(`${origin}/`) || problems.push(`request to ${request.url()}`));
  return page;
}

/** Checks the page in the light theme on a desktop, and in the dark theme on a phone. */
export async function inspect(page, name) {
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(load("axe-core").source);
  for (const [colorScheme, viewport] of Object.entries({ dark: PHONE, light: DESKTOP })) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize(viewport);
    if (process.env.SCREENSHOTS)
      await page.screenshot({
        path: join(process.env.SCREENSHOTS, `${name}-${colorScheme}.png`),
        fullPage: true,
        caret: "initial",
      });
    const findings = await page.evaluate(async () => {
      const { violations } = await window.axe.run({ resultTypes: ["violations"], preload: false });
      return [
        ...violations.map(({ id, nodes }) => `${id}: ${nodes[0].html} ${nodes[0].failureSummary}`),
        document.documentElement.scrollWidth > innerWidth && "the page scrolls sideways",
        document.querySelector("mark") && "user text became markup",
        document.body.innerText.match(/.*(undefined|NaN|\[object ).*/)?.[0],
      ].filter(Boolean);
    });
    assert.deepEqual(findings, [], `${name}, ${colorScheme}: ${findings.join("\n")}`);
  }
}
