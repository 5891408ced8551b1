// The order of the lists, until the user sorts by a column.
import type { Instance } from "../../model";

const names = new Intl.Collator("en", { numeric: true }); // run-2 before run-10
const byName = (a: Instance, b: Instance) => names.compare(a.name, b.name);
const byAge = (a: Instance, b: Instance) => Date.parse(b.created_at) - Date.parse(a.created_at) || byName(a, b);

/** Sorts the user's running work first, then the user's waiting or sleeping work, then what runs or sleeps for others, and then the rest. */
export function ownWorkFirst(rows: Instance[], user: string | undefined): Instance[] {
  const part = ({ owner, status, reason }: Instance) => {
    if (status === "RUNNING") return owner === user ? 0 : 2;
    if (reason === "sleeping") return owner === user ? 1 : 2;
    return status === "PENDING" && owner === user ? 1 : 3;
  };
  return rows.toSorted((a, b) => part(a) - part(b) || (a.kind === "job" ? byAge : byName)(a, b));
}
