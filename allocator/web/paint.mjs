// Times the page in Chromium, each time without a cache, and prints the medians: `node paint.mjs URL [SELECTOR]`.
// The last page stays open until standard input ends. `cargo xtask bench --only page` uses it.

import { chromium } from "playwright-core";
import { executablePath } from "./browser.mjs";

const LOADS = 7;
const [address, drawn = ".panel"] = process.argv.slice(2);
const browser = await chromium.launch({ executablePath, args: ["--no-sandbox"] });

/** Milliseconds from the start of the navigation to the first paint, and to the first metrics. */
async function load() {
  const context = await browser.newContext({ viewport: { width: 1280, height: 800 } });
  const page = await context.newPage();
  await page.goto(address);
  await page.waitForFunction((selector) => document.querySelector(selector), drawn);
  return page.evaluate(() => {
    const [painted] = performance.getEntriesByName("first-contentful-paint");
    return { painted_ms: painted?.startTime ?? null, metrics_ms: performance.now() };
  });
}

const median = (values) => values.sort((one, other) => one - other)[Math.floor(values.length / 2)];

const loads = [];
for (let at = 0; at < LOADS; at++) loads.push(await load());
const of = (name) => median(loads.map((one) => one[name]));
console.log(JSON.stringify({ painted_ms: of("painted_ms"), metrics_ms: of("metrics_ms") }));

process.stdin.resume();
process.stdin.on("end", () => browser.close());
