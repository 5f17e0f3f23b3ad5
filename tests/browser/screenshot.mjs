// Saves a picture of a run that another pod took over, to the file that the first argument names.
import assert from "node:assert/strict";
import { launch, newPage } from "./browser.mjs";
import { Stack, TOKENS } from "./stack.mjs";

const TASK = "order-2041";
const MARGIN_PX = 16;
const [path] = process.argv.slice(2);
const stack = new Stack();
const problems = [];
let browser;

try {
  await stack.start();
  await stack.checkoutWithTakeover(TASK);
  browser = await launch();
  const page = await newPage(browser, stack.url, problems);
  await page.emulateMedia({ colorScheme: "light", reducedMotion: "reduce" });
  await page.goto(`${stack.url}/#/runs/${TASK}`);
  await page.getByLabel("Access token").fill(TOKENS.operator);
  await page.keyboard.press("Enter");
  await page.locator(".lane").last().waitFor();

  // The picture ends below the timeline or the menu, whichever is longer.
  const boxes = [await page.locator(".lane").last().boundingBox(), await page.locator("nav a").last().boundingBox()];
  const height = Math.ceil(Math.max(...boxes.map((box) => box.y + box.height))) + MARGIN_PX;
  const { width } = page.viewportSize();
  await page.setViewportSize({ width, height: height + 200 }); // the sidebar may end with a footer
  assert.deepEqual(problems, []);
  await page.screenshot({ path, clip: { x: 0, y: 0, width, height } });
  console.log(`wrote ${path}`);
} finally {
  await Promise.all([browser?.close(), stack.stop()]);
}
