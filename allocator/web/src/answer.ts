// Answers of the allocator to single calls.

import { useEffect, useRef, useState } from "preact/hooks";

/** A list is asked for again at most so often. */
const PAUSE_MS = 2_000;

export interface Answer<T> {
  data: T | null;
  /** Why there is no newer one. */
  fault: string | null;
}

export async function call(url: string, options?: RequestInit): Promise<Response> {
  let response: Response;
  try {
    response = await fetch(url, { cache: "no-store", ...options });
  } catch {
    throw new Error("the allocator does not answer");
  }
  if (!response.ok) throw new Error((await response.text()).trim() || `status ${response.status}`);
  return response;
}

/** The answer to a GET, renewed while the cluster changes. `step`: of the newest snapshot. */
export function useAnswer<T>(url: string, step: number | undefined): Answer<T> {
  const [answer, setAnswer] = useState<Answer<T>>({ data: null, fault: null });
  const last = useRef({ url: "", at: 0, isAsking: false });
  useEffect(() => {
    const before = last.current;
    const isNew = before.url !== url;
    if (!isNew && (before.isAsking || Date.now() - before.at < PAUSE_MS)) return;
    const asked = { url, at: Date.now(), isAsking: true };
    last.current = asked;
    const tell = (next: (before: Answer<T>) => Answer<T>) => {
      asked.isAsking = false;
      // Somebody has asked for something else since.
      if (last.current === asked) setAnswer(next);
    };
    call(url)
      .then((response) => response.json() as Promise<T>)
      .then((data) => tell(() => ({ data, fault: null })))
      .catch((fault: Error) => tell((before) => ({ data: isNew ? null : before.data, fault: fault.message })));
  }, [url, step]);
  return answer;
}
