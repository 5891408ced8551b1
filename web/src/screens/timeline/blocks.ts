// Converts the server's timeline and queue into blocks.
//
// A lane is one GPU's row on the timeline, with time running from left to right. A block is a rectangle on the lanes:
// a run, the expected placement of a queued run, a reservation, an outage or free time. All times are in ms.
import { groupBy } from "../../lists";
import type { NodeLanes, IdleSpan, Lane, LaneReservation, LaneRun, Outage, QueueEntry, Timeline } from "../../model";
import { contains, minute, overlaps, type Span } from "./span";

/**
 * A group of adjacent lanes on one node over a span of time. first and last are indexes into ChartNode.lanes.
 * If the area is open-ended, to is Infinity.
 */
export interface Area extends Span {
  first: number;
  last: number;
}

/** The part of a run during which some of its GPUs were idle. */
export interface Idle extends Area {
  span: IdleSpan;
}

interface Common extends Area {
  /** Identifies the block across refreshes. */
  key: string;
  node: ChartNode;
}

export interface RunBlock extends Common {
  kind: "run";
  run: LaneRun;
  idle: Idle[];
  /** For a run that shares its GPU, where its top and bottom edges are within the lane, from 0 to 1. */
  band?: [number, number];
}

/** A queued run's expected placement. Back-to-back tasks of a job array share one block, and count says how many. */
export type ExpectedBlock = Common & { kind: "expected"; entry: QueueEntry; count: number };
export type OutageBlock = Common & { kind: "outage"; outage: Outage };
export type ReservedBlock = Common & { kind: "reserved"; reservation: LaneReservation };
/** slices is the number of free MIG slices, and is only set if the GPU as a whole isn't free. */
export type FreeBlock = Common & { kind: "free"; slices?: number };
export type Block = RunBlock | ExpectedBlock | OutageBlock | ReservedBlock | FreeBlock;

/** A group of adjacent tasks from the same job array (a set of similar jobs), which share one label. */
export interface Sweep extends Area {
  tasks: RunBlock[];
}

/** A node, as the timeline shows it. */
export interface ChartNode {
  id: string;
  name: string;
  isRemoved: boolean;
  lanes: Lane[];
  /** The number of GPUs that are free now. */
  free: number;
  /** The blocks in drawing order, so later ones are on top. */
  blocks: Block[];
  sweeps: Sweep[];
}

const timeOr = (time: string | undefined, otherwise: number) => (time ? Date.parse(time) : otherwise);

/** Returns the nodes with their blocks. freeSlices maps a GPU's UUID to its number of free MIG slices. */
export function buildNodes(
  timeline: Timeline,
  queue: QueueEntry[],
  freeSlices = new Map<string, number>(),
): ChartNode[] {
  const now = Date.parse(timeline.now);
  const expected = groupBy(queue, (entry) => entry.node);

  return timeline.nodes.map((source) => {
    const node: ChartNode = {
      id: source.id,
      name: source.name,
      isRemoved: !!source.removed,
      lanes: source.lanes,
      free: source.lanes.filter((lane) => lane.free).length,
      blocks: [],
      sweeps: [],
    };

    const runs = runBlocks(node, source, now);
    const outages = outageBlocks(node, source);
    const planned = [...reservedBlocks(node, source), ...expectedBlocks(node, expected.get(node.id) ?? [], now)];
    node.blocks = [...freeBlocks(node, planned, runs, freeSlices, now), ...outages, ...planned, ...runs];
    node.sweeps = findSweeps(runs, now);
    return node;
  });
}

/** Splits a list of GPU indexes into groups of adjacent lanes. */
export function lanesOf({ lanes }: ChartNode, gpus: number[]): { first: number; last: number }[] {
  const groups: { first: number; last: number }[] = [];
  lanes.forEach(({ index }, at) => {
    if (!gpus.includes(index)) return;

    const group = groups.at(-1);
    if (group?.last === at - 1) {
      group.last = at;
    } else {
      groups.push({ first: at, last: at });
    }
  });
  return groups;
}

export const sharesLane = (a: Area, b: Area) => a.first <= b.last && b.first <= a.last;

function outageBlocks(node: ChartNode, { outages }: NodeLanes): Block[] {
  return outages.flatMap((outage): Block[] =>
    lanesOf(node, outage.gpus).map((lanes) => ({
      ...lanes,
      kind: "outage",
      node,
      outage,
      key: `${node.id} ${outage.kind} ${outage.from} ${lanes.first}`,
      from: Date.parse(outage.from),
      to: timeOr(outage.until, Infinity),
    })),
  );
}

