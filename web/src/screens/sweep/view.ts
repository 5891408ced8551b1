// State and helpers shared by the parts of the sweep screen. A sweep has one run for each combination of parameter
// values.
import type { Signal } from "@preact/signals";
import { titleOf } from "../job/metrics";
import type { Goal, Parameter, SweepRun } from "./runs";

export interface SweepView {
  owner: string;
  runs: SweepRun[];
  /** The parameters that have more than one value. */
  parameters: Parameter[];
  /** The metric that the runs are ranked by. Its name is empty if no run has reported a numeric metric. */
  goal: Goal;
  best: SweepRun | undefined;
  /** The ID of the run that's hovered or focused in the grid, the chart or the table. */
  pointed: Signal<string | undefined>;
}

/** Describes a run by its parameters, such as "task 6: lr 2e-3, weight decay 0". */
export function describe(run: SweepRun, parameters: Parameter[]): string {
  if (parameters.length === 0) return `task ${run.number}`;

  const settings = parameters.map(({ name }) => `${titleOf(name)} ${run.values[name]}`);
  return `task ${run.number}: ${settings.join(", ")}`;
}

/** Returns event handlers that highlight a run while an element is hovered or focused. */
export function pointsAt(pointed: SweepView["pointed"], id: string) {
  const enter = () => {
    pointed.value = id;
  };
  const leave = () => {
    if (pointed.value === id) pointed.value = undefined;
  };
  return { onPointerEnter: enter, onFocusIn: enter, onPointerLeave: leave, onFocusOut: leave };
}
