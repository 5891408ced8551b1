// What a drain does to a run.
import { span } from "../../format";
import type { Node } from "../../model";

export type NodeRun = NonNullable<Node["runs"]>[number];

const afterStop: Record<string, string> = {
  moves: " and restarts on another node",
  waits: " and waits for this node to return",
  stays_stopped: " and won't restart",
};

/** Says what a drain with a deadline does to a run. Both times are in ms; Infinity: no deadline. */
export function consequence(run: NodeRun, deadline: number, now: number): string {
  const end = Date.parse(run.ends_at ?? "");
  if (end <= deadline) return `Finishes on its own in ${span(end - now)}.`;
  if (deadline === Infinity) return "Keeps running (no end time).";
  const stop = deadline <= now ? "Stops now" : "Stops at the deadline";
  const files = run.has_volume === undefined ? "" : run.has_volume ? " Files are kept." : " Files will be lost.";
  return `${stop}${afterStop[run.after_stop ?? ""] ?? ""}.${files}`;
}
