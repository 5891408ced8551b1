// Converts the server's timeline and queue into blocks. A lane is the row of one GPU, with time from left to right. A block is a
// rectangle on the lanes: a run, the expected place of a waiting run, a reservation, an outage, or free time. Times are in ms.
import { groupBy } from "../../lists";
import type { NodeLanes, IdleSpan, Lane, LaneReservation, LaneRun, Outage, QueueEntry, Timeline } from "../../model";
import { contains, minute, overlaps, type Span } from "./span";

/** Neighbouring lanes of a host for a time. first and last are positions in Host.lanes. Without an end, to is Infinity. */
export interface Area extends Span {
  first: number;
  last: number;
}

export interface Idle extends Area {
  span: IdleSpan;
}

interface Common extends Area {
  /** Stays the same in later answers of the server. */
  key: string;
  host: Host;
}

export interface RunBlock extends Common {
  kind: "run";
  run: LaneRun;
  idle: Idle[];
  /** The top and the bottom within the lane, from 0 to 1, of a run that shares its GPU. */
  band?: [number, number];
}

/** count is the number of runs: tasks of an array that follow each other are one block. */
export type ExpectedBlock = Common & { kind: "expected"; entry: QueueEntry; count: number };
export type OutageBlock = Common & { kind: "outage"; outage: Outage };
export type ReservedBlock = Common & { kind: "reserved"; reservation: LaneReservation };
/** slices is the number of free MIG slices of a GPU that isn't free as a whole. */
export type FreeBlock = Common & { kind: "free"; slices?: number };
export type Block = RunBlock | ExpectedBlock | OutageBlock | ReservedBlock | FreeBlock;

/** Tasks of an array side by side and after each other, which share one label. */
export interface Sweep extends Area {
  tasks: RunBlock[];
}

export interface Host {
  id: string;
  name: string;
  isRemoved: boolean;
  lanes: Lane[];
  /** The number of GPUs that are free now. */
  free: number;
  /** Later blocks lie above earlier blocks. */
  blocks: Block[];
  sweeps: Sweep[];
}

const timeOr = (time: string | undefined, otherwise: number) => (time ? Date.parse(time) : otherwise);

/** Returns the hosts with their blocks. freeSlices has the number of free MIG slices by the UUID of their GPU. */
export function buildNodes(timeline: Timeline, queue: QueueEntry[], freeSlices = new Map<string, number>()): Host[] {
  const now = Date.parse(timeline.now);
  const expected = groupBy(queue, (entry) => entry.node);
  return timeline.nodes.map((source) => {
    const host: Host = {
      id: source.id,
      name: source.name,
      isRemoved: !!source.removed,
      lanes: source.lanes,
      free: source.lanes.filter((lane) => lane.free).length,
      blocks: [],
      sweeps: [],
    };
    const runs = runBlocks(host, source, now);
    const outages = source.outages.flatMap((outage): Block[] =>
      lanesOf(host, outage.gpus).map((lanes) => ({
        ...lanes,
        kind: "outage",
        host,
        outage,
        key: `${host.id} ${outage.kind} ${outage.from} ${lanes.first}`,
        from: Date.parse(outage.from),
        to: timeOr(outage.until, Infinity),
      })),
    );
    const reserved = source.reservations.flatMap((reservation): Block[] =>
      lanesOf(host, reservation.gpus).map((lanes) => ({
        ...lanes,
        kind: "reserved",
        host,
        reservation,
        key: `${host.id} ${reservation.id} ${lanes.first}`,
        from: Date.parse(reservation.from),
        to: Date.parse(reservation.until),
      })),
    );
    const planned = [...reserved, ...expectedBlocks(host, expected.get(host.id) ?? [], now)];
    host.blocks = [...freeBlocks(host, planned, runs, freeSlices, now), ...outages, ...planned, ...runs];
    host.sweeps = findSweeps(runs, now);
    return host;
  });
}

/** Splits GPU indexes into groups of neighbouring lanes. */
export function lanesOf({ lanes }: Host, gpus: number[]): { first: number; last: number }[] {
  const groups: { first: number; last: number }[] = [];
  lanes.forEach(({ index }, at) => {
    if (!gpus.includes(index)) return;
    const group = groups.at(-1);
    if (group?.last === at - 1) group.last = at;
    else groups.push({ first: at, last: at });
  });
  return groups;
}

export const sharesLane = (a: Area, b: Area) => a.first <= b.last && b.first <= a.last;

function runBlocks(host: Host, { runs }: NodeLanes, now: number): RunBlock[] {
  const blocks = runs.flatMap((run) => {
    const [from, to] = [Date.parse(run.from), timeOr(run.until, Math.max(now, timeOr(run.ends_by, Infinity)))];
    const idle = (run.idle ?? []).flatMap((span) =>
      lanesOf(host, span.gpus).map((lanes) => ({ ...lanes, span, from: Date.parse(span.from), to: timeOr(span.until, now) })),
    );
    return lanesOf(host, run.gpus).map((lanes): RunBlock => {
      const area = { ...lanes, from, to };
      return {
        ...area,
        kind: "run",
        host,
        run,
        key: `${host.id} ${run.run ?? run.from} ${lanes.first}`,
        idle: idle.filter((part) => sharesLane(part, area)),
      };
    });
  });
  stackFractions(blocks.filter(({ run }) => run.fraction_milli));
  return blocks;
}

