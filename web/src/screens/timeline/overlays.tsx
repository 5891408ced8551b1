// HTML that's layered over the timeline's canvas: the focus ring and tooltip for a block, such as a run or free time.
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import type { Block } from "./blocks";
import type { Box } from "./layout";
import { canAskToReserve } from "./reserve";
import { clamp } from "./span";
import { describe } from "./words";

export interface Point {
  x: number;
  y: number;
}

export const styleOf = ({ left, top, right, bottom }: Box) => ({
  left: `${left}px`,
  top: `${top}px`,
  width: `${right - left}px`,
  height: `${bottom - top}px`,
});

/** Outlines the block that has the keyboard focus, and scrolls it into view. */
export function FocusRing({ box }: { box: Box }) {
  const ref = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    ref.current!.scrollIntoView({ block: "nearest" });
  }, []);

  return <div ref={ref} class="ring" style={styleOf(box)} />;
}

/** The content of a block's tooltip. */
export function Tip({ block, now }: { block: Block; now: number }) {
  const { name, user, place, time, cost, notes } = describe(block, now);
  const isReservable = block.kind === "free" && !block.slices && canAskToReserve();
  const hint = isReservable ? ["Drag or click to reserve"] : [];

  return (
    <>
      <b>{name}</b>
      <p>{[user, place].filter(Boolean).join(", ")}</p>
      <p class="soft">{[time, cost].filter(Boolean).join(", ")}</p>
      {[...notes, ...hint].map((note) => (
        <p key={note}>{note}</p>
      ))}
    </>
  );
}

interface FloatingProps {
  /** Where the panel's top left corner goes, relative to the top left of the canvas area. */
  at: Point;
  /** The y coordinate for the panel's bottom edge, used instead of at.y if the panel would run off the window. */
  above: number;
  isInteractive?: boolean;
  children: ComponentChildren;
}

/** The space to keep between a panel and the edge of the window, in pixels. */
const windowMargin = 8;

/** A panel that floats over the timeline, and moves left or up as needed to stay inside the window. */
export function Floating({ at, above, isInteractive, children }: FloatingProps) {
  const ref = useRef<HTMLDivElement>(null);

  useLayoutEffect(() => {
    const panel = ref.current!;
    const lanes = panel.parentElement!.getBoundingClientRect();
    const fitsBelow = lanes.top + at.y + panel.offsetHeight < innerHeight - windowMargin;
    const minLeft = windowMargin - lanes.left;
    const maxLeft = lanes.width - panel.offsetWidth;

    panel.style.left = `${clamp(at.x, minLeft, maxLeft)}px`;
    panel.style.top = `${fitsBelow ? at.y : above - panel.offsetHeight}px`;
  });

  return (
    <div ref={ref} class={isInteractive ? "tip live" : "tip"}>
      {children}
    </div>
  );
}
