// What an instance is doing and what comes next, in words.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { berth, withWorkspace } from "../../commands";
import { Command } from "../../components/basics";
import { GiveMore, Retention } from "../../components/lifecycle";
import { NotifyMe } from "../../components/notify";
import { State } from "../../components/parts";
import { Fix, isBudget, lentText, resourcesInUse, Status } from "../../components/status";
import { cores, count, listOf, percent, size, span, when } from "../../format";
import { now } from "../../live";
import { mayChange } from "../../me";
import type { Instance, QueueEntry } from "../../model";
import { isMe } from "../../people";
import { Asked } from "../money/ask";
import { type Details, isLive, isNotebook } from "./details";
import type { End } from "./end";
import { clause, isStoppedByUser, sentence } from "./events";
import { Keep } from "./keep";

interface HeadlineProps {
  instance: Instance;
  details: Details;
}

const isHostLost = ({ reason, latest_run }: Instance) => reason === "node_unreachable" || latest_run?.phase === "lost";

/** The state beside the title. */
export function StateBadge({ instance, details: { idleSince } }: HeadlineProps) {
  const isIdle = idleSince && isLive(instance);
  if (isHostLost(instance)) return <State kind="failed">Host lost</State>;
  return isIdle ? <State kind="idle">Idle for {span(now.value - idleSince)}</State> : <Status instance={instance} />;
}

const at = (time: string | number | undefined) => <b>{when(time)}</b>;

/** The sentence below the title, with the offers that belong to the state. */
export function Headline({ instance, details, onChange }: HeadlineProps & { onChange: () => void }) {
  const isKeeping = useSignal(false);
  const { end, run } = details;
  const runs = instance.status === "RUNNING" && isLive(instance) && !isHostLost(instance);
  const canKeep =
    runs &&
    mayChange(instance) &&
    !instance.array &&
    !!(run?.spec?.idle_timeout_seconds || run?.spec?.max_duration_seconds || instance.to_be_deleted_at);
  const isAwaited =
    isMe(instance.owner) && isLive(instance) && !instance.array && (instance.kind === "job" || instance.latest_run?.phase === "pending");
  return (
    <>
      {describe(instance, details)} {end && (runs || end.cause === "deletion" || end.cause === "start") && describeEnd(end)}{" "}
      {canKeep && (
        <button type="button" class="link" onClick={() => (isKeeping.value = true)}>
          Keep it until…
        </button>
      )}{" "}
      {isAwaited && <NotifyMe text={instance.kind === "job" ? undefined : "Tell me when it starts"} />}
      {isKeeping.value && <Keep instance={instance} details={details} onChange={onChange} onClose={() => (isKeeping.value = false)} />}
    </>
  );
}

function describe(instance: Instance, { idleSince, queue, run: full }: Details): ComponentChildren {
  const { owner, kind, reason, status, latest_run: run } = instance;
  const it = `${isMe(owner) ? "Your" : `${owner}'s`} ${kind === "job" ? "job" : isNotebook(instance) ? "notebook" : "instance"}`;
  const why = clause(instance.cause ?? instance.message, instance); // a button offers the remedy
  const host = <b>{run?.node_name ?? "its host"}</b>;
  const gpus = resourcesInUse(instance).gpu_count ?? 0;
  if (status === "DELETED") return `${it} is being deleted.`;
  if (!run)
    return instance.attempts || reason !== "never_started"
      ? `${it}: ${why}`
      : `${it} hasn't been started yet, and costs nothing until then.`;
  if (reason === "node_unreachable")
    return (
      <>
        {it} is out of reach: {why}
      </>
    );
  if (run.phase === "lost")
    return (
      <>
        {it} was lost with its host at {at(run.ended_at)}: {why}
      </>
    );
  if (run.phase === "failed")
    return (
      <>
        {it} failed at {at(run.ended_at)}: {why}
      </>
    );
  if (run.phase === "succeeded")
    return (
      <>
        {it} ended at {at(run.ended_at)} without an error.
      </>
    );
  if (run.phase === "stopped") {
    const cause = clause(full?.stop_message || instance.message, instance);
    const files = instance.volume ? " Its files are kept." : "";
    return isStoppedByUser(reason, instance) ? (
      <>
        {it} was {cause.slice(0, -1)} at {at(run.ended_at)}.{files}
      </>
    ) : (
      <>
        {it} was stopped at {at(run.ended_at)}: {cause}
      </>
    );
  }
  if (reason === "restarting") return `${it} starts again as soon as its programs have ended.`;
  if (!isLive(instance) || run.phase === "stopping") return `${it} is stopping. Its files are kept.`;
  if (reason === "dependency_failed") return `${it} can't start: ${why}`;
  if (run.phase === "pending") return queue?.position ? describeWait(it, queue, instance) : `${it} waits: ${why}`;
  if (status === "PENDING")
    return (
      <>
        {it} is starting on {host}: {run.pull_percent === undefined ? why : `it has ${percent(run.pull_percent / 100)} of its image.`}
      </>
    );
  if (idleSince)
    return (
      <>
        {it} holds {gpus === 1 ? "a GPU" : count(gpus, "GPU")} that nobody has used since {at(idleSince)}.
      </>
    );
  return (
    <>
      {it} has been running on {host} since {at(run.started_at)}
      {gpus > 0 && `, with ${count(gpus, "GPU")}`}.
    </>
  );
}

