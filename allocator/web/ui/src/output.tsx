// Both outputs of one attempt: their last lines and all that follows, a search, and downloads.

import type { JSX, TargetedEvent } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { call } from "./answer";
import { count, size } from "./format";

/** The browser keeps so much of an output. */
const MAX_TEXT = 128 * 1024;
/** An answer of this size leaves more to read. After several of them, the end is closer by a jump. */
const FULL_BYTES = 128 * 1024;
const MAX_BEHIND = 3;
const MAX_MATCHES = 200;
const POLL_MS = 1_000;
/** After a refusal: the task may have no output yet, or belong to somebody else. */
const FAULT_MS = 5_000;

/** As a terminal shows it: without colours, and with the last state of each line that was written over. */
const CODES = /\x1b(?:\[[0-9;?]{0,64}[ -/]{0,8}[@-~]|\][^\x07\x1b]{0,4096}(?:\x07|\x1b\\)|.)/g;
const lastState = (line: string): string => line.split("\r").reduce((shown, part) => part || shown, "");
const plain = (text: string): string => text.replace(CODES, "").split("\n").map(lastState).join("\n");

export interface Source {
  task: string;
  framework: string;
  /** That of an attempt. Empty: the latest. */
  start: string;
}

export const fileUrl = (call: string, { task, framework, start }: Source, file: string): string =>
  `/page/${call}?${new URLSearchParams({ task, framework, start, file })}`;

interface Text {
  text: string;
  isCut: boolean;
  note: string;
}

async function follow(url: string, tell: (change: (before: Text) => Text) => void, signal: AbortSignal): Promise<void> {
  const decoder = new TextDecoder();
  const rest = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));
  let from: string | null = null;
  let behind = 0;
  while (!signal.aborted) {
    try {
      const isFirst: boolean = from === null;
      const answer = await call(isFirst ? url : `${url}&from=${from}`, { signal });
      const [bytes, isEnded] = [await answer.arrayBuffer(), answer.headers.get("x-ended") === "true"];
      const isCut = isFirst && answer.headers.get("x-begin") !== "0";
      const piece = decoder.decode(bytes, { stream: true });
      // The first line is only a part of one. It stays if it is the only one.
      const whole = isCut ? piece.slice(piece.trimEnd().indexOf("\n") + 1) : piece;
      tell((before) => {
        const all = isFirst ? whole : before.text + whole;
        return { text: all.slice(-MAX_TEXT), isCut: isCut || (!isFirst && before.isCut) || all.length > MAX_TEXT, note: "" };
      });
      if (isEnded) return;
      behind = bytes.byteLength >= FULL_BYTES ? behind + 1 : 0;
      from = behind > MAX_BEHIND ? null : answer.headers.get("x-next");
      if (behind === 0 || from === null) await rest(POLL_MS);
    } catch (fault) {
      if (signal.aborted) return;
      tell((before) => ({ ...before, note: (fault as Error).message }));
      await rest(FAULT_MS);
    }
    while (document.hidden && !signal.aborted) await rest(POLL_MS);
  }
}

async function search(url: string, tell: (change: (before: Text) => Text) => void, signal: AbortSignal): Promise<void> {
  const lines: string[] = [];
  let from: number | null = 0;
  try {
    while (from !== null && lines.length < MAX_MATCHES) {
      const answer: Response = await call(`${url}&from=${from}`, { signal });
      const { matches, next } = (await answer.json()) as { matches: [number, string][]; next: number | null };
      lines.push(...matches.map(([, line]) => line));
      from = next;
      const found = `${count(lines.length)} found`;
      const note = from === null ? found : `${found} in the first ${size(from)}`;
      tell(() => ({ text: lines.join("\n"), isCut: false, note }));
    }
  } catch (fault) {
    if (!signal.aborted) tell((before) => ({ ...before, note: (fault as Error).message }));
  }
}

function Stream({ source, file, wanted, follows }: { source: Source; file: string; wanted: string; follows: boolean }): JSX.Element {
  const [shown, setShown] = useState<Text>({ text: "", isCut: false, note: "loading" });
  const box = useRef<HTMLPreElement>(null);
  const isAtEnd = useRef(true);
  const url = wanted ? `${fileUrl("search", source, file)}&search=${encodeURIComponent(wanted)}` : follows && fileUrl("output", source, file);
  useEffect(() => {
    const stop = new AbortController();
    isAtEnd.current = !wanted;
    if (url) void (wanted ? search : follow)(url, setShown, stop.signal);
    return () => stop.abort();
  }, [url, wanted]);
  useLayoutEffect(() => {
    if (box.current && isAtEnd.current) box.current.scrollTop = box.current.scrollHeight;
  }, [shown.text]);
  const scrolled = (event: TargetedEvent<HTMLPreElement>) => {
    const { scrollTop, clientHeight, scrollHeight } = event.currentTarget;
    isAtEnd.current = !wanted && scrollTop + clientHeight > scrollHeight - 20;
  };
  return (
    <div class="log">
      <p class="legend">
        <b>{file}</b>
        <span>{shown.note || (shown.isCut ? "the last lines" : !shown.text && "empty")}</span>
        <a href={fileUrl("download", source, file)} class="time" download>
          Download
        </a>
      </p>
      <pre ref={box} onScroll={scrolled} tabIndex={0} role="log" aria-label={file} hidden={!shown.text}>
        {plain(shown.text)}
      </pre>
    </div>
  );
}

export function Output({ isBrief, ...source }: Source & { isBrief?: boolean }): JSX.Element {
  const [wanted, setWanted] = useState("");
  const [follows, setFollows] = useState(true);
  return (
    <section class={isBrief ? "output brief" : "output"}>
      {!isBrief && (
        <div class="tools">
          <h2>Output</h2>
          <input
            type="search"
            id="search"
            placeholder="Search all of it; then Enter"
            aria-label="Search the output"
            spellcheck={false}
            onChange={(event) => setWanted(event.currentTarget.value)}
            onInput={(event) => event.currentTarget.value || setWanted("")}
          />
          <label>
            <input type="checkbox" checked={follows} onChange={() => setFollows(!follows)} /> Follow
          </label>
        </div>
      )}
      {(isBrief ? ["stderr", "stdout"] : ["stdout", "stderr"]).map((file) => (
        <Stream key={file} source={source} file={file} wanted={wanted} follows={follows} />
      ))}
    </section>
  );
}
