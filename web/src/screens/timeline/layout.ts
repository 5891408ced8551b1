// Computes where nodes and blocks go in the chart, in CSS pixels from the top left of the lanes. Nothing here draws.
//
// A lane is one GPU's strip of the timeline, and a block is a rectangle on the lanes, such as a run or free time.
// A Row holds all of a node's lanes. When it's folded, its lanes are thin and have no labels.
import type { Area, Block, ChartNode } from "./blocks";
import { clamp, overlaps, type Span } from "./span";

export interface Box {
  left: number;
  top: number;
  right: number;
  bottom: number;
}

export interface Row {
  node: ChartNode;
  isFolded: boolean;
  top: number;
  bottom: number;
  laneHeight: number;
  /** The distance from the top of one lane to the top of the next. */
  pitch: number;
}

export interface Layout {
  rows: Row[];
  span: Span;
  /** The width of the column of node names on the left. */
  namesWidth: number;
  /** The size of the lanes, not including the names. */
  width: number;
  height: number;
  isNarrow: boolean;
  isFoldable: boolean;
}

interface LayoutOptions {
  width: number;
  /** The height that the lanes should fill. */
  height: number;
  isFoldable: boolean;
  isOpen: (node: ChartNode) => boolean;
}

/** With more GPUs than this, the lanes don't fit in one window. */
const maxUnfoldedLanes = 48;

/** Reports whether a cluster is large enough that its nodes start out folded. */
export const isLarge = (nodes: ChartNode[]) => countLanes(nodes) > maxUnfoldedLanes;

export const countLanes = (nodes: ChartNode[]) => nodes.reduce((sum, { lanes }) => sum + lanes.length, 0);

/** Below this width, the chart uses its phone layout. */
const narrowWidth = 600;

const laneGap = 2;
const minLaneHeight = 20;
const maxLaneHeight = 40;

/** The height that all the lanes of a folded row share. */
const foldedHeight = 18;

/** The height needed for a node's name on one line and on two. */
const oneLineName = 24;
const twoLineName = 34;

function namesWidthFor(isNarrow: boolean, isFoldable: boolean): number {
  if (isFoldable) return isNarrow ? 104 : 148;
  return isNarrow ? 18 : 172;
}

/** Returns the lane height that makes the nodes fill the given height, within limits. */
function stretchedLaneHeight(nodes: ChartNode[], height: number): number {
  const spaceBetweenNodes = 10 * nodes.length;
  const pitch = (height - spaceBetweenNodes) / countLanes(nodes);
  return Math.round(clamp(pitch - laneGap, minLaneHeight, maxLaneHeight));
}

export function layOut(nodes: ChartNode[], span: Span, { width, height, isFoldable, isOpen }: LayoutOptions): Layout {
  const isNarrow = width < narrowWidth;
  const isCompact = isNarrow || isFoldable;
  const namesWidth = namesWidthFor(isNarrow, isFoldable);
  const openLaneHeight = isCompact ? minLaneHeight : stretchedLaneHeight(nodes, height);

  const rows: Row[] = [];
  let top = 0;
  for (const node of nodes) {
    // On phones, the node's name goes above its lanes, unless the chart is foldable and so has a column for names.
    if (isNarrow && !isFoldable) top += oneLineName;

    const isFolded = isFoldable && !isOpen(node);
    const laneHeight = isFolded ? Math.max(2, Math.floor(foldedHeight / node.lanes.length)) : openLaneHeight;
    const pitch = isFolded ? laneHeight : laneHeight + laneGap;
    const bottom = top + (node.lanes.length - 1) * pitch + laneHeight;
    rows.push({ node, isFolded, top, bottom, laneHeight, pitch });

    // Leave a gap before the next row. If a node has few GPUs, its name may be taller than its lanes.
    if (isFolded) {
      top = Math.max(bottom + 6, top + oneLineName);
    } else if (isCompact) {
      top = bottom + 8;
    } else {
      top = Math.max(bottom, top + twoLineName) + 12;
    }
  }

  return { rows, span, namesWidth, width: Math.max(1, width - namesWidth), height: top, isNarrow, isFoldable };
}

export const xOf = ({ span, width }: Layout, time: number) => ((time - span.from) / (span.to - span.from)) * width;
export const timeAt = ({ span, width }: Layout, x: number) => span.from + (x / width) * (span.to - span.from);

/** How far a box can extend past the edge of the chart, so that a block that's cut off shows no rounded corners. */
export const overhang = 4;

/**
 * Returns an area's box, which is always at least one pixel wide.
 * A run that shares a GPU has a band, which gives its top and bottom as fractions of the lane's height.
 */
