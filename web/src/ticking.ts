// The arithmetic of amounts that grow between two answers of the server.

/** An amount in micro-USD that grows by perHour, as an answer with the time "at" has said. */
interface Said {
  micro: number;
  perHour: number;
  at?: string;
}

export interface Ticking extends Said {
  /** When the page got the amount, in ms. */
  since: number;
  shown: number;
}

const hour = 3_600_000;

/** The longest time for which an amount waits for the server to catch up. A larger correction is shown at once. */
const longestWait = 60_000;

/** Returns the amount to show at a time in ms. A growing amount doesn't go backwards for a small correction. */
export function advance(old: Ticking | undefined, said: Said, now: number): Ticking {
  const since = old && old.micro === said.micro && old.perHour === said.perHour && old.at === said.at ? old.since : now;
  const amount = said.micro + (said.perHour * Math.max(0, now - since)) / hour;
  const ahead = (old?.shown ?? 0) - amount;
  return { ...said, since, shown: ahead > 0 && ahead <= (said.perHour * longestWait) / hour ? old!.shown : amount };
}
