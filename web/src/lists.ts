/** Groups the rows of a list by a key. */
export function groupBy<T, K>(rows: T[], keyOf: (row: T) => K): Map<K, T[]> {
  const groups = new Map<K, T[]>();
  for (const row of rows) {
    const key = keyOf(row);
    const group = groups.get(key);
    if (group) group.push(row);
    else groups.set(key, [row]);
  }

  return groups;
}

/** Adds up a value over all items. Missing values count as zero. */
export const sumOf = <T>(list: T[], value: (item: T) => number | undefined) =>
  list.reduce((sum, item) => sum + (value(item) ?? 0), 0);
