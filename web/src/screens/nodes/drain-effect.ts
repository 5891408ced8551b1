// What a drain does to a run.
import { span } from "../../format";
import type { Node } from "../../model";

export type NodeRun = NonNullable<Node["runs"]>[number];

const afterStop: Record<string, string> = {
  moves: " and starts again on another node",
  waits: " and waits until this node accepts runs again",
  stays_stopped: " and stays stopped",
};

/** Says what a drain with a deadline does to a run. Both times are in ms; Infinity: no deadline. */
export function consequence(run: NodeRun, deadline: number, now: number): string {
  const end = Date.parse(run.ends_at ?? "");
  if (end <= deadline) return `Ends by itself in ${span(end - now)}.`;
  if (deadline === Infinity) return "Goes on, and has no known end.";
  const stop = deadline <= now ? "Stops now" : "Stops at the deadline";
  const files = run.has_volume === undefined ? "" : run.has_volume ? " The files are kept." : " The files are lost.";
  return `${stop}${afterStop[run.after_stop ?? ""] ?? ""}.${files}`;
}
