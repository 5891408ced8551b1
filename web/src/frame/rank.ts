// Ranks the results of the global search.

export interface Findable {
  name: string;
  /** Additional keywords to match. */
  words?: string;
  /** The ID must match in full, because a short word can appear in an ID by chance. */
  id?: string;
  /** Whether the item is listed before anything is typed. It also wins ties. */
  isSuggested?: boolean;
}

/** Returns the items that match every word of text. Exact names come first, then name prefixes, then the rest. */
export function rank<T extends Findable>(items: T[], text: string): T[] {
  const words = text.toLowerCase().split(/\s+/).filter(Boolean);
  if (words.length === 0) return items.filter(({ isSuggested }) => isSuggested);

  const scored = items.flatMap((item) => {
    const points = words.map((word) => matchPoints(item, word));
    if (points.includes(0)) return [];

    const bonus = item.isSuggested ? 1 : 0;
    return { item, score: points.reduce((sum, point) => sum + point, bonus) };
  });

  scored.sort((a, b) => b.score - a.score);
  return scored.map(({ item }) => item);
}

/** Scores how well an item matches a lowercase word. Zero means that it doesn't match. */
function matchPoints(item: Findable, word: string): number {
  const name = item.name.toLowerCase();
  if (name === word || item.id === word) return 8;
  if (name.startsWith(word)) return 6;
  if (name.includes(word)) return 4;
  if (item.words?.toLowerCase().includes(word)) return 2;
  return 0;
}
