// Small parts that several views share.

import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import type { Metric } from "./types";

/** A metric, or a dash with the reason why there is none. */
export function Amount({ value, as }: { value: Metric; as: (value: number) => string }): JSX.Element {
  if (typeof value === "number") return <>{as(value)}</>;
  return (
    <span class="absent" title={value}>
      <span aria-hidden="true">–</span>
      <span class="reason">{value}</span>
    </span>
  );
}

/** The command that prints the same. */
export function Command({ children }: { children: string }): JSX.Element {
  const [isCopied, setCopied] = useState(false);
  const copy = () => {
    // Not there without TLS, except on this machine.
    void navigator.clipboard?.writeText(children).then(() => {
      setCopied(true);
      setTimeout(() => setCopied(false), 1_500);
    });
  };
  return (
    <p class="command">
      <span aria-hidden="true">$ </span>
      <code>{children}</code>
      {navigator.clipboard && (
        <button type="button" class="quiet" onClick={copy}>
          {isCopied ? "Copied" : "Copy"}
        </button>
      )}
    </p>
  );
}

/** Used within what was asked for. */
export function Gauge({ asked, used, isLent }: { asked: number; used: Metric; isLent: boolean }): JSX.Element {
  const known = typeof used === "number" ? used : 0;
  const all = Math.max(asked, known) || 1;
  const width = (value: number) => ({ width: `${(100 * value) / all}%` });
  return (
    <span class={isLent ? "gauge lent" : "gauge"} aria-hidden="true">
      <span class="asked" style={width(asked)} />
      <span class="used" style={width(known)} />
    </span>
  );
}

export function Fault({ children }: { children: ComponentChildren }): JSX.Element {
  return (
    <p class="fault" role="alert">
      {children}
    </p>
  );
}

/** The name of a task, which may be anything. */
export function Name({ children }: { children: string }): JSX.Element {
  return (
    <bdi class="name" title={children}>
      {children}
    </bdi>
  );
}

export function Panel(props: { title: string; verdict: ComponentChildren; tone?: string; children?: ComponentChildren }): JSX.Element {
  return (
    <section class="panel">
      <h2>{props.title}</h2>
      <p class={`verdict ${props.tone ?? ""}`}>{props.verdict}</p>
      {props.children}
    </section>
  );
}

/** A state, in its colour. */
export function Tag({ children }: { children: string }): JSX.Element {
  return <span class={`tag large ${children}`}>{children}</span>;
}

/** `columns`: the class of each heading. */
export function Table({ columns, children }: { columns: Record<string, string>; children: ComponentChildren }): JSX.Element {
  return (
    <div class="scroll">
      <table class="list">
        <thead>
          <tr>
            {Object.entries(columns).map(([heading, name]) => (
              <th key={heading} scope="col" class={name}>
                {heading}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>{children}</tbody>
      </table>
    </div>
  );
}
