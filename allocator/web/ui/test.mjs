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

const picture = (page, name) => page.screenshot({ path: `${folder}/${name}.png`, fullPage: true });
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

/** Opens a job by the list. */
async function job(name, options) {
  const page = await open(`#/jobs?search=${name}`, options);
  await page.locator("a.row", { hasText: name }).click();
  await page.locator("h1", { hasText: name }).waitFor();
  return page;
}

async function confirm(page, label) {
  await page.getByRole("button", { name: `${label}…` }).click();
  await page.locator("dialog[open]").getByRole("button", { name: label }).click();
  await page.locator("dialog[open]").waitFor({ state: "detached" });
}

async function fromTheFrontPageToAnError() {
  const page = await open("");
  await page.locator(".panel", { hasText: "Which jobs are failing" }).getByRole("link", { name: "checkout" }).click();
  await page.getByRole("log", { name: "stderr" }).getByText("<b>fatal</b>: cannot connect to db:5432").waitFor();
  assert.doesNotMatch(await text(page, "pre"), /\[31m/);
  await page.context().close();
}

async function hugeOutputAndFiles() {
  const page = await job("flood");
  await page.getByRole("link", { name: "Its output" }).click();
  const output = page.getByRole("log", { name: "stdout" });
  await output.getByText("xneedle").waitFor();
  await page.getByLabel("Search the output").fill("NEEDLE");
  await page.keyboard.press("Enter");
  await page.getByText(/^1 found$/).waitFor({ timeout: 180_000 });
  assert.equal(await output.innerText(), `${"x".repeat(200)}needle`);
  const download = page.waitForEvent("download");
  await page.getByRole("link", { name: "<img src=x>.html" }).click();
  assert.equal((await download).suggestedFilename(), "_img_src_x_.html");
  assert.notEqual(await page.title(), "broken");
  await page.context().close();
}

/** Each view in light and dark, and on a phone. */
async function pictures() {
  const views = [
    ["front", "#/", ".chart canvas"],
    ["jobs", "#/jobs", "tbody tr"],
    ["tasks", "#/tasks", "tbody tr"],
    ["lending", "#/lending", "main:has(.chart canvas):has(.rows .tag) tr:has-text('postgres')"],
    ["roles", "#/roles", "tbody tr"],
    ["frameworks", "#/roles?show=jobs", "tbody tr"],
    ["queue", "#/queue", "tbody tr:has-text('train')"],
    ["events", "#/events", ".events li"],
  ];
  const looks = { light: {}, dark: { colorScheme: "dark" }, phone: { width: 390, height: 844 } };
  for (const [look, options] of Object.entries(looks)) {
    const take = async (page, name, drawn) => {
      await page.locator(drawn).first().waitFor();
      await picture(page, `${look}-${name}`);
      const overflow = await page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth);
      assert.equal(overflow, 0, `${name} is wider than the window`);
      await page.context().close();
    };
    for (const [name, path, drawn] of views) await take(await open(path, options), name, drawn);
    const jobs = { checkout: "pre:not([hidden])", sweep: "main:has(.grid) tbody tr", render: "main:has(.grid) tbody tr", backup: ".facts", shop: ".tag.healthy" };
    for (const [name, drawn] of Object.entries(jobs)) await take(await job(name, options), `job-${name}`, drawn);
    const page = await job("web", options);
    await page.getByRole("link", { name: "Its output" }).click();
    await take(page, "task", "main:has(.chart canvas) pre:not([hidden])");
  }
}

async function actions() {
  const cron = await job("backup");
  await confirm(cron, "Run now");
  await cron.locator("tbody tr", { hasText: "exit code 0" }).waitFor();
  const array = await job("sweep");
  assert.equal(await array.locator(".grid .failed").count(), 3);
  await confirm(array, "Retry failed");
  await array.locator(".events li", { hasText: "has failed" }).nth(1).waitFor();
  await array.locator(".grid .failed").first().click();
  await array.locator("tbody tr").nth(1).waitFor();
  const service = await job("checkout");
  await confirm(service, "Restart");
  await confirm(service, "Cancel job");
  await service.locator(".facts .cancelled").waitFor();
  const node = await open("#/nodes");
  await node.locator("a.row").click();
  await confirm(node, "Drain");
  await node.locator(".verdict.bad", { hasText: "drained" }).waitFor();
  await confirm(node, "Reactivate");
  await node.locator(".verdict.bad").waitFor({ state: "detached" });
  for (const page of [cron, array, service, node]) await page.context().close();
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
  for (const test of [cluster, withKeys, node, waiting, fromTheFrontPageToAnError, hugeOutputAndFiles, pictures, brokenStream, actions]) {
    await test();
    console.log(`${test.name}: ok`);
  }
  assert.deepEqual(faults, []);
} finally {
  await browser.close();
}
