// The home screen's headline, which says how many GPUs are free and how the user's own runs are doing.
import type { ComponentChildren } from "preact";
import { Skeleton } from "../../components/placeholders";
import { count, when } from "../../format";
import { joinWaitingGangs } from "../../gangs";
import { sumOf } from "../../lists";
import type { LaneRun, QueueEntry } from "../../model";
import { isMe } from "../../people";
import { href } from "../../router";
import { activeRuns, type ChartNode } from "./blocks";
import { maxWaiting } from "./data";
import { countLanes, isLarge } from "./layout";
import { entryHref, runHref } from "./words";

interface Props {
  /** The nodes, or undefined while they're loading. */
  nodes: ChartNode[] | undefined;
  hasFailed: boolean;
  queue: QueueEntry[];
  /** The number of free MIG slices, which are partitions of a GPU. */
  freeSlices: number;
  /** Whether nothing has run on the cluster yet. */
  isNew: boolean;
  now: number;
}

export function Headline({ nodes, hasFailed, queue, freeSlices, isNew, now }: Props) {
  if (!nodes) {
    return (
      <div class="headline">
        <h1>{hasFailed ? "Timeline" : <Skeleton width={220} />}</h1>
        <p>{hasFailed ? "Couldn't load GPU usage." : <Skeleton width={300} />}</p>
      </div>
    );
  }

  return (
    <div class="headline">
      <h1>{titleOf(nodes, freeSlices)}</h1>
      <p>{isNew ? "No runs yet." : (ownSentence(nodes, queue, now) ?? clusterSentence(nodes, queue, now))}</p>
    </div>
  );
}

function titleOf(nodes: ChartNode[], slices: number): string {
  const free = sumOf(nodes, (node) => node.free);
  const total = countLanes(nodes); // each GPU has one lane on the timeline
  if (total === 0) return "No GPUs in this cluster";

  if (slices > 0) {
    const freeSlices = `${count(slices, "GPU slice")} free`;
    return free ? `${count(free, "GPU")} and ${freeSlices}` : freeSlices;
  }

  if (free === 0) return "No free GPUs";
  if (free === total) return total === 1 ? "1 GPU free" : `All ${total} GPUs free`;
  return isLarge(nodes) ? `${free} of ${total} GPUs free` : `${count(free, "GPU")} free`;
}

/** Shows a name in bold, as a link if there's somewhere to go. */
export const Name = ({ to, children }: { to: string | undefined; children: ComponentChildren }) =>
  to ? (
    <a href={to}>
      <b>{children}</b>
    </a>
  ) : (
    <b>{children}</b>
  );

/** Describes the user's own active and queued runs. Returns undefined if they have none. */
function ownSentence(nodes: ChartNode[], queue: QueueEntry[], now: number) {
  const running = activeRuns(nodes).filter(({ owner }) => isMe(owner));

  // A gang is a multi-node job, whose members count as one queued run.
  const waiting = joinWaitingGangs(queue).filter(({ user }) => isMe(user));
  if (waiting.length === 0) return running.length > 0 ? runningSentence(running, now) : undefined;

  // Lead with the queued run that's expected to start first.
  const scheduled = waiting
    .filter((entry) => entry.starts_at)
    .sort((a, b) => Date.parse(a.starts_at!) - Date.parse(b.starts_at!));
  const next = scheduled[0] ?? waiting[0];
  const otherCount = waiting.length - 1;

  return (
    <>
      Your run <Name to={entryHref(next)}>{next.name}</Name> {startPhrase(next, now)}
      {otherCount > 0 && `, with ${otherCount} more queued`}
      {running.length === 1 && <>. {runLink(running[0])} is running</>}
      {running.length > 1 && `. Your ${running.length} active runs are using ${gpusUsedBy(running)}`}.
    </>
  );
}

/** Describes the user's active runs, for when they have nothing queued. */
function runningSentence(running: LaneRun[], now: number) {
  if (running.length > 1) {
    return (
      <>
        Your <b>{running.length} runs</b> are using {gpusUsedBy(running)}.
      </>
    );
  }

  const [run] = running;
  return (
    <>
      Your run {runLink(run)} is using {gpusUsedBy(running)}
      {run.ends_by && (
        <>
          {" "}
          until <b>{when(run.ends_by, now)}</b>
        </>
      )}
      .
    </>
  );
}

const runLink = (run: LaneRun) => <Name to={runHref(run)}>{run.name}</Name>;

function gpusUsedBy(runs: LaneRun[]): string {
  const gpus = sumOf(runs, (run) => run.gpus.length);
  const areAllShared = runs.every(({ fraction_milli }) => fraction_milli);
  return count(gpus, areAllShared ? "shared GPU" : "GPU");
}

function startPhrase({ starts_at }: QueueEntry, now: number) {
  if (!starts_at) return "is queued (no estimated start)";
  if (Date.parse(starts_at) <= now) return "is about to start";
  return (
    <>
      should start around <b>{when(starts_at, now)}</b>
    </>
  );
}

/** Returns the earliest time at which one of a node's free GPUs is scheduled to be used, or Infinity if none is. */
function freeUntil({ blocks }: ChartNode): number {
  const ends = blocks.filter(({ kind }) => kind === "free").map(({ to }) => to);
  return Math.min(...ends);
}

/** Returns the completely free node that will stay free the longest, if there is one. */
function longestFreeNode(nodes: ChartNode[]): ChartNode | undefined {
  const completelyFree = nodes.filter(({ free, lanes }) => free === lanes.length);
  completelyFree.sort((a, b) => freeUntil(b) - freeUntil(a) || 0); // "|| 0" because Infinity minus Infinity is NaN
  return completelyFree[0];
}

/** Describes the cluster as a whole, for users who have no runs of their own. */
function clusterSentence(nodes: ChartNode[], queue: QueueEntry[], now: number) {
  if (nodes.length === 0) {
    return (
      <>
        CPU-only runs are listed under <a href={href("instances")}>Instances</a> and <a href={href("jobs")}>Jobs</a>.
      </>
    );
  }

  const waiting = joinWaitingGangs(queue).length;
  const queueSentence = waiting > 0 && (
    <>
      <b>
        {queue.length >= maxWaiting && "At least "}
        {count(waiting, "run")}
      </b>{" "}
      {waiting === 1 ? "is" : "are"} queued.
    </>
  );

  const running = activeRuns(nodes);
  if (running.length === 0) return queueSentence || "No GPU runs are active or queued.";

  const freeNode = nodes.length > 1 ? longestFreeNode(nodes) : undefined;
  if (freeNode) {
    return (
      <>
        <b>{freeNode.name}</b> is completely free
        {freeUntil(freeNode) < Infinity && (
          <>
            {" "}
            until <b>{when(freeUntil(freeNode), now)}</b>
          </>
        )}
        . {queueSentence}
      </>
    );
  }

  const isFull = !nodes.some(({ free }) => free);
  const ends = running.flatMap(({ ends_by }) => (ends_by ? [Date.parse(ends_by)] : []));
  if (isFull && waiting === 0 && ends.length > 0) {
    return (
      <>
        The next run to finish will end by <b>{when(Math.min(...ends), now)}</b>. The queue is empty.
      </>
    );
  }

  return (
    <>
      {count(running.length, "run")} {running.length === 1 ? "is" : "are"} using GPUs.{" "}
      {queueSentence || "The queue is empty."}
    </>
  );
}
