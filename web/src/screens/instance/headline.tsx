// The headline of the instance screen, which says what the instance is doing and what happens next. Most of the text
// describes the latest run, which is the most recent start of the instance.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { State } from "../../components/badges";
import { NotifyMe } from "../../components/notify";
import { isSleeping, resourcesInUse, Status } from "../../components/status";
import { count, percent, span, when } from "../../format";
import { countRunGpus, isPart, nodeNames } from "../../gangs";
import { now } from "../../live";
import { canChange } from "../../me";
import type { Instance, QueueEntry } from "../../model";
import { isMe } from "../../people";
import { type Details, isLive, isNotebook } from "./details";
import type { End } from "./end";
import { clause, isStoppedByUser, phrase, sentence } from "./events";
import { Keep } from "./keep-running";

interface HeadlineProps {
  instance: Instance;
  details: Details;
}

const isNodeLost = ({ reason, latest_run }: Instance) => reason === "node_unreachable" || latest_run?.phase === "lost";

/** The status badge next to the title. */
export function StateBadge({ instance, details: { idleSince } }: HeadlineProps) {
  const isIdle = idleSince && isLive(instance);
  if (isNodeLost(instance)) return <State kind="failed">Node lost</State>;
  return isIdle ? <State kind="idle">Idle for {span(now.value - idleSince)}</State> : <Status instance={instance} />;
}

/** Renders a time in bold. */
const boldTime = (time: string | number | undefined) => <b>{when(time)}</b>;

/** The sentence below the title, followed by the actions that make sense in this state. */
export function Headline({ instance, details, onChange }: HeadlineProps & { onChange: () => void }) {
  const isDialogOpen = useSignal(false);
  const { end, run } = details;
  const isRunning = instance.status === "RUNNING" && isLive(instance) && !isNodeLost(instance);

  // Deletion and the start timeout also apply to an instance that isn't running.
  const showsEnd = end && (isRunning || end.cause === "deletion" || end.cause === "start");

  // "Keep running" postpones these limits. It isn't offered for a job that is part of a job array or a gang (isPart).
  const hasLimit = !!(run?.spec?.idle_timeout_seconds || run?.spec?.max_duration_seconds || instance.to_be_deleted_at);
  const canKeep = isRunning && canChange(instance) && !isPart(instance) && hasLimit;

  const isJobOrQueued = instance.kind === "job" || instance.latest_run?.phase === "pending";
  const canNotify = isMe(instance.owner) && isLive(instance) && !isPart(instance) && isJobOrQueued;

  return (
    <>
      {describe(instance, details)} {showsEnd && describeEnd(end, instance)}{" "}
      {canKeep && (
        <button type="button" class="link" onClick={() => (isDialogOpen.value = true)}>
          Keep running…
        </button>
      )}{" "}
      {canNotify && <NotifyMe text={instance.kind === "job" ? undefined : "Notify me when it starts"} />}
      {isDialogOpen.value && (
        <Keep instance={instance} details={details} onChange={onChange} onClose={() => (isDialogOpen.value = false)} />
      )}
    </>
  );
}

function nounOf(instance: Instance): string {
  if (instance.kind === "job") return "job";
  if (instance.service) return "service";
  if (isNotebook(instance)) return "notebook";
  return "instance";
}

/** The phrases that the descriptions below are built from. */
interface Phrases {
  /** Such as "Your job". */
  subject: string;
  /** The reason for the instance's status, to follow a colon. */
  why: string;
}

/** Describes the instance's current state. */
function describe(instance: Instance, details: Details): ComponentChildren {
  const whose = isMe(instance.owner) ? "Your" : `${instance.owner}'s`;
  const phrases = {
    subject: `${whose} ${nounOf(instance)}`,
    // The full message also suggests a remedy. A button already offers that remedy, so prefer the shorter cause.
    why: clause(instance.cause ?? instance.message, instance),
  };

  // A state of the instance as a whole matters more than the phase of its latest run.
  return (
    describeInstanceState(instance, phrases) ??
    describeEndedRun(instance, details, phrases) ??
    describeCurrentRun(instance, details, phrases)
  );
}

/**
 * Describes an instance that is deleted, asleep or unreachable, is a stopped service, is a setup past its commands, or
 * has no run. Returns undefined for any other instance.
 */
function describeInstanceState(instance: Instance, { subject, why }: Phrases): ComponentChildren {
  const { reason, status, latest_run: run } = instance;

  if (status === "DELETED") return `${subject} is being deleted.`;
  if (isSleeping(instance)) {
    return (
      <>
        {subject} has been asleep since {boldTime(instance.since)}: {why}
      </>
    );
  }
  if (instance.service && run && status === "STOPPED") {
    return `${subject} is stopped (${phrase(instance.message, instance)}). Requests won't start it.`;
  }
  if (!run) {
    const isNeverStarted = reason === "never_started" && !instance.attempts;
    return isNeverStarted ? `${subject} hasn't been started. It costs nothing until it runs.` : `${subject}: ${why}`;
  }

  // A setup's run has ended by the time its image is saved, but the job hasn't.
  if (reason === "saving_image") return `${subject} has run its commands, and is ${why}`;
  if (reason === "save_failed") return `${subject} has run its commands, but its ${why}`;

  if (reason === "node_unreachable") {
    return (
      <>
        {subject} is unreachable: {why}
      </>
    );
  }
  return undefined;
}

