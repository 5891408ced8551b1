// Days, months and years of UTC, in which berth counts money. Times are in ms.

export type Unit = "day" | "month" | "year";

export interface Period {
  unit: Unit;
  from: number;
  /** The beginning of the next period. */
  until: number;
  /** The length of the parts for which the server gives sums: an hour or a day. */
  step: number;
}

const hour = 3_600_000;
const dayLength = 24 * hour;

/** Returns a day as the API writes it, such as 2026-12-01. */
export const dayOf = (ms: number) => new Date(ms).toISOString().slice(0, 10);

/** Returns the period that contains a time. */
export function periodAt(unit: Unit, at: number): Period {
  const date = new Date(at);
  const [year, month, day] = [date.getUTCFullYear(), date.getUTCMonth(), date.getUTCDate()];
  const start = (later: number) =>
    ({ day: Date.UTC(year, month, day + later), month: Date.UTC(year, month + later), year: Date.UTC(year + later, 0) })[unit];
  return { unit, from: start(0), until: start(1), step: unit === "day" ? hour : dayLength };
}

/** Returns the number of the steps of a period that have begun at a time. */
export const stepsUntil = ({ from, until, step }: Period, at: number) =>
  Math.max(1, Math.floor((Math.min(at, until - 1) - from) / step) + 1);

/** Formats a date of UTC. */
export const utcDate = (at: number, options: Intl.DateTimeFormatOptions) =>
  new Date(at).toLocaleDateString("en-US", { ...options, timeZone: "UTC" });

/** Returns the name of a period, such as "Today", "21 December", "December", "December 2025" or "2026". */
export function nameOf({ unit, from, until }: Period, present: number): string {
  const year = from < periodAt("year", present).from ? "numeric" : undefined;
  if (unit === "year") return utcDate(from, { year: "numeric" });
  if (unit === "month") return utcDate(from, { month: "long", year });
  return present < until ? "Today" : utcDate(from, { day: "numeric", month: "long", year });
}
