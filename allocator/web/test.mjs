// Uses the page as people do, in Chromium, and takes pictures: `node test.mjs http://ADDRESS FOLDER`.
// `cargo xtask test page` starts a cluster for it.

import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { chromium } from "playwright-core";
import { executablePath } from "./browser.mjs";

const [address, folder] = process.argv.slice(2);
mkdirSync(folder, { recursive: true });

const browser = await chromium.launch({ executablePath, args: ["--no-sandbox"] });

const faults = [];

/** A window of its own, in which no request may leave the allocator and no error may happen. */
async function open(path, { width = 1280, height = 800, colorScheme = "light" } = {}) {
  const context = await browser.newContext({ viewport: { width, height }, colorScheme });
  const page = await context.newPage();
  page.on("request", (request) => {
    const url = request.url();
    if (!url.startsWith(address) && !url.startsWith("data:")) faults.push(`a request to ${url}`);
  });
  page.on("pageerror", (error) => faults.push(`${path}: ${error.message}`));
  await page.goto(`${address}/${path}`);
  await page.locator(".stream.live").waitFor();
  return page;
}

const picture = (page, name) => page.screenshot({ path: `${folder}/${name}.png` });
const text = (page, selector) => page.locator(selector).first().innerText();

async function cluster() {
  const page = await open("");
  // The lent task has started, and the nodes have measured it.
  await page.locator("h1", { hasText: "are lent, worth" }).waitFor({ timeout: 60_000 });
  await page.locator(".panel", { hasText: "What is pending" }).locator("a", { hasText: "train" }).waitFor();
  await picture(page, "cluster");
  await page.getByRole("button", { name: "Stop lending…" }).click();
  await page.getByRole("heading", { name: "Stop lending on all nodes?" }).waitFor();
  await picture(page, "question");
  await page.keyboard.press("Escape");
  assert.equal(await page.locator("dialog[open]").count(), 0);
  await page.context().close();
}

async function withKeys() {
  const page = await open("");
  await page.keyboard.press("2");
  const rows = page.locator("tbody tr");
  await rows.nth(4).waitFor();
  await picture(page, "tasks");
  // A name is never markup.
  assert.equal(await page.locator("main img").count(), 0);
  assert.notEqual(await page.title(), "broken");
  await page.keyboard.press("/");
  await page.keyboard.type("WEB");
  await page.waitForFunction(() => document.querySelectorAll("tbody tr").length === 1);
  await page.keyboard.press("Escape");
  await page.keyboard.press("j");
  await page.keyboard.press("Enter");
  await page.locator("pre", { hasText: "served a request" }).waitFor();
  await picture(page, "task");
  await page.context().close();
}

async function node() {
  const page = await open("#/nodes", { colorScheme: "dark", height: 900 });
  await page.locator("a.row").first().click();
  await page.locator(".chart canvas").first().waitFor();
  await page.locator("tbody tr", { hasText: "postgres" }).waitFor();
  await picture(page, "node");
  await page.context().close();
}

async function waiting() {
  const page = await open("#/tasks?show=waiting");
  await page.locator("a.row", { hasText: "train" }).click();
  await page.locator(".panel", { hasText: "Why it waits" }).waitFor();
  await picture(page, "waiting");
  await page.context().close();
}

async function phone() {
  const page = await open("", { width: 390, height: 844 });
  await page.locator(".panel").first().waitFor();
  const overflow = () => document.documentElement.scrollWidth - document.documentElement.clientWidth;
  assert.equal(await page.evaluate(overflow), 0, "the page is wider than a phone");
  await picture(page, "phone");
  await page.goto(`${address}/#/tasks`);
  await page.locator("tbody tr").first().waitFor();
  assert.equal(await page.evaluate(overflow), 0, "the list is wider than a phone");
  await picture(page, "phone-tasks");
  await page.context().close();
}

async function brokenStream() {
  const page = await open("");
  const calls = "**/page/live";
  await page.route(calls, (route) => route.abort());
  // Chromium ends a stream that is open when the page comes back from the background.
  await page.evaluate(() => document.dispatchEvent(new Event("visibilitychange")));
  await page.locator(".stream.broken").waitFor();
  assert.match(await text(page, ".fault"), /does not answer since/);
  await picture(page, "broken");
  await page.unroute(calls);
  await page.locator(".stream.live").waitFor();
  // A newer allocator: the page loads itself once, and then says that it is old.
  const reader = { build: "newer", who: "root", may_switch: false, warning: null };
  await page.route(calls, (route) =>
    route.fulfill({ contentType: "text/event-stream", body: `event: reader\ndata: ${JSON.stringify(reader)}\n\n` }),
  );
  const loaded = page.waitForEvent("load");
  await page.evaluate(() => document.dispatchEvent(new Event("visibilitychange")));
  await loaded;
  await page.locator(".fault", { hasText: "newer web UI" }).waitFor();
  await page.context().close();
}

try {
  for (const test of [cluster, withKeys, node, waiting, phone, brokenStream]) {
    await test();
    console.log(`${test.name}: ok`);
  }
  assert.deepEqual(faults, []);
} finally {
  await browser.close();
}
