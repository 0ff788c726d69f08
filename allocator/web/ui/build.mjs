// Builds the page into one compressed file, which the allocator embeds.

import { build } from "esbuild";
import { createHash } from "node:crypto";
import { readFileSync, readdirSync, writeFileSync } from "node:fs";
import { gzipSync } from "node:zlib";

const here = new URL(".", import.meta.url);
const into = new URL("../src/bundle/", here);

// A test of the allocator computes the same, so that nobody commits an old page.
const sources = readdirSync(new URL("src/", here)).sort().map((name) => `src/${name}`);
const all = ["build.mjs", "package-lock.json", ...sources].map((name) => readFileSync(new URL(name, here)));
const hash = createHash("sha256").update(Buffer.concat(all)).digest("base64url");

const bundle = async (entry) => {
  const built = await build({
    entryPoints: [new URL(entry, here).pathname],
    bundle: true,
    minify: true,
    write: false,
    format: "iife",
    target: "es2022",
    jsx: "automatic",
    jsxImportSource: "preact",
    define: { BUILD: JSON.stringify(hash) },
    legalComments: "none",
  });
  return built.outputFiles[0].text.trim();
};

const script = (await bundle("src/main.tsx")).replaceAll("</script", "<\\/script");
const style = await bundle("src/style.css");
const allow = (text) => `'sha256-${createHash("sha256").update(text).digest("base64")}'`;
// Only what stands in this file runs, and it speaks only to the allocator.
const policy = [
  "default-src 'none'",
  `script-src ${allow(script)}`,
  `style-src ${allow(style)}`,
  "connect-src 'self'",
  "img-src data:",
  "base-uri 'none'",
  "form-action 'none'",
].join("; ");
const values = { policy, style, script };
const page = readFileSync(new URL("src/page.html", here), "utf8").replace(
  /\{\{(\w+)\}\}/g,
  (_, name) => values[name],
);
const packed = gzipSync(page, { level: 9 });
writeFileSync(new URL("page.html.gz", into), packed);
writeFileSync(new URL("hash.txt", into), `${hash}\n`);
console.log(`${(packed.length / 1024).toFixed(1)} KiB compressed, ${(page.length / 1024).toFixed(1)} KiB plain`);