function describeWait(it: string, queue: QueueEntry, instance: Instance) {
  const place = queue.position === 1 ? <b>next</b> : <b>number {queue.position}</b>;
  if (!queue.starts_at)
    return (
      <>
        {it} is {place} in the queue. Its start isn't known, because {clause(queue.unknown_because, instance)}
      </>
    );
  const start = Date.parse(queue.starts_at) <= now.value ? "any moment now" : <>at about {at(queue.starts_at)}</>;
  return (
    <>
      {it} is {place} in the queue. It starts {start}
      {queue.why ? `, ${clause(queue.why, instance)}` : "."}
    </>
  );
}

function describeEnd({ at, cause, isForecast }: End): string {
  const time = `${isForecast ? "about " : ""}${when(at)}`;
  if (cause === "deletion") return `It is deleted at ${time}.`;
  if (cause === "start") return `It gives up at ${time}.`;
  if (cause === "lost host") return `It stops at ${time} unless its host is back.`;
  if (cause === "drain") return `It stops at ${time} for maintenance.`;
  return `${cause === "time limit" ? "It reaches its time limit" : "It stops"} at ${time} and keeps its files.`;
}

/** Reasons of a running instance about which the sentence says all. */
const usualReasons = ["running", "stopping", "node_unreachable"];

interface RemarksProps {
  instance: Instance;
  queue?: QueueEntry;
  onChange: () => void;
}

/** What the user should know or can do, beyond the sentence. */
export function Remarks({ instance, queue, onChange }: RemarksProps) {
  const { price, remedy, warnings = [], workspace } = instance;
  const told = warnings?.filter(({ reason }) => !["idle_timeout", "max_duration", "lifetime"].includes(reason)) ?? [];
  const hasProblem =
    instance.status === "RUNNING" &&
    !instance.job_array &&
    (!usualReasons.includes(instance.reason) || instance.latest_run?.has_program_error);
  return (
    <div class="remarks">
      {hasProblem && <p class="warn">{sentence(instance.cause ?? instance.message, instance)}</p>}
      {remedy && mayChange(instance) && (
        <div class="buttons">
          <GiveMore instance={instance} onChange={onChange} /> <Command text={withWorkspace(workspace, remedy.command)} />
        </div>
      )}
      {told.map(({ reason, message, command, ends_at, fix }) => (
        <p key={reason} class="warn">
          It ends at {when(ends_at)}: {clause(message, instance)} {!command && <Fix workspace={workspace} fix={fix} />}
        </p>
      ))}
      {price?.paid_until && !told.some(({ reason }) => isBudget(reason)) && (
        <p>
          At about {when(price.paid_until)}, {price.budget} is used up. <Fix workspace={workspace} fix={price.fix} />
        </p>
      )}
      {price?.note && <p>{sentence(price.note, instance)}</p>}
      {instance.asked && (
        <p>
          <Asked instance={instance} />
        </p>
      )}
      {instance.in_the_way && <p class="warn">{sentence(instance.in_the_way, instance)}</p>}
      {instance.lent && !told.length && <p>{lentText}</p>}
      <NextStart instance={instance} />
      <Retention instance={instance} onChange={onChange} />
      {queue?.position && <Obstacles instance={instance} queue={queue} />}
    </div>
  );
}

/** The runs that must end before a waiting run, and what would help. */
function Obstacles({ instance, queue }: { instance: Instance; queue: QueueEntry }) {
  const changed = { ...instance, name: queue.array ?? instance.name };
  const runs =
    queue.in_the_way?.map(
      ({ name, owner, holds, node, ends_by }) =>
        `${name ? `${name} of ${owner}` : "a run of another workspace"} (${holds} on ${node}, ${ends_by ? `until ${when(ends_by)}` : "no known end"})`,
    ) ?? [];
  return (
    <>
      {runs.length > 0 && <p>It waits for {listOf(runs.length > 4 ? [...runs.slice(0, 3), `${runs.length - 3} more runs`] : runs)}.</p>}
      {mayChange(instance) &&
        queue.advice?.map(({ flags, starts_at }) => (
          <p key={flags}>
            With this change it would start {starts_at ? `at about ${when(starts_at)}` : "now"}:{" "}
            <Command text={berth("set", changed, flags)} />
          </p>
        ))}
      {mayChange(instance) && !queue.starts_at && runs.length > 0 && queue.on_wait !== "ask" && (
        <p>
          You can ask the owners to make room: <Command text={berth("set", changed, "--on-wait ask")} />
        </p>
      )}
    </>
  );
}

const seconds = (count: number) => (count ? span(count * 1000) : "none");

/** The formats of the settings with a unit, by flag. */
const formats: Record<string, (value: number) => string> = {
  memory: size,
  storage: size,
  "gpu-memory": size,
  "shm-size": size,
  cpus: cores,
  "gpu-share": (milli) => percent(milli / 1000),
  "max-duration": seconds,
  "idle-timeout": seconds,
  "idle-warn": seconds,
  "stop-grace": seconds,
  "failover-after": seconds,
};

/** The settings that the active run doesn't have yet. */
function NextStart({ instance }: { instance: Instance }) {
  if (!instance.next_start?.length) return null;
  const changes = instance.next_start.map(({ flag, item, has, wants }) => {
    const text = (value: unknown) => (typeof value === "number" && formats[flag] ? formats[flag](value) : String(value ?? "") || "none");
    return item ? `${flag} ${item}` : `${flag} ${text(has)} → ${text(wants)}`;
  });
  return (
    <p role="status">
      At the next start: {changes.join(", ")}.{" "}
      {mayChange(instance) &&
        (instance.group ? "A restart of the whole gang applies the changes." : "Restart applies the changes, and keeps the files.")}
    </p>
  );
}
