// The text that describes a timeline block in its label, its tooltip and the table view. A block is a rectangle on the
// timeline: a run, a queued run's expected placement, a reservation, an outage or free time. A lane is one GPU's row.
import { count, gpuName, inLocalTime, listOf, money, span, when } from "../../format";
import type { WaitingJob } from "../../gangs";
import { sumOf } from "../../lists";
import type { LaneRun, Outage, QueueEntry } from "../../model";
import { youOr } from "../../people";
import { href, instanceHref } from "../../router";
import type { Area, Block, ChartNode, RunBlock } from "./blocks";

/** Stands in for the name of anything that's hidden because it belongs to another workspace. */
export const anotherWorkspace = "another workspace";

/** Formats GPU indexes, such as "GPU 3", "GPUs 0–3" or "GPUs 0, 1 and 5". */
export function gpuList(gpus: number[]): string {
  if (gpus.length === 1) return `GPU ${gpus[0]}`;

  const first = gpus[0];
  const last = gpus[gpus.length - 1];
  const isRange = gpus.length > 2 && last - first === gpus.length - 1;
  return isRange ? `GPUs ${first}–${last}` : `GPUs ${listOf(gpus.map(String))}`;
}

export const lanesIn = ({ lanes }: ChartNode, { first, last }: Area) => lanes.slice(first, last + 1);

/** Describes a node's GPUs, such as "8 × H100". If their types differ or are unknown, it only counts them. */
export function hardwareOf({ lanes }: ChartNode): string {
  const types = [...new Set(lanes.map(({ type }) => gpuName(type ?? "")))];
  const hasOneKnownType = types.length === 1 && lanes[0].type;
  return hasOneKnownType ? `${lanes.length} × ${types[0]}` : count(lanes.length, "GPU");
}

/** Describes the GPUs that a queued run needs, such as "2 × H100". For a multi-node job, it adds up all the ranks. */
export function needsOf({ ranks, resources: { gpu_count = 0, gpu_type: type } }: WaitingJob): string {
  const gpus = ranks * gpu_count;
  if (!gpus) return "no GPU";
  return type ? `${gpus}\u00a0×\u00a0${gpuName(type)}` : count(gpus, "GPU");
}

const outageNames: Record<string, string> = { broken: "Unhealthy", down: "Down", maintenance: "Maintenance" };

export const outageName = ({ kind, cause }: Outage) =>
  cause ? `${outageNames[kind]}: ${inLocalTime(cause)}` : outageNames[kind];

export function runName(run: LaneRun): string {
  if (run.hidden) return anotherWorkspace;

  // The server merges runs that are too short to see into one, and sets count.
  if (run.count && run.count > 1) return run.array || run.name || count(run.count, "short run");
  return run.name ?? "";
}

/** Returns the URL of a run's screen, or undefined if its instance was deleted or is in another workspace. */
export function runHref({ instance, array_id: array, kind }: LaneRun): string | undefined {
  const id = instance ?? array;
  return id && instanceHref({ id, kind: kind ?? "" });
}

export const entryHref = ({ instance }: QueueEntry) => (instance ? href(`instances/${instance}`) : undefined);

export function blockHref(block: Block): string | undefined {
  if (block.kind === "run") return runHref(block.run);
  if (block.kind === "expected") return entryHref(block.entry);
  return undefined;
}

export interface Description {
  name: string;
  user: string;
  place: string;
  time: string;
  cost: string;
  notes: string[];
}

