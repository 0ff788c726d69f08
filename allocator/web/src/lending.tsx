// The switch that stops lending, with a question first.

import type { JSX } from "preact";
import { useRef, useState } from "preact/hooks";
import { call } from "./answer";
import { plural } from "./format";
import type { Cluster, Reader } from "./types";

const STATES = { on: "Lending is on", shadow: "Lending is in shadow mode", off: "Lending is off" };

export function Lending({ cluster, reader }: { cluster: Cluster; reader: Reader | null }): JSX.Element {
  const question = useRef<HTMLDialogElement>(null);
  const [fault, setFault] = useState("");
  const { lending } = cluster;
  const isOff = lending.mode === "off";
  const change = async (event: Event) => {
    event.preventDefault();
    const options = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify({ on: isOff }) };
    try {
      await call("/page/lending", options);
      question.current?.close();
    } catch (error) {
      setFault((error as Error).message);
    }
  };
  const ask = () => {
    setFault("");
    question.current?.showModal();
  };
  return (
    <div class="lending">
      <span class={`state ${lending.mode}`}>{STATES[lending.mode]}</span>
      {reader?.may_switch && (
        <button type="button" class={isOff ? "" : "danger"} onClick={ask}>
          {isOff ? "Lend again…" : "Stop lending…"}
        </button>
      )}
      <dialog ref={question} aria-labelledby="question">
        <form method="dialog" onSubmit={(event) => void change(event)}>
          <h2 id="question">{isOff ? "Lend idle resources again?" : "Stop lending on all nodes?"}</h2>
          <p>
            {isOff
              ? "Nodes lend what their owners leave idle, as soon as they know how much that is."
              : `${plural(lending.tasks, "lent task")} will be killed at once, without a grace period. Owners keep what they reserved.`}
          </p>
          {fault && <p class="fault">{fault}</p>}
          <p class="buttons">
            <button type="button" onClick={() => question.current?.close()}>
              Cancel
            </button>
            <button type="submit" class={isOff ? "" : "danger"}>
              {isOff ? "Lend again" : "Stop lending"}
            </button>
          </p>
        </form>
      </dialog>
    </div>
  );
}
