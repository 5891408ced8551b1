// What the parts of the screen of a sweep share.
import type { Signal } from "@preact/signals";
import { titleOf } from "../job/metrics";
import type { Goal, Parameter, SweepRun } from "./runs";

export interface SweepView {
  owner: string;
  runs: SweepRun[];
  /** The parameters with more than one value. */
  parameters: Parameter[];
  /** The name is empty if no run has a metric with a number. */
  goal: Goal;
  best: SweepRun | undefined;
  /** The id of the run under the pointer or with the focus, in the grid, the curves or the table. */
  pointed: Signal<string | undefined>;
}

/** Returns a text such as "run 6: lr 2e-3, weight decay 0". */
export const describe = (run: SweepRun, parameters: Parameter[]) =>
  `task ${run.number}${parameters.length ? ": " : ""}${parameters.map(({ name }) => `${titleOf(name)} ${run.values[name]}`).join(", ")}`;

/** Returns the handlers with which an element points at a run. */
export function pointsAt(pointed: SweepView["pointed"], id: string) {
  const enter = () => void (pointed.value = id);
  const leave = () => void (pointed.value === id && (pointed.value = undefined));
  return { onPointerEnter: enter, onFocusIn: enter, onPointerLeave: leave, onFocusOut: leave };
}
