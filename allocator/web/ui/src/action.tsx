// A button that changes something, after a confirmation.

import type { JSX } from "preact";
import { useId, useRef, useState } from "preact/hooks";
import { call, refresh } from "./answer";

export interface ActionProps {
  label: string;
  question: string;
  consequence: string;
  url: string;
  body?: object;
  isDangerous?: boolean;
}

export function Action(props: ActionProps): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null);
  const heading = useId();
  // What was asked stays what is done, also if the cluster changes meanwhile.
  const [asked, setAsked] = useState(props);
  const [fault, setFault] = useState("");
  const [isBusy, setBusy] = useState(false);
  const ask = () => {
    setAsked(props);
    setFault("");
    dialog.current?.showModal();
  };
  const confirm = async (event: Event) => {
    event.preventDefault();
    setBusy(true);
    try {
      await call(asked.url, { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(asked.body ?? {}) });
      dialog.current?.close();
      refresh();
    } catch (error) {
      setFault((error as Error).message);
    }
    setBusy(false);
  };
  return (
    <>
      <button type="button" class={props.isDangerous ? "danger" : ""} onClick={ask}>
        {props.label}…
      </button>
      <dialog ref={dialog} aria-labelledby={heading}>
        <form method="dialog" onSubmit={(event) => void confirm(event)}>
          <h2 id={heading}>{asked.question}</h2>
          <p>{asked.consequence}</p>
          {fault && <p class="fault">{fault}</p>}
          <p class="buttons">
            <button type="button" onClick={() => dialog.current?.close()}>
              Back
            </button>
            <button type="submit" class={asked.isDangerous ? "danger" : ""} disabled={isBusy}>
              {asked.label}
            </button>
          </p>
        </form>
      </dialog>
    </>
  );
}
