// Amounts of money that tick up live.
import { signal } from "@preact/signals";
import { useRef } from "preact/hooks";
import { cents } from "../format";
import { isStale } from "../live";
import { advance, type Ticking } from "../ticking";

/** Increments every second while the page is visible and connected. */
const beat = signal(0);
setInterval(() => {
  if (!document.hidden && !isStale.value) beat.value++;
}, 1000);

interface LiveAmountProps {
  /** The amount that the server reported, in micro-USD. */
  micro: number | undefined;
  /** How fast the amount grows, in micro-USD per hour. */
  perHour?: number;
  /** When the server reported the amount. A new time restarts the count, even if the amount is the same. */
  at?: string;
  format?: (micro: number) => string;
}

/** An amount that ticks up every second, and freezes while the page is disconnected. */
export function LiveAmount({ micro = 0, perHour = 0, at, format = cents }: LiveAmountProps) {
  const ticking = useRef<Ticking | undefined>(undefined);

  // Reading the signal makes this component rerender every second.
  if (perHour > 0) void beat.value;

  if (!isStale.value || !ticking.current) {
    ticking.current = advance(ticking.current, { micro, perHour, at }, Date.now());
  }

  return <span class="amount">{format(ticking.current.shown)}</span>;
}
