// Cuts a run into spans of used, idle and broken time, with their costs. The source is the server's timeline, in which a lane is the
// history of one GPU. All times are in ms.
import type { components } from "../../native.gen";
import { combine, type LoadSeries, unknownLoad } from "../../utilization";

type Timeline = components["schemas"]["Timeline"];

/** A time in which some GPUs of the run were idle or broken. Stretches can overlap; spans can't. */
interface Stretch {
  from: number;
  until: number;
  /** The number of GPUs. */
  gpus: number;
  cost: number;
}

/** What the timeline knows about the GPUs of one run. */
export interface Lanes {
  gpus: number[];
  type: string | undefined;
  /** Returns the GPUs' utilization from 0 to 1, by time. */
  load: (series: LoadSeries) => [at: number, load: number][];
  idle: Stretch[];
  broken: Stretch[];
  /** The time since which all GPUs are idle. */
  idleSince: number | undefined;
}

export function findLanes(timeline: Timeline, id: string): Lanes | undefined {
  const host = timeline.nodes?.find(({ runs }) => runs?.some(({ run }) => run === id));
  const run = host?.runs?.find(({ run }) => run === id);
  if (!host || !run) return undefined;
  const gpus = run.gpus ?? [];
  const lanes = (host.lanes ?? []).filter(({ index }) => gpus.includes(index));
  const load = (series: LoadSeries) => {
    const loads = lanes.map((lane) => atob(lane[series] ?? ""));
    const points: [number, number][] = [];
    for (let step = 0; loads.some(({ length }) => step < length); step++) {
      const known = loads.map((bytes) => bytes.charCodeAt(step)).filter((value) => value < unknownLoad);
      if (known.length) points.push([Date.parse(timeline.from) + (step + 0.5) * timeline.step_seconds * 1000, combine[series](known) / 100]);
    }
    return points;
  };
  const stretch = (part: { gpus?: number[] | null; from: string; until?: string; cost_micro_usd?: number }) => ({
    from: Date.parse(part.from),
    until: part.until ? Date.parse(part.until) : Infinity,
    gpus: part.gpus?.filter((gpu) => gpus.includes(gpu)).length ?? 0,
    cost: part.cost_micro_usd ?? 0,
  });
  const idle = (run.idle ?? []).map(stretch);
  const open = idle.filter(({ until }) => until === Infinity);
  const isIdle = open.length > 0 && open.reduce((sum, part) => sum + part.gpus, 0) >= gpus.length;
  const broken = (host.outages ?? [])
    .filter(({ kind }) => kind === "broken")
    .map(stretch)
    .filter((part) => part.gpus > 0);
  return { gpus, type: lanes[0]?.type, load, idle, broken, idleSince: isIdle ? Math.max(...open.map(({ from }) => from)) : undefined };
}

export interface Span {
  from: number;
  until: number;
  idleGpus: number;
  isBroken: boolean;
  /** In micro-USD: of the idle GPUs if there are any, otherwise of the run. */
  cost: number;
}

/** Cuts the time of a run where GPUs become idle, busy or broken. The cost that isn't idle cost is spread over the used time. */
export function cutSpans(from: number, until: number, cost: number, lanes: Lanes | undefined): Span[] {
  const clip = (parts: Stretch[] = []) =>
    parts
      .map((part) => ({ ...part, from: Math.max(from, part.from), until: Math.min(until, part.until) }))
      .filter((part) => part.from < part.until);
  const [idle, broken] = [clip(lanes?.idle), clip(lanes?.broken)];
  const cuts = [...new Set([from, until, ...[...idle, ...broken].flatMap((part) => [part.from, part.until])])].sort((a, b) => a - b);
  const spans: Span[] = [];
  for (const [at, end] of cuts.slice(1).entries()) {
    const covers = (part: Stretch) => part.from <= cuts[at] && end <= part.until;
    const span = { from: cuts[at], until: end, idleGpus: 0, isBroken: broken.some(covers), cost: 0 };
    for (const part of span.isBroken ? [] : idle.filter(covers)) {
      span.idleGpus += part.gpus;
      span.cost += (part.cost * (end - span.from)) / (part.until - part.from);
    }
    const last = spans.at(-1);
    if (last?.idleGpus === span.idleGpus && last.isBroken === span.isBroken)
      Object.assign(last, { until: end, cost: last.cost + span.cost });
    else spans.push(span);
  }
  const usedTime = (span: Span) => (span.isBroken ? 0 : (span.until - span.from) * (1 - span.idleGpus / (lanes?.gpus.length || 1)));
  const allUsedTime = spans.reduce((sum, span) => sum + usedTime(span), 0);
  const rest = Math.max(0, cost - spans.reduce((sum, span) => sum + span.cost, 0));
  for (const span of spans) if (!span.idleGpus && !span.isBroken) span.cost = (rest * usedTime(span)) / allUsedTime;
  return spans;
}

const tickMinutes = [1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1440, 2880, 10_080, 40_320];

/** Returns round times of the browser's time zone between two times, at most `most` of them. */
export function findTicks(from: number, to: number, most: number): number[] {
  const minutes = tickMinutes.find((step) => (to - from) / (step * 60_000) <= most) ?? tickMinutes.at(-1)!;
  const ticks: number[] = [];
  for (let step = 0; ; step++) {
    const at = new Date(from).setHours(0, step * minutes, 0, 0); // counts in local time, also across a change of the clocks
    if (at > to) return ticks;
    if (at >= from && at !== ticks.at(-1)) ticks.push(at);
  }
}
