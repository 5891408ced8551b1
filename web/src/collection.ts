// Lists that can be long: after an event, the page reads only the changed objects again.
import type { Event } from "./model";
import type { Listener, Resource } from "./resource";
import { throttled } from "./throttle";

export interface CollectionOptions<T> {
  all: () => Promise<T[]>;
  /** Reads a single object, or the row that stands for the object; undefined: the object is gone. */
  one: (id: string) => Promise<T | undefined>;
  idOf: (row: T) => string;
  /** Returns the id of the object that an event changes, or undefined. */
  changed: (event: Event) => string | undefined;
}

/** The largest number of changed objects that are read one by one. More changes read the whole list. */
const maxSingleReads = 20;

/** Returns a listener that keeps a list up to date. After a failed request, the whole list is read. */
export function collectionUpdater<T>({ value, error, refresh }: Resource<T[]>, options: CollectionOptions<T>): Listener {
  const changed = new Set<string>();
  let isIncomplete = false; // events may be missing
  const update = throttled(async () => {
    const ids = [...changed];
    changed.clear();
    if (isIncomplete || error.value || !value.value || ids.length > maxSingleReads) {
      isIncomplete = false;
      return refresh();
    }
    try {
      const rows = await Promise.all(ids.map(options.one));
      value.value = merge(value.value, ids, rows, options.idOf);
    } catch {
      return refresh(); // a lasting problem is an error of the list
    }
  });
  return (event) => {
    if (event === "reconnected") {
      isIncomplete = true;
    } else {
      const id = options.changed(event);
      if (!id) return;
      changed.add(id);
    }
    update();
  };
}

/** Replaces the rows with the given ids. A missing row removes an object; new objects follow at the end. */
function merge<T>(list: T[], ids: string[], rows: (T | undefined)[], idOf: (row: T) => string): T[] {
  const fresh = new Map(ids.map((id, at) => [rows[at] ? idOf(rows[at]) : id, rows[at]]));
  const merged = list.flatMap((row) => {
    const id = idOf(row);
    if (!fresh.has(id)) return [row];
    const next = fresh.get(id);
    fresh.delete(id);
    return next ? [next] : [];
  });
  return [...merged, ...[...fresh.values()].filter((row) => row !== undefined)];
}
