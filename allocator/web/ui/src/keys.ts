// Everything works without a mouse: links and buttons by Tab, and a few keys for what is frequent.

import { VIEWS } from "./route";

function toRow(by: number): void {
  const rows = [...document.querySelectorAll<HTMLElement>("a.row, .panel .rows a")];
  const at = rows.indexOf(document.activeElement as HTMLElement);
  rows[at < 0 ? 0 : Math.min(rows.length - 1, Math.max(0, at + by))]?.focus();
}

export function press(event: KeyboardEvent): void {
  if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog[open]")) return;
  const element = event.target as HTMLElement;
  if (element.matches("input, select, textarea, pre")) {
    if (event.key === "Escape") element.blur();
    return;
  }
  const actions: Record<string, () => void> = {
    "/": () => document.getElementById("search")?.focus(),
    j: () => toRow(1),
    k: () => toRow(-1),
    n: () => document.getElementById("next")?.click(),
    p: () => document.getElementById("previous")?.click(),
  };
  const view = VIEWS[Number(event.key) - 1];
  const action = view ? () => location.assign(`#/${view[1][0]}`) : actions[event.key];
  if (!action) return;
  event.preventDefault();
  action();
}
