// Amounts of money that grow while people watch.
import { signal } from "@preact/signals";
import { useRef } from "preact/hooks";
import { cents } from "../format";
import { isStale } from "../live";
import { advance, type Ticking } from "../ticking";

/** Changes each second while the page is visible and has a connection. */
const beat = signal(0);
setInterval(() => document.hidden || isStale.value || beat.value++, 1000);

interface LiveAmountProps {
  /** The amount that the server has said, in micro-USD. */
  micro: number | undefined;
  /** By how much the amount grows, in micro-USD an hour. */
  perHour?: number;
  /** The time of the answer. A new time restarts the count, also if the amount is the same. */
  at?: string;
  format?: (micro: number) => string;
}

/** An amount that grows each second, and stands still while the page has no connection. */
export function LiveAmount({ micro = 0, perHour = 0, at, format = cents }: LiveAmountProps) {
  const ticking = useRef<Ticking | undefined>(undefined);
  if (perHour > 0) void beat.value; // reading the signal renders this component again each second
  if (!isStale.value || !ticking.current) ticking.current = advance(ticking.current, { micro, perHour, at }, Date.now());
  return <span class="amount">{format(ticking.current.shown)}</span>;
}