export function boxOf(layout: Layout, row: Row, area: Area & { band?: [number, number] }): Box {
  const clampedX = (time: number) => clamp(xOf(layout, time), -overhang, layout.width + overhang);
  const left = clampedX(area.from);
  const right = Math.max(left + 1, clampedX(area.to));

  const top = row.top + area.first * row.pitch;
  const height = (area.last - area.first) * row.pitch + row.laneHeight;
  const [bandTop, bandBottom] = area.band ?? [0, 1];
  return { left, right, top: top + bandTop * height, bottom: top + bandBottom * height };
}

export const rowAt = ({ rows }: Layout, y: number) => rows.find(({ top, bottom }) => top <= y && y < bottom);
export const rowOf = ({ rows }: Layout, nodeId: string) => rows.find((row) => row.node.id === nodeId);

/** Returns the index of the row's lane that's closest to y. */
export function laneAt(row: Row, y: number) {
  const lane = Math.floor((y - row.top) / row.pitch);
  return clamp(lane, 0, row.node.lanes.length - 1);
}

export const visibleBlocks = ({ span }: Layout, { node }: Row) => node.blocks.filter((block) => overlaps(block, span));

/** Narrower blocks are treated as this wide, so that the pointer can hit them. */
const minHitWidth = 6;

/** Returns the topmost block at a point. */
export function blockAt(layout: Layout, x: number, y: number): Block | undefined {
  const row = rowAt(layout, y);
  if (!row) return undefined;

  return visibleBlocks(layout, row).findLast((block) => {
    const { left, right, top, bottom } = boxOf(layout, row, block);
    const margin = Math.max(0, (minHitWidth - (right - left)) / 2);
    return left - margin <= x && x <= right + margin && top <= y && y < bottom;
  });
}

export type Direction = "left" | "right" | "up" | "down";

/**
 * Returns the block that an arrow key moves to. Left and right stay on the same lanes, while up and down go to the
 * nearest lane that has a block. If there's no current block, it returns the first block at the current time.
 */
export function neighbor(
  layout: Layout,
  current: Block | undefined,
  direction: Direction,
  now: number,
): Block | undefined {
  const candidates = layout.rows.flatMap((row) =>
    visibleBlocks(layout, row).map((block) => ({ block, box: boxOf(layout, row, block) })),
  );
  const nowX = clamp(xOf(layout, now), 0, layout.width);

  const currentIndex = candidates.findIndex(({ block }) => block.key === current?.key);

  if (currentIndex < 0) {
    // Search downward from just above the chart.
    const above = { left: nowX, right: nowX, top: -1, bottom: -1 };
    return nearest(candidates, (box) => verticalDistance(above, box, "down", nowX, layout.width)) ?? current;
  }

  const from = candidates[currentIndex].box;
  if (direction === "up" || direction === "down") {
    return nearest(candidates, (box) => verticalDistance(from, box, direction, nowX, layout.width)) ?? current;
  }

  const listOffset = (index: number) => (index - currentIndex) / candidates.length;
  return nearest(candidates, (box, index) => horizontalDistance(from, box, direction, listOffset(index))) ?? current;
}

/** Returns the block with the shortest distance, or undefined if every distance is Infinity. */
function nearest(candidates: { block: Block; box: Box }[], distanceTo: (box: Box, index: number) => number) {
  let found: Block | undefined;
  let shortest = Infinity;
  for (const [index, { block, box }] of candidates.entries()) {
    const distance = distanceTo(box, index);
    if (distance < shortest) {
      found = block;
      shortest = distance;
    }
  }
  return found;
}

/**
 * Returns the length of a move to the left or right, or Infinity if the target isn't in that direction or shares no
 * lane with the origin. listOffset, between -1 and 1, is how far the target comes after the origin in the list of
 * blocks. It stands in for the distance if both start at the same x, so that such blocks are visited in list order.
 */
function horizontalDistance(from: Box, to: Box, direction: "left" | "right", listOffset: number): number {
  const toTheRight = to.left === from.left ? listOffset : to.left - from.left;
  const ahead = direction === "right" ? toTheRight : -toTheRight;
  const sharesLane = to.top < from.bottom && from.top < to.bottom;

  // The vertical offset is scaled down so that it only breaks ties.
  const tieBreaker = Math.abs(to.top - from.top) / 1000;
  return ahead > 0 && sharesLane ? ahead + tieBreaker : Infinity;
}

/** Returns the length of a move up or down, or Infinity if the target isn't in that direction. */
function verticalDistance(from: Box, to: Box, direction: "up" | "down", nowX: number, chartWidth: number): number {
  const roundingError = 0.01;
  const ahead = direction === "down" ? to.top - from.bottom : from.top - to.bottom;

  // The move starts at the origin's point that's closest to now. The horizontal gap between that point and the target
  // is scaled down so that it only breaks ties.
  const startX = clamp(nowX, from.left, from.right);
  const tieBreaker = Math.max(0, to.left - startX, startX - to.right) / chartWidth;
  return ahead > -roundingError ? ahead + tieBreaker : Infinity;
}
