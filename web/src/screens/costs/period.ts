// Billing periods, which are days, months and years in UTC. Times are in milliseconds since the epoch.

export type Unit = "day" | "month" | "year";

export interface Period {
  unit: Unit;
  from: number;
  /** The start of the next period. */
  until: number;
  /** The length of the intervals for which the server reports totals: an hour or a day. */
  step: number;
}

const hourMs = 3_600_000;
const dayMs = 24 * hourMs;

/** Returns the UTC day of a time in the API's format, such as 2026-12-01. */
export const dayOf = (ms: number) => new Date(ms).toISOString().slice(0, 10);

/** Returns the period that contains a time. */
export function periodAt(unit: Unit, at: number): Period {
  const date = new Date(at);
  const year = date.getUTCFullYear();
  const month = date.getUTCMonth();
  const day = date.getUTCDate();

  switch (unit) {
    case "day":
      return { unit, from: Date.UTC(year, month, day), until: Date.UTC(year, month, day + 1), step: hourMs };
    case "month":
      return { unit, from: Date.UTC(year, month), until: Date.UTC(year, month + 1), step: dayMs };
    case "year":
      return { unit, from: Date.UTC(year, 0), until: Date.UTC(year + 1, 0), step: dayMs };
  }
}

/** Returns how many of a period's steps (hours or days) have started by the given time. The result is at least 1. */
export function stepsUntil({ from, until, step }: Period, at: number): number {
  const elapsed = Math.min(at, until - 1) - from;
  return Math.max(1, Math.floor(elapsed / step) + 1);
}

/** Formats a date in UTC. */
export const utcDate = (at: number, options: Intl.DateTimeFormatOptions) =>
  new Date(at).toLocaleDateString("en-US", { ...options, timeZone: "UTC" });

/** Returns the name of a period, such as "Today", "December 21", "December", "December 2025" or "2026". */
export function nameOf({ unit, from, until }: Period, present: number): string {
  if (unit === "year") return utcDate(from, { year: "numeric" });

  const inEarlierYear = from < periodAt("year", present).from;
  const year = inEarlierYear ? "numeric" : undefined;
  if (unit === "month") return utcDate(from, { month: "long", year });
  return present < until ? "Today" : utcDate(from, { day: "numeric", month: "long", year });
}
