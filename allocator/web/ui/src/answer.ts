// Answers of the allocator to single calls.

import { useEffect, useRef, useState } from "preact/hooks";

/** A list is asked for again at most so often. */
const PAUSE_MS = 2_000;

export interface Answer<T> {
  data: T | null;
  /** Why there is no newer one. */
  fault: string | null;
  /** False: `data` is still the answer to an earlier address. */
  isCurrent: boolean;
}

const CHANGED = "headroom-changed";

/** Has all answers renewed now, because the reader has changed something. */
export const refresh = (): void => void dispatchEvent(new Event(CHANGED));

export async function call(url: string, options?: RequestInit): Promise<Response> {
  let response: Response;
  try {
    response = await fetch(url, { cache: "no-store", ...options });
  } catch {
    throw new Error("the allocator does not answer");
  }
  if (response.ok) return response;
  const isJson = response.headers.get("content-type") === "application/json";
  const why = isJson ? ((await response.json()) as { error: string }).error : await response.text();
  throw new Error(why.trim() || `status ${response.status}`);
}

/** The answer to a GET, renewed while the cluster changes. `step`: of the newest snapshot. */
export function useAnswer<T>(url: string, step: number | undefined, pauseMs = PAUSE_MS): Answer<T> {
  type Known = { url: string; data: T | null; fault: string | null };
  const [known, setKnown] = useState<Known>({ url: "", data: null, fault: null });
  const [changes, setChanges] = useState(0);
  const last = useRef({ url: "", changes, at: 0, isAsking: false });
  useEffect(() => {
    const count = () => setChanges((before) => before + 1);
    addEventListener(CHANGED, count);
    return () => removeEventListener(CHANGED, count);
  }, []);
  useEffect(() => {
    const before = last.current;
    const isNew = before.url !== url;
    if (!isNew && before.changes === changes && (before.isAsking || Date.now() - before.at < pauseMs)) return;
    const asked = { url, changes, at: Date.now(), isAsking: true };
    last.current = asked;
    const tell = (next: (before: Known) => Known) => {
      asked.isAsking = false;
      // Somebody has asked for something else since.
      if (last.current === asked) setKnown(next);
    };
    call(url)
      .then((response) => response.json() as Promise<T>)
      .then((data) => tell(() => ({ url, data, fault: null })))
      .catch((fault: Error) => tell((before) => ({ url, data: isNew ? null : before.data, fault: fault.message })));
  }, [url, step, changes, pauseMs]);
  return { data: known.data, fault: known.fault, isCurrent: known.url === url };
}
