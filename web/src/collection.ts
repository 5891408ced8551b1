// Keeps long lists up to date by refetching only the objects that an event changed.
import type { Event } from "./model";
import type { Listener, Resource } from "./resource";
import { throttled } from "./throttle";

export interface CollectionOptions<T> {
  /** Fetches the whole list. */
  all: () => Promise<T[]>;
  /** Fetches one object, or the row that represents it. Returns undefined if the object no longer exists. */
  one: (id: string) => Promise<T | undefined>;
  idOf: (row: T) => string;
  /** Returns the id of the object that an event changes, or undefined. */
  changed: (event: Event) => string | undefined;
}

/** If more objects than this have changed, the whole list is refetched instead of each object. */
const maxSingleReads = 20;

/** Returns a listener that keeps a list up to date. If a request fails, it refetches the whole list. */
export function collectionUpdater<T>(
  { value: list, error, refresh }: Resource<T[]>,
  options: CollectionOptions<T>,
): Listener {
  const changedIds = new Set<string>();
  let mayHaveMissedEvents = false;

  const update = throttled(async () => {
    const ids = [...changedIds];
    changedIds.clear();

    if (mayHaveMissedEvents || error.value || !list.value || ids.length > maxSingleReads) {
      mayHaveMissedEvents = false;
      return refresh();
    }

    try {
      const rows = await Promise.all(ids.map(options.one));
      list.value = merge(list.value, ids, rows, options.idOf);
    } catch {
      return refresh(); // if the problem persists, refresh reports it as the list's error
    }
  });

  return (event) => {
    if (event === "reconnected") {
      mayHaveMissedEvents = true;
    } else {
      const id = options.changed(event);
      if (!id) return;
      changedIds.add(id);
    }
    update();
  };
}

/**
 * Returns a copy of list with the refetched rows applied. rows[i] is the result for ids[i], or undefined if that
 * object was deleted. New rows go at the end.
 */
function merge<T>(list: T[], ids: string[], rows: (T | undefined)[], idOf: (row: T) => string): T[] {
  // A row's ID can differ from the ID that was requested. For example, a group of jobs that run together (a gang)
  // has a single row, which is returned for any of those jobs.
  const updates = new Map<string, T | undefined>();
  for (const [index, id] of ids.entries()) {
    const row = rows[index];
    updates.set(row ? idOf(row) : id, row);
  }

  // Replace or drop the existing rows. Any updates that are left afterward are new rows.
  const merged = list.flatMap((row) => {
    const id = idOf(row);
    if (!updates.has(id)) return [row];

    const updated = updates.get(id);
    updates.delete(id);
    return updated ? [updated] : [];
  });

  const added = [...updates.values()].filter((row) => row !== undefined);
  return [...merged, ...added];
}
