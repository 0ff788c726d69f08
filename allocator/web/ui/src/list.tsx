// What lists have in common: the allocator searches, sorts and cuts them.

import type { ComponentChildren, JSX, TargetedInputEvent } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { type Answer, useAnswer } from "./answer";
import { count } from "./format";
import { Fault } from "./parts";
import { link } from "./route";
import type { List } from "./types";

/** Pause after the last key before the allocator is asked. */
const TYPING_MS = 200;

/** What a list shows, kept in the address. */
export type Params = Record<string, string>;

export const paramsOf = (query: URLSearchParams): Params => Object.fromEntries(query);

/** Changes the address, without a step for the browser's way back. */
const go = (view: string, params: Params): void => location.replace(link([view], params));

export function useList<Row>(call: string, params: Params, step: number): Answer<List<Row>> {
  return useAnswer<List<Row>>(`${call}?${new URLSearchParams(params)}`, step);
}

export function Search({ view, params, hint }: { view: string; params: Params; hint: string }): JSX.Element {
  const [text, setText] = useState(params.search ?? "");
  const timer = useRef(0);
  const address = params.search ?? "";
  useEffect(() => setText(address), [address]);
  const type = (event: TargetedInputEvent<HTMLInputElement>) => {
    const search = event.currentTarget.value;
    setText(search);
    clearTimeout(timer.current);
    timer.current = setTimeout(() => go(view, { ...params, search, from: "" }), TYPING_MS);
  };
  return <input type="search" id="search" value={text} onInput={type} placeholder={hint} aria-label={hint} spellcheck={false} />;
}

/** Which part of a list is shown. */
export function Tabs({ view, params, name, tabs }: { view: string; params: Params; name: string; tabs: [string, string][] }): JSX.Element {
  return (
    <nav class="tabs">
      {tabs.map(([value, label]) => (
        <a
          key={value}
          href={link([view], { ...params, [name]: value, from: "" })}
          aria-current={(params[name] ?? "") === value ? "true" : undefined}
        >
          {label}
        </a>
      ))}
    </nav>
  );
}

/** The heading of a column that sorts. */
export function Sorter(props: { view: string; params: Params; by: string; first: string; children: ComponentChildren; class?: string }): JSX.Element {
  const { view, params, by } = props;
  const isOn = (params.sort ?? props.first) === by;
  const isTurned = isOn && params.turned === "true";
  const next = { ...params, sort: by, turned: isOn && !isTurned ? "true" : "", from: "" };
  // Names begin with A, metrics with the largest.
  const order = isTurned === (by === "name") ? "descending" : "ascending";
  return (
    <th scope="col" class={props.class} aria-sort={isOn ? order : undefined}>
      <a href={link([view], next)}>{props.children}</a>
    </th>
  );
}

export function Pages<Row>({ view, params, list, rows }: { view: string; params: Params; list: List<Row>; rows: number }): JSX.Element {
  const last = list.from + list.rows.length;
  const to = (from: number) => link([view], { ...params, from: from > 0 ? String(from) : "" });
  return (
    <p class="pages">
      {list.total > 0 && (
        <span>
          {count(list.from + 1)}–{count(last)} of {count(list.total)}
        </span>
      )}
      {list.from > 0 && (
        <a href={to(list.from - rows)} id="previous" rel="prev">
          Previous
        </a>
      )}
      {last < list.total && (
        <a href={to(last)} id="next" rel="next">
          Next
        </a>
      )}
    </p>
  );
}

/** The pages of a list that only knows where the next one begins. 0: there is none. */
export function Cursor({ path, params, next }: { path: string[]; params: Params; next: number }): JSX.Element {
  return (
    <p class="pages">
      {params.from && (
        <a href={link(path, { ...params, from: "" })} id="previous">
          First page
        </a>
      )}
      {next > 0 && (
        <a href={link(path, { ...params, from: String(next) })} id="next" rel="next">
          Next
        </a>
      )}
    </p>
  );
}

/** The rows, or why there are none. */
export function Rows<Row>(props: {
  answer: Answer<List<Row>>;
  none: string;
  children: (list: List<Row>) => ComponentChildren;
}): JSX.Element {
  const { data, fault } = props.answer;
  return (
    <>
      {fault && <Fault>{fault}</Fault>}
      {data && data.total === 0 && <p class="none">{props.none}</p>}
      {data && data.total > 0 && props.children(data)}
    </>
  );
}
