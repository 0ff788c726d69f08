// Times the page in Chromium, each time without a cache, and prints the medians: `node paint.mjs URL [SELECTOR]`.
// The last page stays open until standard input ends. `cargo xtask bench --only page` uses it.

import { chromium } from "playwright-core";
import { executablePath } from "./browser.mjs";

const LOADS = 7;
const [address, drawn = ".panel"] = process.argv.slice(2);
const browser = await chromium.launch({ executablePath, args: ["--no-sandbox"] });

/** Milliseconds from the start of the navigation to the first paint, and to the first metrics. */
async function load() {
  for (const earlier of browser.contexts()) await earlier.close();
  const context = await browser.newContext({ viewport: { width: 1280, height: 800 } });
  const page = await context.newPage();
  await page.addInitScript((selector) => {
    window.drawnMs = new Promise((resolve) => {
      const afterPaint = () => requestAnimationFrame(() => setTimeout(() => resolve(performance.now())));
      new MutationObserver(() => document.querySelector(selector) && afterPaint()).observe(document, { childList: true, subtree: true });
    });
  }, drawn);
  await page.goto(address);
  await page.locator(drawn).first().waitFor();
  return page.evaluate(async () => {
    const metrics_ms = await window.drawnMs;
    const [painted] = performance.getEntriesByName("first-contentful-paint");
    return { painted_ms: painted?.startTime ?? null, metrics_ms };
  });
}

const median = (values) => values.sort((one, other) => one - other)[Math.floor(values.length / 2)];

const loads = [];
for (let at = 0; at < LOADS; at++) loads.push(await load());
const of = (name) => median(loads.map((one) => one[name]));
console.log(JSON.stringify({ painted_ms: of("painted_ms"), metrics_ms: of("metrics_ms") }));

process.stdin.resume();
process.stdin.on("end", () => browser.close());
