// The time that the timeline shows, its form in the address, and the marks of its axis. Times are in ms.
import { clock, day as dayName } from "../../format";

export const minute = 60_000;
export const hour = 60 * minute;
export const day = 24 * hour;

export interface Span {
  from: number;
  to: number;
}

/** What the user has chosen. Without from, the span moves with the present. */
export interface Range {
  length: number;
  from?: number;
}

const shortest = 15 * minute;
const longest = 35 * day; // the server keeps five weeks
const zoomLevels = [shortest, hour, 3 * hour, 6 * hour, 12 * hour, day, 2 * day, 4 * day, 7 * day, 14 * day, 30 * day];
const units: Record<string, number> = { d: day, h: hour, m: minute };

export const clamp = (value: number, low: number, high: number) => Math.max(low, Math.min(high, value));

/** Reads a range from the address, such as range=12h&from=2026-12-22T08:00Z. Invalid parts get their defaults. */
export function parseRange(length: string, from: string, defaultLength: number): Range {
  const [, number, unit] = /^(\d+)([dhm])$/.exec(length) ?? [];
  const start = /^20\d\d-/.test(from) ? Date.parse(from) : NaN;
  return {
    length: unit ? clamp(Number(number) * units[unit], shortest, longest) : defaultLength,
    from: Number.isFinite(start) ? start : undefined,
  };
}

/** Returns the values that parseRange reads. */
export function formatRange({ length, from }: Range) {
  const [unit, size] = Object.entries(units).find(([, size]) => length % size === 0) ?? ["m", minute];
  return { range: `${Math.round(length / size)}${unit}`, from: from === undefined ? "" : `${new Date(from).toISOString().slice(0, 16)}Z` };
}

/** Returns the span of a range. Long spans show mostly the past, because few things are planned for more than a day. */
export function spanOf({ length, from }: Range, now: number): Span {
  const start = from ?? now + Math.min(length / 2, length > 14 * day ? 2 * day : day) - length;
  return { from: start, to: start + length };
}

/** Returns the shortest length, up to a limit, whose past has room for a history of the given age. */
export const fittingLength = (age: number, limit: number) => zoomLevels.find((level) => level < limit && age <= level / 2) ?? limit;

export const contains = ({ from, to }: Span, time: number) => from <= time && time < to;
export const overlaps = (a: Span, b: Span) => a.from < b.to && b.from < a.to;

/** Returns the range that shows a span. */
export function rangeOf({ from, to }: Span): Range {
  return { from, length: clamp(Math.round((to - from) / minute) * minute, shortest, longest) };
}

/** Returns the next shorter (direction -1) or longer (1) range, around the present or around the middle of a fixed range. */
export function zoomed(range: Range, direction: number): Range {
  const length =
    (direction > 0 ? zoomLevels.find((level) => level > range.length) : zoomLevels.findLast((level) => level < range.length)) ??
    range.length;
  return { length, from: range.from === undefined ? undefined : range.from + (range.length - length) / 2 };
}

/** Moves a range by a time. A range that arrives near the present moves with the present again. */
export function moved(range: Range, by: number, now: number): Range {
  const from = spanOf(range, now).from + by;
  const present = spanOf({ length: range.length }, now).from;
  return { length: range.length, from: Math.abs(from - present) < range.length / 50 ? undefined : from };
}

/** Returns the seconds of one value of load, so that the span has at most about the given number of values. */
export const stepOf = ({ from, to }: Span, values: number) =>
  60 * ([1, 2, 3, 5, 10, 15, 30, 60, 120, 180].find((minutes) => (to - from) / (minutes * minute) <= values) ?? 360);

/** Rounds a time to the local times at which people begin things. A longer span has larger steps. */
export function snapped(time: number, { from, to }: Span): number {
  const step = minute * ([5, 15, 30, 60].find((minutes) => (to - from) / (minutes * minute) <= 100) ?? 60);
  const zone = new Date(time).getTimezoneOffset() * minute;
  return Math.round((time - zone) / step) * step + zone;
}

export interface Tick {
  at: number;
  text: string;
  isDay: boolean;
}

const tickDistance = 64; // px

/** Returns the marks of an axis, at round times of the browser's time zone. */
export function ticksOf(span: Span, width: number): Tick[] {
  const least = ((span.to - span.from) / width) * tickDistance;
  const minutes = [1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720].find((step) => step * minute >= least) ?? 1440;
  const days = Math.ceil(least / day);
  const ticks: Tick[] = [];
  for (const midnight of midnightsOf({ from: span.from - day - hour, to: span.to })) {
    const date = new Date(midnight);
    if (Math.round((midnight - date.getTimezoneOffset() * minute) / day) % days) continue;
    ticks.push({ at: midnight, text: days > 1 ? dayName(date) : `${date.toDateString().slice(0, 3)} ${date.getDate()}`, isDay: true });
    for (let count = minutes; count < 1440; count += minutes) {
      const at = new Date(date.getFullYear(), date.getMonth(), date.getDate(), 0, count).getTime();
      // The hour that is skipped for summer time would repeat the marks of the next hour.
      if (contains(span, at) && at > ticks[ticks.length - 1].at) ticks.push({ at, text: clock(at), isDay: false });
    }
  }
  return ticks.filter(({ at }) => contains(span, at));
}

/** Returns the beginnings of the local days in a span. */
export function midnightsOf(span: Span): number[] {
  const first = new Date(span.from);
  const all: number[] = [];
  for (let count = 0; ; count++) {
    const at = new Date(first.getFullYear(), first.getMonth(), first.getDate() + count).getTime();
    if (!(at < span.to)) return all;
    if (at >= span.from) all.push(at);
  }
}
