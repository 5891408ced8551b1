// Splits a run into spans of active, idle and broken time, each with its cost. The data comes from the server's
// timeline, where a lane is the history of one GPU. All times are in ms.
import type { components } from "../../native.gen";
import { combine, type LoadSeries, unknownLoad } from "../../utilization";

type Timeline = components["schemas"]["Timeline"];

/** A period when some of the run's GPUs were idle or broken. Stretches can overlap. until is Infinity if ongoing. */
interface Stretch {
  from: number;
  until: number;
  /** How many of the run's GPUs were affected. */
  gpus: number;
  cost: number;
}

/** What the timeline knows about the GPUs of one run. */
export interface Lanes {
  /** The indexes of the run's GPUs on its node. */
  gpus: number[];
  type: string | undefined;
  /** Returns the GPUs' utilization over time, from 0 to 1. */
  load: (series: LoadSeries) => [at: number, load: number][];
  idle: Stretch[];
  broken: Stretch[];
  /** When the last GPU went idle, or undefined if any is in use. */
  idleSince: number | undefined;
}

/** Extracts the GPU history of the run with the given ID, or returns undefined if the timeline doesn't include it. */
export function findLanes(timeline: Timeline, id: string): Lanes | undefined {
  const node = timeline.nodes?.find(({ runs }) => runs?.some(({ run }) => run === id));
  const run = node?.runs?.find(({ run }) => run === id);
  if (!node || !run) return undefined;

  const gpus = run.gpus ?? [];
  const lanes = (node.lanes ?? []).filter(({ index }) => gpus.includes(index));

  // A lane's series is base64-encoded. Each byte is the load during one time step, in percent.
  const load = (series: LoadSeries) => {
    const loads = lanes.map((lane) => atob(lane[series] ?? ""));
    const steps = Math.max(0, ...loads.map(({ length }) => length));

    const points: [number, number][] = [];
    for (let step = 0; step < steps; step++) {
      // Skip the lanes whose series ends before this step, and those whose load is unknown.
      const known = loads
        .filter((bytes) => step < bytes.length)
        .map((bytes) => bytes.charCodeAt(step))
        .filter((value) => value < unknownLoad);
      if (!known.length) continue;

      const middleOfStep = Date.parse(timeline.from) + (step + 0.5) * timeline.step_seconds * 1000;
      points.push([middleOfStep, combine[series](known) / 100]);
    }
    return points;
  };

  const toStretch = (part: { gpus?: number[] | null; from: string; until?: string; cost_micro_usd?: number }) => ({
    from: Date.parse(part.from),
    until: part.until ? Date.parse(part.until) : Infinity,
    gpus: part.gpus?.filter((gpu) => gpus.includes(gpu)).length ?? 0,
    cost: part.cost_micro_usd ?? 0,
  });
  const idle = (run.idle ?? []).map(toStretch);
  const broken = (node.outages ?? [])
    .filter(({ kind }) => kind === "broken")
    .map(toStretch)
    .filter((part) => part.gpus > 0);

  // The run as a whole is idle only if the ongoing idle stretches cover all of its GPUs.
  const ongoing = idle.filter(({ until }) => until === Infinity);
  const idleGpus = ongoing.reduce((sum, part) => sum + part.gpus, 0);
  const isIdle = ongoing.length > 0 && idleGpus >= gpus.length;
  const idleSince = isIdle ? Math.max(...ongoing.map(({ from }) => from)) : undefined;

  return { gpus, type: lanes[0]?.type, load, idle, broken, idleSince };
}

/** A period during which the state of the run's GPUs didn't change. Unlike stretches, spans never overlap. */
export interface Span {
  from: number;
  until: number;
  idleGpus: number;
  isBroken: boolean;
  /** The cost in micro-USD. If any GPUs were idle, it covers only the idle ones. */
  cost: number;
}

/** Splits a run wherever its GPUs become idle, busy or broken, and divides its total cost among the spans. */
export function cutSpans(from: number, until: number, cost: number, lanes: Lanes | undefined): Span[] {
  const spans = splitByState(from, until, lanes);
  spreadActiveCost(spans, cost, lanes?.gpus.length || 1);
  return spans;
}

/** Splits the time between from and until into spans. Only idle spans get a cost. */
function splitByState(from: number, until: number, lanes: Lanes | undefined): Span[] {
  const clip = (parts: Stretch[] = []) =>
    parts
      .map((part) => ({ ...part, from: Math.max(from, part.from), until: Math.min(until, part.until) }))
      .filter((part) => part.from < part.until);
  const idle = clip(lanes?.idle);
  const broken = clip(lanes?.broken);

  const edges = [...idle, ...broken].flatMap((part) => [part.from, part.until]);
  const cuts = [...new Set([from, until, ...edges])].sort((a, b) => a - b);

  const spans: Span[] = [];
  for (let i = 1; i < cuts.length; i++) {
    const start = cuts[i - 1];
    const end = cuts[i];
    const covers = (part: Stretch) => part.from <= start && end <= part.until;
    const span = { from: start, until: end, idleGpus: 0, isBroken: broken.some(covers), cost: 0 };

    // Broken time isn't billed, so it has no idle cost either.
    if (!span.isBroken) {
      for (const part of idle.filter(covers)) {
        span.idleGpus += part.gpus;
        span.cost += (part.cost * (end - start)) / (part.until - part.from);
      }
    }

    // Merge neighbors that are in the same state.
    const previous = spans.at(-1);
    if (previous?.idleGpus === span.idleGpus && previous.isBroken === span.isBroken) {
      previous.until = end;
      previous.cost += span.cost;
    } else {
      spans.push(span);
    }
  }
  return spans;
}

/**
 * Sets the cost of the spans in which all GPUs were active. What's left of the total cost after the idle costs is
 * divided in proportion to used time. A partly idle span's busy GPUs count as used time, but their share isn't added
 * to that span, so the spans can add up to less than the total.
 */
function spreadActiveCost(spans: Span[], cost: number, gpuCount: number) {
  const usedTime = (span: Span) => {
    if (span.isBroken) return 0;
    const busyShare = 1 - span.idleGpus / gpuCount;
    return (span.until - span.from) * busyShare;
  };
  const totalUsedTime = spans.reduce((sum, span) => sum + usedTime(span), 0);
  const idleCost = spans.reduce((sum, span) => sum + span.cost, 0);
  const activeCost = Math.max(0, cost - idleCost);
  for (const span of spans) {
    const isActive = !span.idleGpus && !span.isBroken;
    if (isActive) span.cost = (activeCost * usedTime(span)) / totalUsedTime;
  }
}

/** The possible distances between ticks, from one minute to four weeks. */
const tickMinutes = [1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1440, 2880, 10_080, 40_320];

/** Returns up to maxTicks times between from and to that are round in the browser's time zone. */
export function findTicks(from: number, to: number, maxTicks: number): number[] {
  const minutes = tickMinutes.find((step) => (to - from) / (step * 60_000) <= maxTicks) ?? tickMinutes.at(-1)!;

  const ticks: number[] = [];
  for (let step = 0; ; step++) {
    // setHours counts in local time, so the ticks stay round across a daylight saving change.
    const at = new Date(from).setHours(0, step * minutes, 0, 0);
    if (at > to) return ticks;
    if (at >= from && at !== ticks.at(-1)) ticks.push(at);
  }
}
