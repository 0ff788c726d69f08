// Which view is shown: the part of the address behind the #.

import { useEffect, useState } from "preact/hooks";

export interface Route {
  path: string[];
  query: URLSearchParams;
}

function read(): Route {
  const [path = "", query = ""] = location.hash.replace(/^#\/?/, "").split("?", 2);
  const parts = path.split("/").filter(Boolean);
  // Somebody may have typed the address.
  const decoded = parts.map((part) => {
    try {
      return decodeURIComponent(part);
    } catch {
      return part;
    }
  });
  return { path: decoded, query: new URLSearchParams(query) };
}

export function useRoute(): Route {
  const [route, setRoute] = useState(read);
  useEffect(() => {
    const follow = () =>
      setRoute((before) => {
        const route = read();
        if (route.path.join("/") !== before.path.join("/")) scrollTo(0, 0);
        return route;
      });
    addEventListener("hashchange", follow);
    return () => removeEventListener("hashchange", follow);
  }, []);
  return route;
}

export function link(path: string[], query: Record<string, string> = {}): string {
  const kept = Object.entries(query).filter(([, value]) => value !== "");
  const text = new URLSearchParams(kept).toString();
  return `#/${path.map(encodeURIComponent).join("/")}${text && `?${text}`}`;
}

export const toTask = (task: { id: string; framework: string }): string => link(["task", task.framework, task.id]);
export const toNode = (id: string): string => link(["node", id]);
export const toJob = (number: number): string => link(["job", String(number)]);
export const toAttempt = (attempt: { framework_id: string; task_id: string; start_id: string }): string =>
  link(["task", attempt.framework_id, attempt.task_id], { start: attempt.start_id });

/** The views in the header, each with the first parts of its addresses. A digit goes to each. */
export const VIEWS: [string, string[]][] = [
  ["Cluster", [""]],
  ["Tasks", ["tasks", "task"]],
  ["Nodes", ["nodes", "node"]],
  ["Jobs", ["jobs", "job"]],
  ["Lending", ["lending"]],
  ["Roles", ["roles"]],
  ["Events", ["events"]],
  ["Queue", ["queue"]],
];
