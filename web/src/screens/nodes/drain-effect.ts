// Describes what draining a node does to each of its runs. A drain stops the runs that are still active at a deadline.
import { span } from "../../format";
import type { Node } from "../../model";

export type NodeRun = NonNullable<Node["runs"]>[number];

/** The rest of the sentence "Stops now...", for each value of a run's after_stop field. */
const afterStop: Record<string, string> = {
  moves: " and restarts on another node",
  waits: " and waits for this node to return",
  stays_stopped: " and won't restart",
};

/** Describes what a drain does to a run. Both times are in ms, and deadline is Infinity if the drain has none. */
export function consequence(run: NodeRun, deadline: number, now: number): string {
  // If the run has no end time, end is NaN and the comparison is false.
  const end = Date.parse(run.ends_at ?? "");
  if (end <= deadline) return `Finishes on its own in ${span(end - now)}.`;
  if (deadline === Infinity) return "Keeps running (no end time).";

  const stop = deadline <= now ? "Stops now" : "Stops at the deadline";
  const afterwards = afterStop[run.after_stop ?? ""] ?? "";
  return `${stop}${afterwards}.${describeFiles(run)}`;
}

function describeFiles({ has_volume }: NodeRun): string {
  if (has_volume === undefined) return "";
  return has_volume ? " Files are kept." : " Files will be lost.";
}
