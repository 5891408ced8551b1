// The timeline's time axis, which stays visible while the page scrolls. Dragging it pans the timeline.
import type { ComponentChildren } from "preact";
import { useRef } from "preact/hooks";
import { clock, day } from "../../format";
import { type Layout, xOf } from "./layout";
import { contains, type Range, ticksOf } from "./span";

interface Props {
  layout: Layout;
  now: number;
  /** Called with the new time range as the user drags. */
  dragRange: (range: Range) => void;
  /** The content of the corner above the node names. */
  children: ComponentChildren;
}

/** The pointer has to move more than this many pixels to count as a drag. */
const dragThreshold = 2;

// The space that labels take up, in pixels. A day's label is to the right of its tick, and a time's is centered on it.
const dayLabelWidth = 50;
const dayLabelWithGap = 52;
const timeLabelHalfWidth = 17;
const nowLabelHalfWidth = 23;

export function Axis({ layout, now, dragRange, children }: Props) {
  const { span, width } = layout;
  const length = span.to - span.from;

  // During a drag, grabbed holds the pointer's x and the span's start time from when the drag began.
  const grabbed = useRef<{ x: number; from: number } | undefined>(undefined);
  const grab = (event: PointerEvent) => {
    grabbed.current = { x: event.clientX, from: span.from };
    (event.currentTarget as Element).setPointerCapture(event.pointerId);
  };
  const move = ({ clientX }: PointerEvent) => {
    const start = grabbed.current;
    if (!start) return;

    const pixels = start.x - clientX;
    if (Math.abs(pixels) > dragThreshold) dragRange({ length, from: start.from + (pixels / width) * length });
  };

  const hasNow = contains(span, now);
  const nowX = hasNow ? Math.round(xOf(layout, now)) : -Infinity;
  const ticks = ticksOf(span, width).map((tick) => ({ ...tick, x: Math.round(xOf(layout, tick.at)) }));
  const days = ticks.filter(({ isDay }) => isDay);

  // When the current time is out of view, the axis starts with a date, since nothing else would show the month.
  const dateWidth = hasNow ? 0 : dayLabelWithGap;

  // A tick's label is left out if it would run past either end, or overlap the current time's label or a day's.
  const labelFits = ({ x, isDay }: (typeof ticks)[number]) => {
    const left = isDay ? x : x - timeLabelHalfWidth;
    const right = isDay ? x + dayLabelWidth : x + timeLabelHalfWidth;
    if (left < dateWidth || right > width) return false;

    const overlapsNow = right >= nowX - nowLabelHalfWidth && left <= nowX + nowLabelHalfWidth;
    const overlapsDay = !isDay && days.some((other) => other.x < x && left < other.x + dayLabelWithGap);
    return !overlapsNow && !overlapsDay;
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
          <span
            key={tick.at}
            class={tick.isDay && tick.x >= dateWidth ? "tick day" : "tick"}
            style={{ left: `${tick.x}px` }}
          >
            {labelFits(tick) && <span>{tick.text}</span>}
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