function reservedBlocks(node: ChartNode, { reservations }: NodeLanes): Block[] {
  return reservations.flatMap((reservation): Block[] =>
    lanesOf(node, reservation.gpus).map((lanes) => ({
      ...lanes,
      kind: "reserved",
      node,
      reservation,
      key: `${node.id} ${reservation.id} ${lanes.first}`,
      from: Date.parse(reservation.from),
      to: Date.parse(reservation.until),
    })),
  );
}

function runBlocks(node: ChartNode, { runs }: NodeLanes, now: number): RunBlock[] {
  const blocks = runs.flatMap((run) => {
    // An active run extends to its deadline, or to now if the deadline has passed.
    const latestEnd = Math.max(now, timeOr(run.ends_by, Infinity));
    const from = Date.parse(run.from);
    const to = timeOr(run.until, latestEnd);

    const idle = (run.idle ?? []).flatMap((span) => {
      const times = { from: Date.parse(span.from), to: timeOr(span.until, now) };
      return lanesOf(node, span.gpus).map((lanes) => ({ ...lanes, span, ...times }));
    });

    return lanesOf(node, run.gpus).map((lanes): RunBlock => {
      const area = { ...lanes, from, to };
      return {
        ...area,
        kind: "run",
        node,
        run,
        key: `${node.id} ${run.run ?? run.from} ${lanes.first}`,
        idle: idle.filter((part) => sharesLane(part, area)),
      };
    });
  });

  stackFractions(blocks.filter(({ run }) => run.fraction_milli));
  return blocks;
}

/**
 * Sets the band of each run that shares a GPU. A band is the horizontal strip of the lane that the run is drawn in.
 * Each run takes the topmost one that's empty when the run starts.
 */
function stackFractions(blocks: RunBlock[]) {
  const roundingError = 0.001;
  let active: RunBlock[] = [];

  for (const block of blocks) {
    active = active.filter(({ to }) => to > block.from);
    const size = block.run.fraction_milli! / 1000;
    const taken = active.filter((other) => sharesLane(other, block)).map(({ band }) => band!);
    taken.sort((a, b) => a[0] - b[0]);

    // Move down past each band that's in the way, but stay inside the lane.
    let top = 0;
    for (const [bandTop, bandBottom] of taken) {
      if (bandTop < top + size - roundingError) top = Math.max(top, bandBottom);
    }
    top = Math.min(top, 1 - size);

    block.band = [top, top + size];
    active.push(block);
  }
}

/** Tasks of a job array still look like one piece of work if the gap between them is no longer than this. */
const longestPause = 10 * minute;

/** Reports whether next picks up where previous left off, on exactly the same lanes. */
function continues(previous: Area, next: Area): boolean {
  const hasSameLanes = previous.first === next.first && previous.last === next.last;
  return hasSameLanes && next.from - previous.to <= longestPause;
}

const inSameArray = (a: QueueEntry, b: QueueEntry) => !!a.array && a.array === b.array && a.workspace === b.workspace;

/** Returns blocks for where and when the queued runs are expected to run. */
function expectedBlocks(node: ChartNode, entries: QueueEntry[], now: number): ExpectedBlock[] {
  const scheduled = entries
    .filter((entry) => entry.starts_at)
    .sort((a, b) => Date.parse(a.starts_at!) - Date.parse(b.starts_at!));

  const blocks: ExpectedBlock[] = [];
  for (const entry of scheduled) {
    const from = Math.max(now, Date.parse(entry.starts_at!));
    const to = timeOr(entry.ends_at, Infinity);

    for (const lanes of lanesOf(node, entry.gpus ?? [])) {
      const area = { ...lanes, from, to };
      const previous = blocks.findLast((block) => sharesLane(block, area));
      if (previous && inSameArray(previous.entry, entry) && continues(previous, area)) {
        previous.to = to;
        previous.count++;
        continue;
      }

      const key = `${node.id} ${entry.run || entry.position} ${lanes.first}`;
      blocks.push({ ...area, kind: "expected", node, entry, count: 1, key });
    }
  }
  return blocks;
}

/**
 * Returns blocks for the GPUs that are free now, each lasting until the next planned block.
 * Adjacent GPUs that are free until the same time share a block.
 */