/** Describes a block for its tooltip or table row. Fields that don't apply are empty. */
export function describe(block: Block, now: number): Description {
  const { node, from, to } = block;
  const at = (time: number) => when(time, now);
  const placeOf = (gpus: number[]) => `${gpuList(gpus)} on ${node.name}`;
  const defaults = { user: "", cost: "", notes: [] };

  switch (block.kind) {
    case "run":
      return describeRun(block, placeOf(block.run.gpus), now);

    case "expected": {
      const { entry } = block;
      const visibleName = block.count > 1 ? `${entry.array}, ${block.count} runs` : entry.name;
      const end = to < Infinity ? ` and end around ${at(to)}` : "";
      return {
        ...defaults,
        name: entry.hidden ? anotherWorkspace : visibleName,
        user: entry.user && youOr(entry.user),
        place: placeOf(entry.gpus ?? []),
        time: `expected to start around ${at(from)}${end}`,
        notes: entry.starts_at && entry.why ? [`Reason: ${inLocalTime(entry.why)}`] : [],
      };
    }

    case "reserved": {
      const { name, user, gpus } = block.reservation;
      return {
        ...defaults,
        name,
        user: user ? youOr(user) : "",
        place: placeOf(gpus),
        time: `reserved from ${at(from)} to ${at(to)}`,
      };
    }

    case "outage": {
      const { outage } = block;
      const notes = outage.cost_micro_usd ? [`${money(outage.cost_micro_usd)} of GPU time lost (not billed)`] : [];
      return {
        ...defaults,
        name: outageName(outage),
        place: placeOf(outage.gpus),
        time: to < Infinity ? `${at(from)} to ${at(to)}` : `since ${at(from)}`,
        notes: outage.kind === "maintenance" ? [] : notes,
      };
    }

    case "free": {
      const amount = block.slices ? count(block.slices, "slice") : count(block.last - block.first + 1, "GPU");
      return {
        ...defaults,
        name: `${amount} free`,
        place: placeOf(lanesIn(node, block).map(({ index }) => index)),
        time: to < Infinity ? `until ${at(to)}` : "nothing scheduled",
      };
    }
  }
}

/** The notes for runs that ended badly, keyed by phase. */
const endings: Record<string, string> = { failed: "Failed", lost: "Node lost" };

function describeRun(block: RunBlock, place: string, now: number): Description {
  const { run } = block;
  const runCount = run.count ?? 1;
  const isDeleted = !run.hidden && !runHref(run) && runCount === 1;
  const notes = [
    idleNote(run, now),
    sharingNote(run),
    runCount > 1 && `${runCount} short runs (zoom in to see each one)`,
    endings[run.phase ?? ""],
    isDeleted && "Instance deleted",
  ];

  return {
    name: runName(run),
    user: run.owner ? youOr(run.owner) : "",
    place,
    time: runPeriod(block, now),
    cost: run.cost_micro_usd ? money(run.cost_micro_usd) : "",
    notes: notes.filter((note): note is string => !!note),
  };
}

function runPeriod({ run, from, to }: RunBlock, now: number): string {
  if (run.until) return `${when(from, now)} to ${when(to, now)}`;

  const end = to < Infinity ? `until ${when(to, now)} at the latest` : "no end time";
  return `since ${when(from, now)}, ${end}`;
}

/** Says how long a run has been idle and what that cost, or returns "" if it never was. */
function idleNote(run: LaneRun, now: number): string {
  const spans = run.idle ?? [];
  const idleTime = sumOf(spans, ({ from, until }) => (until ? Date.parse(until) : now) - Date.parse(from));
  if (idleTime <= 0) return "";

  const isOneOngoingSpan = spans.length === 1 && !spans[0].until;
  const note = isOneOngoingSpan ? `Idle since ${when(spans[0].from, now)}` : `Idle for ${span(idleTime)}`;
  const cost = sumOf(spans, (idle) => idle.cost_micro_usd);
  return cost ? `${note}: ${money(cost)}` : note;
}

/** Says which part of a GPU a run has, or returns "" if it has whole GPUs. */
function sharingNote({ slice, fraction_milli }: LaneRun): string {
  if (slice) return `MIG slice ${slice}`;
  if (fraction_milli) return `${Math.round(fraction_milli / 10)}% of the GPU`;
  return "";
}
