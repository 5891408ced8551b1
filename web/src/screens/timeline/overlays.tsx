// HTML above the canvas of the timeline: the focus and the tooltip of a block, which is a rectangle such as a run or free time.
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import type { Block } from "./blocks";
import type { Box } from "./layout";
import { mayAskToReserve } from "./reserve";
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

/** The frame around the block that has the focus of the keyboard. */
export function FocusRing({ box }: { box: Box }) {
  const ref = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => void ref.current!.scrollIntoView({ block: "nearest" }), []);
  return <div ref={ref} class="ring" style={styleOf(box)} />;
}

export function Tip({ block, now }: { block: Block; now: number }) {
  const { name, user, place, time, cost, notes } = describe(block, now);
  const hint = block.kind === "free" && !block.slices && mayAskToReserve() ? ["Drag or click to reserve"] : [];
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

/** A panel at a point of the lanes. At the edges of the window, the panel moves left, or ends at the height above. */
export function Floating({ at, above, isLive, children }: { at: Point; above: number; isLive?: boolean; children: ComponentChildren }) {
  const ref = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    const panel = ref.current!;
    const lanes = panel.parentElement!.getBoundingClientRect();
    const fitsBelow = lanes.top + at.y + panel.offsetHeight < innerHeight - 8;
    panel.style.left = `${Math.max(8 - lanes.left, Math.min(at.x, lanes.width - panel.offsetWidth))}px`;
    panel.style.top = `${fitsBelow ? at.y : above - panel.offsetHeight}px`;
  });
  return (
    <div ref={ref} class={isLive ? "tip live" : "tip"}>
      {children}
    </div>
  );
}