/** Describes how the latest run ended, or returns undefined if it hasn't. The instance must have a run. */
function describeEndedRun(instance: Instance, details: Details, { subject, why }: Phrases): ComponentChildren {
  const run = instance.latest_run!;
  if (run.phase === "lost") {
    return (
      <>
        {subject} lost its node at {boldTime(run.ended_at)}: {why}
      </>
    );
  }
  if (run.phase === "failed") {
    return (
      <>
        {subject} failed at {boldTime(run.ended_at)}: {why}
      </>
    );
  }
  if (run.phase === "succeeded") {
    return (
      <>
        {subject} finished successfully at {boldTime(run.ended_at)}.
      </>
    );
  }
  if (run.phase === "stopped") {
    const cause = details.run?.stop_message || instance.message;
    const files = instance.volume ? " Its files are kept." : "";
    return isStoppedByUser(instance.reason, instance) ? (
      <>
        {subject} stopped at {boldTime(run.ended_at)} ({cause}).{files}
      </>
    ) : (
      <>
        {subject} was stopped at {boldTime(run.ended_at)}: {clause(cause, instance)}
      </>
    );
  }
  return undefined;
}

/** Describes a latest run that hasn't ended. The instance must have a run. */
function describeCurrentRun(instance: Instance, details: Details, { subject, why }: Phrases): ComponentChildren {
  const { reason, status } = instance;
  const { idleSince, queue } = details;
  const run = instance.latest_run!;
  const node = <b>{nodeNames(instance) || "its node"}</b>;
  const gpus = resourcesInUse(instance).gpu_count ?? 0;

  // The run is stopping.
  if (reason === "restarting") return `${subject} is restarting.`;
  if (!isLive(instance) || run.phase === "stopping") return `${subject} is stopping. Its files are kept.`;

  // The run hasn't started yet.
  if (reason === "dependency_failed") return `${subject} can't start: ${why}`;
  if (reason === "volume_incoming") return `${subject} is waiting for its volume: ${why}`;
  if (run.phase === "pending" && queue?.position) return describeWait(subject, queue, instance);
  if (run.phase === "pending") {
    return `${subject} is pending. ${sentence(instance.cause ?? instance.message, instance)}`;
  }
  if (status === "PENDING") {
    const progress = run.pull_percent === undefined ? why : `pulling image (${percent(run.pull_percent / 100)}).`;
    return (
      <>
        {subject} is starting on {node}: {progress}
      </>
    );
  }

  // The run is up.
  if (idleSince) {
    return (
      <>
        {subject} hasn't used its {gpus === 1 ? "GPU" : count(gpus, "GPU")} since {boldTime(idleSince)}.
      </>
    );
  }
  return (
    <>
      {subject} has been running on {node} since {boldTime(run.started_at)}
      {gpus > 0 && ` with ${count(countRunGpus(instance), "GPU")}`}.
    </>
  );
}

/** Describes a queued instance's position and estimated start. subject is a phrase such as "Your job". */
function describeWait(subject: string, queue: QueueEntry, instance: Instance) {
  const place = queue.position === 1 ? <b>next</b> : <b>#{queue.position}</b>;
  if (!queue.starts_at) {
    return (
      <>
        {subject} is {place} in the queue. No estimated start: {clause(queue.unknown_because, instance)}
      </>
    );
  }

  const start = Date.parse(queue.starts_at) <= now.value ? "any moment now" : <>around {boldTime(queue.starts_at)}</>;
  return (
    <>
      {subject} is {place} in the queue. It should start {start}
      {queue.why && ` (${phrase(queue.why, instance)})`}.
    </>
  );
}

/** Returns a sentence about the instance's upcoming automatic stop or deletion. */
function describeEnd({ at, cause, isForecast }: End, { service }: Instance): string {
  const time = `${isForecast ? "around" : "at"} ${when(at)}`;
  if (cause === "deletion") return `It will be deleted ${time}.`;
  if (cause === "idle" && service) return `It will go to sleep ${time} unless it gets a request.`;
  if (cause === "start") return `It will time out ${time} if it hasn't started by then.`;
  if (cause === "GPU memory") return `It will be stopped ${time} unless it uses less GPU memory.`;
  if (cause === "lost node") return `It will be stopped ${time} unless its node reconnects.`;
  if (cause === "drain") return `It will be stopped ${time} for maintenance.`;
  if (cause === "time limit") return `It reaches its time limit ${time}. Files are kept.`;
  return `It will be stopped ${time}. Files are kept.`;
}