/** Gives each run that shares a GPU the highest band of its lane that is empty at its start. */
function stackFractions(blocks: RunBlock[]) {
  let active: RunBlock[] = [];
  for (const block of blocks) {
    active = active.filter(({ to }) => to > block.from);
    const size = block.run.fraction_milli! / 1000;
    const taken = active.filter((other) => sharesLane(other, block)).map(({ band }) => band!);
    let top = 0;
    for (const [begin, end] of taken.sort((a, b) => a[0] - b[0])) if (begin < top + size - 0.001) top = Math.max(top, end);
    top = Math.min(top, 1 - size);
    block.band = [top, top + size];
    active.push(block);
  }
}

/** The longest pause between two tasks of an array that still look like one piece of work. */
const longestPause = 10 * minute;

function expectedBlocks(host: Host, entries: QueueEntry[], now: number): ExpectedBlock[] {
  const blocks: ExpectedBlock[] = [];
  const starting = entries.filter((entry) => entry.starts_at).sort((a, b) => Date.parse(a.starts_at!) - Date.parse(b.starts_at!));
  for (const entry of starting) {
    const [from, to] = [Math.max(now, Date.parse(entry.starts_at!)), timeOr(entry.ends_at, Infinity)];
    for (const lanes of lanesOf(host, entry.gpus ?? [])) {
      const before = blocks.findLast((block) => sharesLane(block, { ...lanes, from, to }));
      const isSameArray = entry.array && before?.entry.array === entry.array && before.entry.workspace === entry.workspace;
      if (isSameArray && before.first === lanes.first && before.last === lanes.last && from - before.to <= longestPause) {
        before.to = to;
        before.count++;
      } else {
        blocks.push({
          ...lanes,
          from,
          to,
          kind: "expected",
          host,
          entry,
          count: 1,
          key: `${host.id} ${entry.run || entry.position} ${lanes.first}`,
        });
      }
    }
  }
  return blocks;
}

/** Returns what is free now, until the next planned block. Neighbouring GPUs with the same end are one block. */
function freeBlocks(host: Host, planned: Block[], runs: RunBlock[], freeSlices: Map<string, number>, now: number): FreeBlock[] {
  const blocks: FreeBlock[] = [];
  host.lanes.forEach((lane, at) => {
    const area = { first: at, last: at, from: now, to: Infinity };
    const slices = lane.free ? undefined : freeSlices.get(lane.uuid ?? "");
    if (!lane.free && (!slices || runs.some((run) => sharesLane(run, area) && contains(run, now)))) return;
    for (const block of planned) if (sharesLane(block, area) && overlaps(block, area)) area.to = block.from;
    const above = blocks.at(-1);
    if (above?.last === at - 1 && above.to === area.to && !slices && !above.slices) above.last = at;
    else if (area.to > now) blocks.push({ ...area, kind: "free", host, slices, key: `${host.id} free ${at}` });
  });
  return blocks;
}

/** Joins the members of arrays: first those that follow each other on their lanes, then the rows that are side by side. */
function findSweeps(runs: RunBlock[], now: number): Sweep[] {
  const arrayOf = ({ run }: RunBlock) => run.array && `${run.workspace} ${run.array}`;
  const rows: Sweep[] = [];
  const latest = new Map<number, Sweep | undefined>(); // by first lane
  for (const block of runs.filter(({ band }) => !band)) {
    const to = Math.min(now, block.to);
    let row = latest.get(block.first);
    if (row && arrayOf(row.tasks[0]) === arrayOf(block) && row.last === block.last && block.from - row.to <= longestPause) {
      row.to = to;
      row.tasks.push(block);
    } else {
      row = block.run.array ? { first: block.first, last: block.last, from: block.from, to, tasks: [block] } : undefined;
      if (row) rows.push(row);
    }
    latest.set(block.first, row);
  }
  const sweeps: Sweep[] = [];
  for (const row of rows.sort((a, b) => a.first - b.first)) {
    // Two rows are alike if they share at least 60 % of their time.
    const isAlike = (other: Sweep) =>
      Math.min(other.to, row.to) - Math.max(other.from, row.from) >= 0.6 * (Math.max(other.to, row.to) - Math.min(other.from, row.from));
    const above = sweeps.find(
      (other) => other.last === row.first - 1 && arrayOf(other.tasks[0]) === arrayOf(row.tasks[0]) && isAlike(other),
    );
    if (above)
      Object.assign(above, {
        last: row.last,
        from: Math.max(above.from, row.from),
        to: Math.min(above.to, row.to),
        tasks: [...above.tasks, ...row.tasks],
      });
    else sweeps.push(row);
  }
  return sweeps.filter(({ tasks }) => tasks.length > 1);
}

/** Returns the user of a block. An empty text stands for nobody, or for somebody of another workspace. */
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

/** Returns the runs that hold GPUs now. A run on lanes that aren't neighbours has several blocks, but counts once. */
export const activeRuns = (hosts: Host[]): LaneRun[] => [
  ...new Set(hosts.flatMap(({ blocks }) => blocks.flatMap((block) => (block.kind === "run" && !block.run.until ? [block.run] : [])))),
];
