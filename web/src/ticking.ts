// Extrapolates amounts of money that keep growing between two responses from the server.

/** An amount in micro-USD and its growth per hour, as the server reported them. */
interface Reported {
  micro: number;
  perHour: number;
  /** The server's timestamp for the report. */
  at?: string;
}

/** The latest report, together with the state of its display. */
export interface Ticking extends Reported {
  /** When the page received the amount, in milliseconds since the epoch. */
  since: number;
  /** The amount to display, in micro-USD. */
  shown: number;
}

const hourMs = 3_600_000;

/** How long a displayed amount can pause for the server to catch up. A larger correction is shown immediately. */
const maxPauseMs = 60_000;

/**
 * Returns the state of the display at the time now, in milliseconds since the epoch. If a new report is slightly
 * below the displayed amount, the display pauses instead of going backward.
 */
export function advance(previous: Ticking | undefined, reported: Reported, now: number): Ticking {
  const since = previous && isSameReport(previous, reported) ? previous.since : now;
  const elapsed = Math.max(0, now - since);
  const amount = reported.micro + (reported.perHour * elapsed) / hourMs;

  // If the display is only slightly ahead, hold it until the real amount catches up.
  const lastShown = previous?.shown ?? 0;
  const lead = lastShown - amount;
  const maxLead = (reported.perHour * maxPauseMs) / hourMs;
  const hold = lead > 0 && lead <= maxLead;

  return { ...reported, since, shown: hold ? lastShown : amount };
}

const isSameReport = (a: Reported, b: Reported) => a.micro === b.micro && a.perHour === b.perHour && a.at === b.at;
