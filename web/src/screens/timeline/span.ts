// The span of time that the timeline shows, how it's stored in the URL, and the ticks on its axis. Times are in ms.
import { clock, day as dayName } from "../../format";

export const minute = 60_000;
export const hour = 60 * minute;
export const day = 24 * hour;

/** A fixed period of time. It includes from but not to. */
export interface Span {
  from: number;
  to: number;
}

/** The time range that the user chose. If from isn't set, it moves with the clock. spanOf turns it into a Span. */
export interface Range {
  length: number;
  from?: number;
}

const shortest = 15 * minute;
const longest = 35 * day; // the server keeps five weeks of history
const zoomLevels = [
  shortest,
  hour,
  3 * hour,
  6 * hour,
  12 * hour,
  day,
  2 * day,
  4 * day,
  7 * day,
  14 * day,
  30 * day,
];
const units: Record<string, number> = { d: day, h: hour, m: minute };

export const clamp = (value: number, low: number, high: number) => Math.max(low, Math.min(high, value));

/** Parses a range from the URL, such as range=12h&from=2026-12-22T08:00Z. Invalid parts fall back to the defaults. */
export function parseRange(length: string, from: string, defaultLength: number): Range {
  const [, number, unit] = /^(\d+)([dhm])$/.exec(length) ?? [];
  const start = /^20\d\d-/.test(from) ? Date.parse(from) : NaN;
  return {
    length: unit ? clamp(Number(number) * units[unit], shortest, longest) : defaultLength,
    from: Number.isFinite(start) ? start : undefined,
  };
}

/** Formats a range as the URL parameters that parseRange reads, using the largest unit that divides its length. */
export function formatRange({ length, from }: Range) {
  const [unit, size] = Object.entries(units).find(([, size]) => length % size === 0) ?? ["m", minute];
  const range = `${Math.round(length / size)}${unit}`;
  if (from === undefined) return { range, from: "" };

  const withoutSeconds = new Date(from).toISOString().slice(0, "YYYY-MM-DDTHH:MM".length);
  return { range, from: `${withoutSeconds}Z` };
}

/** Returns the span that a range covers. Long ranges show mostly the past, since little is planned far ahead. */
export function spanOf({ length, from }: Range, now: number): Span {
  const maxFuture = length > 14 * day ? 2 * day : day;
  const future = Math.min(length / 2, maxFuture);
  const start = from ?? now + future - length;
  return { from: start, to: start + length };
}

/** Returns the shortest zoom level, up to limit, whose past half is at least age ms long. */
export const fittingLength = (age: number, limit: number) =>
  zoomLevels.find((level) => level < limit && age <= level / 2) ?? limit;

export const contains = ({ from, to }: Span, time: number) => from <= time && time < to;
export const overlaps = (a: Span, b: Span) => a.from < b.to && b.from < a.to;

/** Returns the range that shows a span. */
export function rangeOf({ from, to }: Span): Range {
  const length = Math.round((to - from) / minute) * minute;
  return { from, length: clamp(length, shortest, longest) };
}

/**
 * Zooms in (direction -1) or out (direction 1) by one level. A range that follows the current time keeps doing so, and
 * a fixed range keeps its center.
 */
export function zoomed(range: Range, direction: number): Range {
  const longer = zoomLevels.find((level) => level > range.length);
  const shorter = zoomLevels.findLast((level) => level < range.length);
  const length = (direction > 0 ? longer : shorter) ?? range.length;

  if (range.from === undefined) return { length, from: undefined };
  return { length, from: range.from + (range.length - length) / 2 };
}

/** Shifts a range by the given number of ms. If that brings it back near the default position, it follows the clock. */
export function moved(range: Range, by: number, now: number): Range {
  const from = spanOf(range, now).from + by;
  const liveFrom = spanOf({ length: range.length }, now).from;
  const isNearLive = Math.abs(from - liveFrom) < range.length / 50;
  return { length: range.length, from: isNearLive ? undefined : from };
}

/** Returns the first size, in minutes, that divides a span into at most maxSteps steps, or the last if none does. */
function chooseStep(sizes: number[], { from, to }: Span, maxSteps: number): number {
  return sizes.find((minutes) => (to - from) / (minutes * minute) <= maxSteps) ?? sizes.at(-1)!;
}

const sampleMinutes = [1, 2, 3, 5, 10, 15, 30, 60, 120, 180, 360];

/** Returns the interval between utilization samples, in seconds, so that a span has no more than about maxSamples. */
export const stepOf = (span: Span, maxSamples: number) => 60 * chooseStep(sampleMinutes, span, maxSamples);

const snapMinutes = [5, 15, 30, 60];
const maxSnapPoints = 100;

/** Rounds a time to a convenient local time, such as a quarter hour. The longer the span, the coarser the rounding. */
export function snapped(time: number, span: Span): number {
  const step = minute * chooseStep(snapMinutes, span, maxSnapPoints);
  const zoneOffset = new Date(time).getTimezoneOffset() * minute;
  return Math.round((time - zoneOffset) / step) * step + zoneOffset;
}

export interface Tick {
  at: number;
  text: string;
  isDay: boolean;
}

/** The minimum distance between ticks, in pixels. */
const tickDistance = 64;
const tickMinutes = [1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720];
const minutesPerDay = 24 * 60;

/** Formats a date like "Tue 22". */
const weekdayAndDate = (date: Date) => `${date.toDateString().slice(0, 3)} ${date.getDate()}`;

/** Returns the ticks for an axis of the given width. They fall on round times in the browser's time zone. */
export function ticksOf(span: Span, width: number): Tick[] {
  const minInterval = ((span.to - span.from) / width) * tickDistance;
  const minutesPerTick = tickMinutes.find((step) => step * minute >= minInterval) ?? minutesPerDay;
  const daysPerTick = Math.ceil(minInterval / day);

  // Start from the midnight before the span, allowing for a 25-hour day when daylight saving time ends.
  const midnights = midnightsOf({ from: span.from - day - hour, to: span.to });

  const ticks: Tick[] = [];
  for (const midnight of midnights) {
    const date = new Date(midnight);

    // When ticks are several days apart, count days from the epoch so that the same days have ticks while panning.
    const daysSinceEpoch = Math.round((midnight - date.getTimezoneOffset() * minute) / day);
    if (daysSinceEpoch % daysPerTick) continue;

    ticks.push({ at: midnight, text: daysPerTick > 1 ? dayName(date) : weekdayAndDate(date), isDay: true });

    for (let minutes = minutesPerTick; minutes < minutesPerDay; minutes += minutesPerTick) {
      const at = new Date(date.getFullYear(), date.getMonth(), date.getDate(), 0, minutes).getTime();

      // The hour that's skipped when daylight saving time starts would duplicate the next hour's ticks.
      const isDuplicate = at <= ticks[ticks.length - 1].at;
      if (contains(span, at) && !isDuplicate) ticks.push({ at, text: clock(at), isDay: false });
    }
  }
  return ticks.filter(({ at }) => contains(span, at));
}

/** Returns every local midnight within a span. */
export function midnightsOf(span: Span): number[] {
  const first = new Date(span.from);
  const midnightAfter = (days: number) =>
    new Date(first.getFullYear(), first.getMonth(), first.getDate() + days).getTime();

  const midnights: number[] = [];
  for (let days = 0; midnightAfter(days) < span.to; days++) {
    const midnight = midnightAfter(days);
    if (midnight >= span.from) midnights.push(midnight);
  }
  return midnights;
}
