// What the timeline says about a block, in labels, in the tooltip and in the table.
import { count, gpuName, inLocalTime, listOf, money, span, when } from "../../format";
import type { WaitingJob } from "../../gangs";
import type { LaneRun, Outage, QueueEntry } from "../../model";
import { youOr } from "../../people";
import { href, instanceHref } from "../../router";
import type { Area, Block, Host, RunBlock } from "./blocks";

export const anotherWorkspace = "another workspace";

/** Returns a text such as "GPU 3", "GPUs 0 to 3" or "GPUs 0, 1 and 5". */
export function gpuList(gpus: number[]): string {
  if (gpus.length === 1) return `GPU ${gpus[0]}`;
  const last = gpus[gpus.length - 1];
  return `GPUs ${gpus.length > 2 && last - gpus[0] === gpus.length - 1 ? `${gpus[0]}–${last}` : listOf(gpus.map(String))}`;
}

export const lanesIn = ({ lanes }: Host, { first, last }: Area) => lanes.slice(first, last + 1);

/** Returns a text such as "8 × H100". */
export function hardwareOf({ lanes }: Host): string {
  const types = new Set(lanes.map(({ type }) => gpuName(type ?? "")));
  return types.size === 1 && lanes[0].type ? `${lanes.length} × ${[...types][0]}` : count(lanes.length, "GPU");
}

/** Returns what a waiting run or a whole gang needs, such as "2 × H100". */
export function needsOf({ ranks, resources: { gpu_count = 0, gpu_type: type } }: WaitingJob): string {
  const gpus = ranks * gpu_count;
  if (!gpus) return "no GPU";
  return type ? `${gpus}\u00a0×\u00a0${gpuName(type)}` : count(gpus, "GPU");
}

const outageNames: Record<string, string> = { broken: "Unhealthy", down: "Down", maintenance: "Maintenance" };
export const outageName = ({ kind, cause }: Outage) => (cause ? `${outageNames[kind]}: ${inLocalTime(cause)}` : outageNames[kind]);

export const runName = (run: LaneRun) =>
  run.hidden ? anotherWorkspace : run.count && run.count > 1 ? run.array || run.name || count(run.count, "short run") : (run.name ?? "");

/** Returns the address of the screen of a run. A deleted instance and a run of another workspace have no screen. */
export function runHref({ instance, array_id: array, kind }: LaneRun): string | undefined {
  const id = instance ?? array;
  return id && instanceHref({ id, kind: kind ?? "" });
}

export const entryHref = ({ instance }: QueueEntry) => (instance ? href(`instances/${instance}`) : undefined);

export const blockHref = (block: Block) =>
  block.kind === "run" ? runHref(block.run) : block.kind === "expected" ? entryHref(block.entry) : undefined;

export interface Description {
  name: string;
  user: string;
  place: string;
  time: string;
  cost: string;
  notes: string[];
}

export function describe(block: Block, now: number): Description {
  const { host, from, to } = block;
  const at = (time: number) => when(time, now);
  const placeOf = (gpus: number[]) => `${gpuList(gpus)} on ${host.name}`;
  const plain = { user: "", cost: "", notes: [] };
  switch (block.kind) {
    case "run":
      return describeRun(block, placeOf(block.run.gpus), now);
    case "expected": {
      const { entry } = block;
      const name = entry.hidden ? anotherWorkspace : block.count > 1 ? `${entry.array}, ${block.count} runs` : entry.name;
      const time = `expected to start around ${at(from)}${to < Infinity ? ` and end around ${at(to)}` : ""}`;
      return {
        ...plain,
        name,
        user: entry.user && youOr(entry.user),
        place: placeOf(entry.gpus ?? []),
        time,
        notes: entry.starts_at && entry.why ? [`Reason: ${inLocalTime(entry.why)}`] : [],
      };
    }
    case "reserved": {
      const { name, user, gpus } = block.reservation;
      return { ...plain, name, user: user ? youOr(user) : "", place: placeOf(gpus), time: `reserved from ${at(from)} to ${at(to)}` };
    }
    case "outage": {
      const { outage } = block;
      const notes = outage.cost_micro_usd ? [`${money(outage.cost_micro_usd)} of GPU time lost (not billed)`] : [];
      return {
        ...plain,
        name: outageName(outage),
        place: placeOf(outage.gpus),
        time: to < Infinity ? `${at(from)} to ${at(to)}` : `since ${at(from)}`,
        notes: outage.kind === "maintenance" ? [] : notes,
      };
    }
    case "free": {
      const name = `${block.slices ? count(block.slices, "slice") : count(block.last - block.first + 1, "GPU")} free`;
      return {
        ...plain,
        name,
        place: placeOf(lanesIn(host, block).map(({ index }) => index)),
        time: to < Infinity ? `until ${at(to)}` : "nothing scheduled",
      };
    }
  }
}

const endings: Record<string, string> = { failed: "Failed", lost: "Node lost" };

function describeRun({ run, from, to }: RunBlock, place: string, now: number): Description {
  const idleSpans = run.idle ?? [];
  const idleNow = idleSpans.find(({ until }) => !until);
  const idleTime = idleSpans.reduce((sum, idle) => sum + (idle.until ? Date.parse(idle.until) : now) - Date.parse(idle.from), 0);
  const idleCost = idleSpans.reduce((sum, idle) => sum + (idle.cost_micro_usd ?? 0), 0);
  const notes = [
    idleTime > 0 &&
      `Idle ${idleNow && idleSpans.length === 1 ? `since ${when(idleNow.from, now)}` : `for ${span(idleTime)}`}${idleCost ? `: ${money(idleCost)}` : ""}`,
    run.slice ? `MIG slice ${run.slice}` : run.fraction_milli && `${Math.round(run.fraction_milli / 10)}% of the GPU`,
    (run.count ?? 1) > 1 && `${run.count} short runs (zoom in to see each one)`,
    endings[run.phase ?? ""],
    !run.hidden && !runHref(run) && (run.count ?? 1) === 1 && "Instance deleted",
  ];
  return {
    name: runName(run),
    user: run.owner ? youOr(run.owner) : "",
    place,
    time: run.until
      ? `${when(from, now)} to ${when(to, now)}`
      : `since ${when(from, now)}, ${to < Infinity ? `until ${when(to, now)} at the latest` : "no end time"}`,
    cost: run.cost_micro_usd ? money(run.cost_micro_usd) : "",
    notes: notes.filter((note): note is string => !!note),
  };
}
