// The scale of the timeline of reservations, in the time zone of the browser.

const hour = 3_600_000;

/** A label on the time axis. at is its position, from 0 to 1. */
export interface Tick {
  at: number;
  text: string;
}

/** The time that the timeline shows, in ms. */
export interface Scale {
  begin: number;
  length: number;
  ticks: Tick[];
}

/** The lengths of the timeline and the distances of their ticks, in hours. */
const zooms = [[6, 1], [12, 2], [24, 4], [72, 12], [168, 24], [336, 48], [672, 96]];

/** Returns the shortest scale from now on that has the last end, or else the longest scale. */
export function scaleFor(now: number, lastEnd: number): Scale {
  const [hours, step] = zooms.find(([hours]) => now + hours * hour >= lastEnd) ?? zooms[zooms.length - 1];
  const length = hours * hour;
  const today = new Date(now);
  const ticks: Tick[] = [];
  for (let count = 0; count <= hours + 24; count += step) {
    const time = new Date(today.getFullYear(), today.getMonth(), today.getDate(), count);
    const at = (time.getTime() - now) / length;
    const text = time.getHours() ? clock(time) : `${time.toLocaleString("en-US", { weekday: "short" })} ${time.getDate()}`;
    if (at > 0.07 && at < 0.95) ticks.push({ at, text }); // other labels would collide with "now" or with the edge
  }
  return { begin: now, length, ticks };
}

/** Returns the position of a time, from 0 to 1. Times outside of the scale are at its edges. */
export const positionOf = ({ begin, length }: Scale, time: string) => Math.min(1, Math.max(0, (Date.parse(time) - begin) / length));

const clock = (time: Date) => time.toLocaleString("en-US", { hour: "2-digit", minute: "2-digit", hourCycle: "h23" });

const day = (time: Date) => time.toLocaleString("en-US", { weekday: "short", month: "short", day: "numeric" });

/** Formats a period, such as "Thu, Dec 31, 09:00 – 13:00". */
export function period(from: string, until: string): string {
  const [begin, end] = [new Date(from), new Date(until)];
  return `${day(begin)}, ${clock(begin)} – ${day(begin) === day(end) ? "" : `${day(end)}, `}${clock(end)}`;
}
