// The time axis, which stays in sight. Dragging the axis moves the time.
import type { ComponentChildren } from "preact";
import { useRef } from "preact/hooks";
import { clock, day } from "../../format";
import { type Layout, xOf } from "./layout";
import { contains, type Range, ticksOf } from "./span";

interface Props {
  layout: Layout;
  now: number;
  dragRange: (range: Range) => void;
  /** What is above the names of the hosts. */
  children: ComponentChildren;
}

export function Axis({ layout, now, dragRange, children }: Props) {
  const { span, width } = layout;
  const length = span.to - span.from;
  const grabbed = useRef<{ x: number; from: number } | undefined>(undefined);
  const grab = (event: PointerEvent) => {
    grabbed.current = { x: event.clientX, from: span.from };
    (event.currentTarget as Element).setPointerCapture(event.pointerId);
  };
  const move = ({ clientX }: PointerEvent) => {
    const start = grabbed.current;
    if (start && Math.abs(start.x - clientX) > 2) dragRange({ length, from: start.from + ((start.x - clientX) / width) * length });
  };
  const hasNow = contains(span, now);
  const nowX = hasNow ? Math.round(xOf(layout, now)) : -Infinity;
  const ticks = ticksOf(span, width).map((tick) => ({ ...tick, x: Math.round(xOf(layout, tick.at)) }));
  const days = ticks.filter(({ isDay }) => isDay);
  const dateWidth = hasNow ? 0 : 52; // without the present, nothing else says the month
  // A day is named right of its mark, and a time above its mark.
  const hasRoom = ({ x, isDay }: (typeof ticks)[number]) => {
    const [left, right] = isDay ? [x, x + 50] : [x - 17, x + 17];
    return (
      left >= dateWidth &&
      right <= width &&
      (right < nowX - 23 || left > nowX + 23) &&
      (isDay || !days.some((other) => other.x < x && left < other.x + 52))
    );
  };
  return (
    <div class="axis">
      <div>{children}</div>
      <div
        class="ticks"
        aria-hidden="true"
        onPointerDown={grab}
        onPointerMove={move}
        onLostPointerCapture={() => (grabbed.current = undefined)}
      >
        {!hasNow && <span class="date">{day(span.from)}</span>}
        {ticks.map((tick) => (
          <span key={tick.at} class={tick.isDay && tick.x >= dateWidth ? "tick day" : "tick"} style={{ left: `${tick.x}px` }}>
            {hasRoom(tick) && <span>{tick.text}</span>}
          </span>
        ))}
        {hasNow && (
          <b class="now fades" style={{ left: `${nowX}px` }}>
            {clock(now)}
          </b>
        )}
      </div>
    </div>
  );
}
