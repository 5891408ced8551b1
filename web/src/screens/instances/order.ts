// The default order of the lists, which applies until the user sorts by a column.
import type { Instance } from "../../model";

const collator = new Intl.Collator("en", { numeric: true }); // run-2 before run-10
const byName = (a: Instance, b: Instance) => collator.compare(a.name, b.name);
const newestFirst = (a: Instance, b: Instance) => Date.parse(b.created_at) - Date.parse(a.created_at) || byName(a, b);

const groups = { ownRunning: 0, ownWaiting: 1, othersActive: 2, rest: 3 };

/**
 * Sorts the user's running work first, then their pending or sleeping work, then other people's running or sleeping
 * work, and then the rest. Within a group, jobs are sorted newest first and instances by name.
 */
export function ownWorkFirst(rows: Instance[], user: string | undefined): Instance[] {
  const groupOf = ({ owner, status, reason }: Instance) => {
    const isOwn = owner === user;
    if (status === "RUNNING") return isOwn ? groups.ownRunning : groups.othersActive;
    if (reason === "sleeping") return isOwn ? groups.ownWaiting : groups.othersActive;
    if (status === "PENDING" && isOwn) return groups.ownWaiting;
    return groups.rest;
  };

  return rows.toSorted((a, b) => {
    const byGroup = groupOf(a) - groupOf(b);
    if (byGroup !== 0) return byGroup;
    return a.kind === "job" ? newestFirst(a, b) : byName(a, b);
  });
}
