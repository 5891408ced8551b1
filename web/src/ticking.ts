// Extrapolates amounts of money that keep growing between two responses from the server.

/** An amount in micro-USD and its growth per hour, as the server reported them at the time "at". */
interface Reported {
  micro: number;
  perHour: number;
  at?: string;
}

export interface Ticking extends Reported {
  /** When the page received the amount, in milliseconds since the epoch. */
  since: number;
  shown: number;
}

const hourMs = 3_600_000;

/** How long a displayed amount can pause for the server to catch up. A larger correction is shown immediately. */
const maxPauseMs = 60_000;

/** Computes the amount to show at the time now, in milliseconds. A small correction never makes it go backward. */
export function advance(old: Ticking | undefined, reported: Reported, now: number): Ticking {
  const since = old && isSameReport(old, reported) ? old.since : now;
  const elapsed = Math.max(0, now - since);
  const amount = reported.micro + (reported.perHour * elapsed) / hourMs;

  // If the display is only slightly ahead, hold it until the real amount catches up.
  const previous = old?.shown ?? 0;
  const lead = previous - amount;
  const maxLead = (reported.perHour * maxPauseMs) / hourMs;
  const hold = lead > 0 && lead <= maxLead;

  return { ...reported, since, shown: hold ? previous : amount };
}

const isSameReport = (a: Reported, b: Reported) => a.micro === b.micro && a.perHour === b.perHour && a.at === b.at;
