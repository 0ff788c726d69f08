// The stream of snapshots of the cluster. When it breaks, it is opened again, and the page says so.

import { useEffect, useState } from "preact/hooks";
import type { Cluster, Reader } from "./types";

declare const BUILD: string;

export interface Live {
  cluster: Cluster | null;
  reader: Reader | null;
  /** When the stream broke. */
  broken: number | null;
  /** The allocator serves a newer page, which does not load by itself. */
  isOld: boolean;
}

/** A stream that is silent for so much longer than its pace is broken. */
const SILENCE_MS = 5_000;
/** Pause before the next attempt. */
const RETRY_MS = 1_000;
/** A page that nobody sees needs no stream. */
const HIDDEN_MS = 30_000;

/** Loads the page of this build, once. */
function renew(build: string): boolean {
  if (sessionStorage.getItem("renewed") === build) return false;
  sessionStorage.setItem("renewed", build);
  location.reload();
  return true;
}

class Stream {
  private source: EventSource | null = null;
  private timer = 0;
  private pace = 1_000;

  constructor(private readonly tell: (change: Partial<Live>) => void) {}

  open = (): void => {
    this.close();
    const source = new EventSource("/page/live");
    this.source = source;
    source.addEventListener("reader", (event: MessageEvent<string>) => {
      const reader = JSON.parse(event.data) as Reader;
      const isOld = reader.build !== BUILD && !renew(reader.build);
      this.tell({ reader, isOld });
    });
    source.addEventListener("cluster", (event: MessageEvent<string>) => {
      const cluster = JSON.parse(event.data) as Cluster;
      this.pace = cluster.pace_ms;
      this.expect();
      this.tell({ cluster, broken: null });
    });
    source.addEventListener("gone", this.broken);
    source.addEventListener("error", this.broken);
    this.expect();
  };

  close = (): void => {
    clearTimeout(this.timer);
    this.source?.close();
    this.source = null;
  };

  private expect(): void {
    clearTimeout(this.timer);
    this.timer = setTimeout(this.broken, 2 * this.pace + SILENCE_MS);
  }

  private broken = (): void => {
    this.close();
    this.tell({ broken: Date.now() });
    this.timer = setTimeout(this.open, RETRY_MS);
  };
}

export function useLive(): Live {
  const [live, setLive] = useState<Live>({ cluster: null, reader: null, broken: null, isOld: false });
  useEffect(() => {
    const stream = new Stream((change) =>
      setLive((before) => ({
        ...before,
        ...change,
        // Later attempts do not change when it broke.
        broken: change.broken === undefined ? before.broken : change.broken && (before.broken ?? change.broken),
      })),
    );
    let hidden = 0;
    const onVisibility = () => {
      clearTimeout(hidden);
      if (document.hidden) hidden = setTimeout(stream.close, HIDDEN_MS);
      else stream.open();
    };
    stream.open();
    document.addEventListener("visibilitychange", onVisibility);
    return () => {
      document.removeEventListener("visibilitychange", onVisibility);
      stream.close();
    };
  }, []);
  return live;
}
