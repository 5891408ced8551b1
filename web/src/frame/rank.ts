// The order of the results of Find.

export interface Findable {
  name: string;
  /** Further words that find the thing. */
  words?: string;
  /** Only the whole id finds the thing, because short words occur in ids by chance. */
  id?: string;
  /** The thing is shown before anything is typed, and comes first among equal matches. */
  isSuggested?: boolean;
}

/** Returns the things that contain all words of a text: first exact names, then beginnings of names, then the rest. */
export function rank<T extends Findable>(all: T[], text: string): T[] {
  const words = text.toLowerCase().split(/\s+/).filter(Boolean);
  if (words.length === 0) return all.filter(({ isSuggested }) => isSuggested);
  const scored = all.flatMap((thing) => {
    const name = thing.name.toLowerCase();
    const more = thing.words?.toLowerCase() ?? "";
    const points = words.map((word) =>
      name === word || thing.id === word ? 8 : name.startsWith(word) ? 6 : name.includes(word) ? 4 : more.includes(word) ? 2 : 0,
    );
    return points.includes(0) ? [] : { thing, score: points.reduce((sum: number, point) => sum + point, thing.isSuggested ? 1 : 0) };
  });
  return scored.sort((a, b) => b.score - a.score).map(({ thing }) => thing);
}
