// A task's output: its last lines, and all that follows.

import type { JSX, TargetedEvent } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { call } from "./answer";

/** The browser keeps so much of an output. */
const MAX_TEXT = 256 * 1024;
const POLL_MS = 1_000;
/** Nobody is watching. */
const HIDDEN_MS = 3_000;
/** After a refusal: the task may have no output yet, or belong to somebody else. */
const FAULT_MS = 10_000;

/** As a terminal shows it: without colours, and with the last state of each line that was written over. */
const CODES = /\x1b(?:\[[0-9;?]*[ -/]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\)|.)/g;
const plain = (text: string): string => text.replace(CODES, "").replace(/[^\n\r]*\r(?=[^\n\r])/g, "");

interface Text {
  text: string;
  isCut: boolean;
  note: string;
}

async function follow(url: string, tell: (change: (before: Text) => Text) => void, signal: AbortSignal): Promise<void> {
  const decoder = new TextDecoder();
  let from: string | null = null;
  const rest = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));
  while (!signal.aborted) {
    if (document.hidden) {
      await rest(HIDDEN_MS);
      continue;
    }
    try {
      const answer = await call(from === null ? url : `${url}&from=${from}`, { signal });
      const isFirst = from === null;
      const begin = answer.headers.get("x-begin");
      from = answer.headers.get("x-next") ?? "0";
      const isEnded = answer.headers.get("x-ended") === "true";
      let piece = decoder.decode(await answer.arrayBuffer(), { stream: true });
      // The first line is only a part of one.
      if (isFirst && begin !== "0") piece = piece.slice(piece.indexOf("\n") + 1);
      tell((before) => {
        const all = before.text + piece;
        const isCut = before.isCut || (isFirst && begin !== "0") || all.length > MAX_TEXT;
        return { text: all.slice(-MAX_TEXT), isCut, note: isEnded ? "That is all: the task has finished." : "" };
      });
      if (isEnded) return;
      if (piece.length > 0 && piece.length > 64 * 1024) continue;
    } catch (fault) {
      if (signal.aborted) return;
      tell((before) => ({ ...before, note: (fault as Error).message }));
      await rest(FAULT_MS);
    }
    await rest(POLL_MS);
  }
}

export function Output({ framework, id }: { framework: string; id: string }): JSX.Element {
  const [file, setFile] = useState<"stdout" | "stderr">("stdout");
  const [shown, setShown] = useState<Text>({ text: "", isCut: false, note: "" });
  const box = useRef<HTMLPreElement>(null);
  const isAtEnd = useRef(true);
  useEffect(() => {
    const stop = new AbortController();
    setShown({ text: "", isCut: false, note: "" });
    isAtEnd.current = true;
    void follow(`/page/output?${new URLSearchParams({ task: id, framework, file })}`, setShown, stop.signal);
    return () => stop.abort();
  }, [framework, id, file]);
  useLayoutEffect(() => {
    if (box.current && isAtEnd.current) box.current.scrollTop = box.current.scrollHeight;
  }, [shown.text]);
  const scrolled = (event: TargetedEvent<HTMLPreElement>) => {
    const { scrollTop, clientHeight, scrollHeight } = event.currentTarget;
    isAtEnd.current = scrollTop + clientHeight > scrollHeight - 20;
  };
  return (
    <section class="output">
      <div class="tabs">
        {(["stdout", "stderr"] as const).map((name) => (
          <button type="button" key={name} aria-pressed={file === name} onClick={() => setFile(name)}>
            {name}
          </button>
        ))}
        {shown.isCut && <span class="muted">the last lines</span>}
      </div>
      <pre ref={box} onScroll={scrolled} tabIndex={0} role="log" aria-label={file}>
        {plain(shown.text) || <span class="muted">{shown.note ? "" : "nothing yet"}</span>}
      </pre>
      {shown.note && <p class="note">{shown.note}</p>}
    </section>
  );
}
