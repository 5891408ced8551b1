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
  hosts: ChartNode[] | undefined;
  hasFailed: boolean;
  queue: QueueEntry[];
  freeSlices: number;
  /** Whether nothing has run on the cluster yet. */
  isNew: boolean;
  now: number;
}

export function Headline({ hosts, hasFailed, queue, freeSlices, isNew, now }: Props) {
  if (!hosts) {
    return (
      <div class="headline">
        <h1>{hasFailed ? "Timeline" : <Skeleton width={220} />}</h1>
        <p>{hasFailed ? "Couldn't load GPU usage." : <Skeleton width={300} />}</p>
      </div>
    );
  }

  return (
    <div class="headline">
      <h1>{titleOf(hosts, freeSlices)}</h1>
      <p>{isNew ? "No runs yet." : (ownSentence(hosts, queue, now) ?? clusterSentence(hosts, queue, now))}</p>
    </div>
  );
}

function titleOf(hosts: ChartNode[], slices: number): string {
  const free = sumOf(hosts, (host) => host.free);
  const all = countLanes(hosts);
  if (all === 0) return "No GPUs in this cluster";

  if (slices > 0) {
    const freeSlices = `${count(slices, "GPU slice")} free`;
    return free ? `${count(free, "GPU")} and ${freeSlices}` : freeSlices;
  }

  if (free === 0) return "No free GPUs";
  if (free === all) return all === 1 ? "1 GPU free" : `All ${all} GPUs free`;
  return isLarge(hosts) ? `${free} of ${all} GPUs free` : `${count(free, "GPU")} free`;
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
function ownSentence(hosts: ChartNode[], queue: QueueEntry[], now: number) {
  const running = activeRuns(hosts).filter(({ owner }) => isMe(owner));
  const waiting = joinWaitingGangs(queue).filter(({ user }) => isMe(user));
  if (waiting.length === 0) return running.length > 0 ? runningSentence(running, now) : undefined;

  // Lead with the queued run that's expected to start first.
  const scheduled = waiting
    .filter((entry) => entry.starts_at)
    .sort((a, b) => Date.parse(a.starts_at!) - Date.parse(b.starts_at!));
  const next = scheduled[0] ?? waiting[0];
  const more = waiting.length - 1;

  return (
    <>
      Your run <Name to={entryHref(next)}>{next.name}</Name> {startPhrase(next, now)}
      {more > 0 && `, with ${more} more queued`}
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

/** Returns when the first of a node's free GPUs stops being free. */
function freeUntil({ blocks }: ChartNode): number {
  const ends = blocks.filter(({ kind }) => kind === "free").map(({ to }) => to);
  return Math.min(...ends);
}

/** Returns the completely free node that will stay free the longest, if there is one. */
function longestFreeNode(hosts: ChartNode[]): ChartNode | undefined {
  const completelyFree = hosts.filter(({ free, lanes }) => free === lanes.length);
  completelyFree.sort((a, b) => freeUntil(b) - freeUntil(a) || 0); // Infinity minus Infinity is NaN
  return completelyFree[0];
}

/** Describes the cluster as a whole, for users who have no runs of their own. */
function clusterSentence(hosts: ChartNode[], queue: QueueEntry[], now: number) {
  if (hosts.length === 0) {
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

  const running = activeRuns(hosts);
  if (running.length === 0) return queueSentence || "No GPU runs are active or queued.";

  const freeNode = hosts.length > 1 ? longestFreeNode(hosts) : undefined;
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

  const isFull = !hosts.some(({ free }) => free);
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
