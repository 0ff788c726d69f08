// The switch that stops lending.

import type { JSX } from "preact";
import { Action } from "./action";
import { plural } from "./format";
import type { Cluster, Reader } from "./types";

const STATES = { on: "Lending is on", shadow: "Lending is in shadow mode", off: "Lending is off" };
const LEND = {
  label: "Lend again",
  question: "Lend idle resources again?",
  consequence: "Nodes lend what their owners leave idle, as soon as they know how much that is.",
};

export function LendingSwitch({ cluster: { lending }, reader }: { cluster: Cluster; reader: Reader | null }): JSX.Element {
  const isOff = lending.mode === "off";
  const stop = {
    label: "Stop lending",
    question: "Stop lending on all nodes?",
    consequence: `${plural(lending.tasks, "lent task")} will be killed at once, without a grace period. Owners keep what they reserved.`,
  };
  return (
    <div class="actions">
      <span class={`state ${lending.mode}`}>{STATES[lending.mode]}</span>
      {reader?.may_switch && <Action {...(isOff ? LEND : stop)} url="/page/lending" body={{ on: isOff }} isDangerous={!isOff} />}
    </div>
  );
}
