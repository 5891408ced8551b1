// Where hosts and blocks are in the chart, in CSS pixels from the top left corner of the lanes. Nothing here draws.
// A lane is the row of one GPU, with time from left to right. A block is a rectangle on the lanes, such as a run or free time. A Row has
// all lanes of one host. A folded row has thin lanes without labels.
import type { Area, Block, Host } from "./blocks";
import { clamp, overlaps, type Span } from "./span";

export interface Box {
  left: number;
  top: number;
  right: number;
  bottom: number;
}

export interface Row {
  host: Host;
  isFolded: boolean;
  top: number;
  bottom: number;
  /** The height of a lane, and the distance from one lane to the next. */
  bar: number;
  pitch: number;
}

export interface Layout {
  rows: Row[];
  span: Span;
  /** The width of the names at the left, and the size of the lanes beside the names. */
  names: number;
  width: number;
  height: number;
  isNarrow: boolean;
  isFoldable: boolean;
}

interface Room {
  width: number;
  /** The height that the lanes should fill. */
  height: number;
  isFoldable: boolean;
  isOpen: (host: Host) => boolean;
}

/** Reports whether a cluster has too many GPUs for one window, so that its hosts begin folded. */
export const isLarge = (hosts: Host[]) => countLanes(hosts) > 48;

export const countLanes = (hosts: Host[]) => hosts.reduce((sum, { lanes }) => sum + lanes.length, 0);

const laneGap = 2;

export function layOut(hosts: Host[], span: Span, { width, height, isFoldable, isOpen }: Room): Layout {
  const isNarrow = width < 600;
  const names = isFoldable ? (isNarrow ? 104 : 148) : isNarrow ? 18 : 172;
  const openBar = isNarrow || isFoldable ? 20 : Math.round(clamp((height - 10 * hosts.length) / countLanes(hosts) - laneGap, 20, 40));
  let top = 0;
  const rows = hosts.map((host): Row => {
    const isFolded = isFoldable && !isOpen(host);
    const bar = isFolded ? Math.max(2, Math.floor(18 / host.lanes.length)) : openBar;
    const pitch = isFolded ? bar : bar + laneGap;
    if (isNarrow && !isFoldable) top += 24; // for the name of the host
    const row = { host, isFolded, top, bottom: top + (host.lanes.length - 1) * pitch + bar, bar, pitch };
    // Beside the lanes of a host with few GPUs, the name needs two lines.
    top = isFolded ? Math.max(row.bottom + 6, top + 24) : isNarrow || isFoldable ? row.bottom + 8 : Math.max(row.bottom, top + 34) + 12;
    return row;
  });
  return { rows, span, names, width: Math.max(1, width - names), height: top, isNarrow, isFoldable };
}

export const xOf = ({ span, width }: Layout, time: number) => ((time - span.from) / (span.to - span.from)) * width;
export const timeAt = ({ span, width }: Layout, x: number) => span.from + (x / width) * (span.to - span.from);

/** Returns the box of an area. The box ends a little outside of the chart, so that a cut block has no round corners. */
export function boxOf(layout: Layout, row: Row, area: Area & { band?: [number, number] }): Box {
  const [left, right] = [area.from, area.to].map((time) => clamp(xOf(layout, time), -4, layout.width + 4));
  const top = row.top + area.first * row.pitch;
  const height = (area.last - area.first) * row.pitch + row.bar;
  const [begin, end] = area.band ?? [0, 1];
  return { left, right: Math.max(left + 1, right), top: top + begin * height, bottom: top + end * height };
}

export const rowAt = ({ rows }: Layout, y: number) => rows.find(({ top, bottom }) => top <= y && y < bottom);
export const rowOf = ({ rows }: Layout, host: string) => rows.find((row) => row.host.id === host);

/** Returns the lane of a row that is nearest to a height. */
export const laneAt = (row: Row, y: number) => clamp(Math.floor((y - row.top) / row.pitch), 0, row.host.lanes.length - 1);

export const visibleBlocks = ({ span }: Layout, { host }: Row) => host.blocks.filter((block) => overlaps(block, span));

/** Returns the topmost block at a point. A block that is too narrow to hit also counts if the point is near. */
export function blockAt(layout: Layout, x: number, y: number): Block | undefined {
  const row = rowAt(layout, y);
  if (!row) return undefined;
  return visibleBlocks(layout, row).findLast((block) => {
    const { left, right, top, bottom } = boxOf(layout, row, block);
    const margin = Math.max(0, (6 - (right - left)) / 2);
    return left - margin <= x && x <= right + margin && top <= y && y < bottom;
  });
}

export type Direction = "left" | "right" | "up" | "down";

/**
 * Returns the block to which an arrow key leads: sideways on the same lanes, up and down to the nearest lane with a block.
 * Without a current block, the result is the first block at the present.
 */
export function neighbour(layout: Layout, current: Block | undefined, direction: Direction, now: number): Block | undefined {
  const all = layout.rows.flatMap((row) => visibleBlocks(layout, row).map((block) => ({ block, box: boxOf(layout, row, block) })));
  const x = clamp(xOf(layout, now), 0, layout.width);
  const at = all.findIndex(({ block }) => block.key === current?.key);
  const from = at < 0 ? { left: x, right: x, top: -1, bottom: -1 } : all[at].box;
  const way = at < 0 ? "down" : direction;
  const sign = way === "right" || way === "down" ? 1 : -1;
  // The distance in the direction of the key decides; the offset across that direction only breaks ties.
  const distanceOf = (box: Box, index: number) => {
    if (way === "left" || way === "right") {
      const ahead = sign * (box.left - from.left || (index - at) / all.length); // blocks can begin at the same place
      return ahead > 0 && box.top < from.bottom && from.top < box.bottom ? ahead + Math.abs(box.top - from.top) / 1000 : Infinity;
    }
    const ahead = sign > 0 ? box.top - from.bottom : from.top - box.bottom;
    const anchor = clamp(x, from.left, from.right);
    return ahead > -0.01 ? ahead + Math.max(0, box.left - anchor, anchor - box.right) / layout.width : Infinity;
  };
  let [best, shortest] = [current, Infinity];
  all.forEach(({ block, box }, index) => {
    const distance = distanceOf(box, index);
    if (distance < shortest) [best, shortest] = [block, distance];
  });
  return best;
}
