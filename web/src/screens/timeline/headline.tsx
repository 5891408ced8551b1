// The answer to the first question: what is free, and what about my runs?
import type { ComponentChildren } from "preact";
import { Skeleton } from "../../components/placeholders";
import { count, when } from "../../format";
import { joinWaitingGangs } from "../../gangs";
import type { QueueEntry } from "../../model";
import { isMe } from "../../people";
import { href } from "../../router";
import { activeRuns, type Host } from "./blocks";
import { mostWaiting } from "./data";
import { countLanes, isLarge } from "./layout";
import { entryHref, runHref } from "./words";

interface Props {
  /** undefined until the first answer. */
  hosts: Host[] | undefined;
  hasFailed: boolean;
  queue: QueueEntry[];
  freeSlices: number;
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

function titleOf(hosts: Host[], slices: number): string {
  const [free, all] = [hosts.reduce((sum, host) => sum + host.free, 0), countLanes(hosts)];
  if (all === 0) return "No GPUs in this cluster";
  if (slices > 0)
    return `${free ? `${count(free, "GPU")} and ` : ""}${count(slices, "GPU slice")} free`;
  if (free === 0) return "No free GPUs";
  if (free === all) return all === 1 ? "1 GPU free" : `All ${all} GPUs free`;
  return `${isLarge(hosts) ? `${free} of ${all} GPUs` : count(free, "GPU")} free`;
}

export const Name = ({ to, children }: { to: string | undefined; children: ComponentChildren }) =>
  to ? (
    <a href={to}>
      <b>{children}</b>
    </a>
  ) : (
    <b>{children}</b>
  );

function ownSentence(hosts: Host[], queue: QueueEntry[], now: number) {
  const running = activeRuns(hosts).filter(({ owner }) => isMe(owner));
  const waiting = joinWaitingGangs(queue).filter(({ user }) => isMe(user));
  if (running.length + waiting.length === 0) return undefined;
  const [run] = running;
  const next =
    waiting.filter((entry) => entry.starts_at).sort((a, b) => Date.parse(a.starts_at!) - Date.parse(b.starts_at!))[0] ?? waiting[0];
  const gpus = count(
    running.reduce((sum, { gpus }) => sum + gpus.length, 0),
    running.every(({ fraction_milli }) => fraction_milli) ? "shared GPU" : "GPU",
  );
  const name = running.length === 1 && <Name to={runHref(run)}>{run.name}</Name>;
  if (!next && !name)
    return (
      <>
        Your <b>{running.length} runs</b> are using {gpus}.
      </>
    );
  if (!next)
    return (
      <>
        Your run {name} is using {gpus}
        {run.ends_by && (
          <>
            {" "}
            until <b>{when(run.ends_by, now)}</b>
          </>
        )}
        .
      </>
    );
  const start = !next.starts_at ? (
    "is queued (no estimated start)"
  ) : Date.parse(next.starts_at) <= now ? (
    "is about to start"
  ) : (
    <>
      should start around <b>{when(next.starts_at, now)}</b>
    </>
  );
  const more = waiting.length - 1;
  return (
    <>
      Your run <Name to={entryHref(next)}>{next.name}</Name> {start}
      {more > 0 && `, with ${more} more queued`}
      {run && (name ? <>. {name} is running</> : `. Your ${running.length} active runs are using ${gpus}`)}.
    </>
  );
}

function clusterSentence(hosts: Host[], queue: QueueEntry[], now: number) {
  if (hosts.length === 0)
    return (
      <>
        CPU-only runs are listed under <a href={href("instances")}>Instances</a> and <a href={href("jobs")}>Jobs</a>.
      </>
    );
  const freeUntil = ({ blocks }: Host) => Math.min(...blocks.filter(({ kind }) => kind === "free").map(({ to }) => to));
  const [whole] =
    hosts.length > 1 ? hosts.filter(({ free, lanes }) => free === lanes.length).sort((a, b) => freeUntil(b) - freeUntil(a) || 0) : [];
  const running = activeRuns(hosts);
  const ends = running.flatMap(({ ends_by }) => (ends_by ? [Date.parse(ends_by)] : []));
  const waiting = joinWaitingGangs(queue).length;
  const waits = waiting > 0 && (
    <>
      <b>
        {queue.length >= mostWaiting && "At least "}
        {count(waiting, "run")}
      </b>{" "}
      {waiting === 1 ? "is" : "are"} queued.
    </>
  );
  if (running.length === 0) return waits || "No GPU runs are active or queued.";
  if (whole)
    return (
      <>
        <b>{whole.name}</b> is completely free
        {freeUntil(whole) < Infinity && (
          <>
            {" "}
            until <b>{when(freeUntil(whole), now)}</b>
          </>
        )}
        . {waits}
      </>
    );
  if (!waits && ends.length > 0 && !hosts.some(({ free }) => free))
    return (
      <>
        The next run to finish will end by <b>{when(Math.min(...ends), now)}</b>. The queue is empty.
      </>
    );
  return (
    <>
      {count(running.length, "run")} {running.length === 1 ? "is" : "are"} using GPUs. {waits || "The queue is empty."}
    </>
  );
}