function freeBlocks(
  node: ChartNode,
  planned: Block[],
  runs: RunBlock[],
  freeSlices: Map<string, number>,
  now: number,
): FreeBlock[] {
  const blocks: FreeBlock[] = [];
  node.lanes.forEach((lane, at) => {
    const area = { first: at, last: at, from: now, to: Infinity };

    // A GPU that isn't free as a whole still has a block if it has free MIG slices and no run is drawn on its lane.
    const slices = lane.free ? undefined : freeSlices.get(lane.uuid ?? "");
    if (!lane.free) {
      if (!slices) return;
      if (runs.some((run) => sharesLane(run, area) && contains(run, now))) return;
    }

    // The free time ends where a planned block starts.
    for (const block of planned) {
      if (sharesLane(block, area) && overlaps(block, area)) area.to = block.from;
    }

    // Extend the block on the lane above if it ends at the same time. Blocks for MIG slices are never merged.
    const above = blocks.at(-1);
    const linesUp = above?.last === at - 1 && above.to === area.to;
    if (linesUp && !slices && !above.slices) {
      above.last = at;
    } else if (area.to > now) {
      blocks.push({ ...area, kind: "free", node, slices, key: `${node.id} free ${at}` });
    }
  });
  return blocks;
}

/** Returns a key for the job array that a run belongs to, if any. */
const arrayOf = ({ run }: RunBlock) => run.array && `${run.workspace} ${run.array}`;

/** Reports whether two spans overlap for at least 60% of the time that they cover together. */
function mostlyOverlap(a: Span, b: Span): boolean {
  const shared = Math.min(a.to, b.to) - Math.max(a.from, b.from);
  const total = Math.max(a.to, b.to) - Math.min(a.from, b.from);
  return shared >= 0.6 * total;
}

/** Finds the groups of adjacent tasks that belong to the same job array. */
function findSweeps(runs: RunBlock[], now: number): Sweep[] {
  const rows = joinIntoRows(runs, now);
  return mergeRows(rows).filter(({ tasks }) => tasks.length > 1);
}

/** Joins an array's tasks that run back to back on the same lanes into rows. Runs that share a GPU are left out. */
function joinIntoRows(runs: RunBlock[], now: number): Sweep[] {
  const rows: Sweep[] = [];
  const openRows = new Map<number, Sweep>(); // the rows that can still be extended, keyed by their first lane
  for (const block of runs.filter(({ band }) => !band)) {
    const to = Math.min(now, block.to);
    const row = openRows.get(block.first);

    if (row && arrayOf(row.tasks[0]) === arrayOf(block) && continues(row, block)) {
      row.to = to;
      row.tasks.push(block);
    } else if (block.run.array) {
      const newRow = { first: block.first, last: block.last, from: block.from, to, tasks: [block] };
      rows.push(newRow);
      openRows.set(block.first, newRow);
    } else {
      // A run that's not part of an array ends the row on its lane.
      openRows.delete(block.first);
    }
  }
  return rows;
}

/**
 * Merges each row into the one above it if they're from the same array and cover about the same time. The result
 * keeps only the time that they share. It modifies rows.
 */
function mergeRows(rows: Sweep[]): Sweep[] {
  rows.sort((a, b) => a.first - b.first);
  const sweeps: Sweep[] = [];
  for (const row of rows) {
    const isSameArray = (other: Sweep) => arrayOf(other.tasks[0]) === arrayOf(row.tasks[0]);
    const above = sweeps.find(
      (other) => other.last === row.first - 1 && isSameArray(other) && mostlyOverlap(other, row),
    );
    if (!above) {
      sweeps.push(row);
      continue;
    }

    above.last = row.last;
    above.from = Math.max(above.from, row.from);
    above.to = Math.min(above.to, row.to);
    above.tasks = [...above.tasks, ...row.tasks];
  }
  return sweeps;
}

/** Returns the user that a block belongs to, or "" if there is none or they're in another workspace. */
export function ownerOf(block: Block): string {
  switch (block.kind) {
    case "run":
      return block.run.owner ?? "";
    case "expected":
      return block.entry.user ?? "";
    case "reserved":
      return block.reservation.user ?? "";
  }
  return "";
}

/** Returns the runs that hold GPUs now. A run on non-adjacent lanes has several blocks, but is returned once. */
export function activeRuns(nodes: ChartNode[]): LaneRun[] {
  const runs = new Set<LaneRun>();
  for (const block of nodes.flatMap(({ blocks }) => blocks)) {
    if (block.kind === "run" && !block.run.until) runs.add(block.run);
  }
  return [...runs];
}
