// The table cells of the instance and job lists. A row can stand for several jobs: a sweep (job_array), whose jobs are
// called tasks, or a gang (gang_jobs), whose jobs are called ranks and run together.
import { about } from "../../commands";
import { LiveAmount } from "../../components/amount";
import { State, Avatar } from "../../components/badges";
import { Meter } from "../../components/small-charts";
import { endReason, borrowedText, isSleeping, lookOf, resourcesInUse, Status } from "../../components/status";
import { Elapsed } from "../../components/time";
import {
  cores,
  count,
  gpuName,
  hourly,
  inLocalTime,
  money,
  partOf,
  percent,
  runCores,
  runMemory,
  span,
  when,
} from "../../format";
import { nodeNames } from "../../gangs";
import { now } from "../../live";
import { findWorkspace, me } from "../../me";
import type { Instance } from "../../model";
import { color } from "../../people";
import { instanceHref } from "../../router";
import { type Activity, idleSinceOf, sampleOf } from "./activity";

interface CellProps {
  instance: Instance;
}

interface ActivityProps extends CellProps {
  activity: Activity;
}

const milliPerGpu = 1000;
const bytesPerMib = 1024 * 1024;

/** Returns the line below an instance's name, which says what it is. */
function subtitleOf({ job_array, gang_jobs, description, service, models, kind, template }: Instance) {
  if (job_array) return `sweep of ${count(job_array.counts.total, "task")}`;
  if (gang_jobs) return `gang of ${count(gang_jobs.length, "rank")}`;
  if (description) return description;
  if (service) return models?.length ? `serves ${models.join(", ")}` : "service";
  return kind === "job" ? undefined : template?.name;
}

export function NameCell({ instance }: CellProps) {
  const { name } = instance;
  const hasSeveralWorkspaces = (me.value?.workspaces.length ?? 0) > 1;
  const workspace = hasSeveralWorkspaces && findWorkspace(instance.workspace)?.slug;
  const subtitle = [subtitleOf(instance), workspace && `in ${workspace}`].filter(Boolean).join(" ");

  return (
    <span class="listed-name">
      <Avatar user={instance.owner} />
      <span class="two-lines">
        <a href={instanceHref(instance)} title={name}>
          <b>{name}</b>
        </a>
        <small>{subtitle}</small>
      </span>
    </span>
  );
}

/** With these reasons, the server's message adds nothing to the status. */
const routineReasons = ["running", "exited", "stop_requested"];

/** Returns a server message with its times in local time and its commands ready to paste. */
const readable = (instance: Instance, text: string | undefined) => inLocalTime(about(instance, text));

/** Explains an instance's status, or returns an empty string if it needs no explanation. */
function explainStatus(instance: Instance, expectedStart: string | undefined): string {
  const { job_array, reason, latest_run: run } = instance;
  if (isSleeping(instance)) return "wakes on the next request";
  if (run?.pull_percent !== undefined) {
    const step = reason === "volume_incoming" ? "moving volume" : "pulling image";
    return `${step} (${percent(run.pull_percent / 100)})`;
  }
  if (expectedStart) return `starts around ${when(expectedStart)}`;

  const [look] = lookOf(instance);
  const isRoutine = !job_array && routineReasons.includes(reason) && look !== "failed";
  return isRoutine ? "" : readable(instance, instance.message);
}

/** Says how long the instance has been running. If it isn't running, it says when the status last changed. */
function statusAge(instance: Instance) {
  const { status, since, latest_run: run } = instance;
  if (status !== "RUNNING") return when(since, now.value);
  return (
    <>
      {run?.node_name && `on ${nodeNames(instance)} `}for <Elapsed since={since} />
    </>
  );
}

/** Shows the status. Below it is a warning, an explanation or the status's age, in that order of preference. */
export function StatusCell({ instance, activity }: CellProps & { activity?: Activity }) {
  const { warnings, status, borrowed, job_array } = instance;
  const expectedStart = status === "PENDING" ? activity?.starts.value?.get(instance.id) : undefined;
  const idleSince = status === "RUNNING" && activity && idleSinceOf(instance, activity);

  // in_the_way says who is waiting for the run's resources.
  const warning = readable(instance, warnings?.[0]?.message ?? instance.in_the_way);
  const detail = warning || explainStatus(instance, expectedStart);

  // borrowed means that the run can be preempted. The tooltip explains that if there's nothing else to explain.
  const explainsBorrowing = borrowed && !detail;
  const tooltip = explainsBorrowing ? borrowedText : warning || readable(instance, instance.message);

  return (
    <span class="two-lines">
      <span>
        {idleSince ? <State kind="idle">Idle for {span(now.value - idleSince)}</State> : <Status instance={instance} />}
        {job_array && <Progress instance={instance} />}
      </span>
      <small class={warning && "warn"} title={tooltip}>
        {borrowed && !warning && "borrowed GPUs, "}
        {detail || statusAge(instance)}
      </small>
    </span>
  );
}

/** A sweep's progress bar. Screen readers skip it, because the text below it gives the numbers. */
function Progress({ instance: { job_array, owner } }: CellProps) {
  const { total, succeeded, failed, running } = job_array!.counts;
  const parts = [
    [succeeded, color(owner, "edge")],
    [failed, "var(--bad)"],
    [running, color(owner)],
  ] as const;

  return (
    <span class="sweep-progress fades" aria-hidden="true">
      {parts.map(([number, background], at) => (
        <i key={at} style={{ width: `${(100 * number) / total}%`, background }} />
      ))}
    </span>
  );
}

/** Adds "per task" or "per rank" to an amount if the row stands for several runs. */
function perRun(amount: string, { job_array, gang_jobs }: Instance): string {
  if (job_array) return `${amount} per task`;
  if (gang_jobs) return `${amount} per rank`;
  return amount;
}

/** Shows the GPUs, with their utilization and memory usage. */
export function GpuCell({ instance, activity }: ActivityProps) {
  const { gpu_count = 0, gpu_fraction = 0, gpu_type } = resourcesInUse(instance);
  if (!gpu_count) return <span class="soft">none</span>;

  const { gpu_utilization: load, gpu_memory_used: used, gpu_memory_total: total } = sampleOf(instance, activity);
  const type = activity.gpus.value.get(instance.run)?.type || gpu_type;

  const isFraction = gpu_fraction > 0 && gpu_fraction < milliPerGpu;
  const wholeGpus = type ? `${gpu_count} × ${gpuName(type)}` : count(gpu_count, "GPU");
  const amount = isFraction ? `${percent(gpu_fraction / milliPerGpu)} of 1 ${gpuName(type)}` : wholeGpus;

  return (
    <span class="two-lines">
      <span class={instance.status === "RUNNING" ? "" : "soft"}>{perRun(amount, instance)}</span>
      {instance.status === "RUNNING" && load !== undefined && (
        <small title="GPU utilization and memory">
          <Meter fraction={load} color={color(instance.owner, "edge")}>
            {percent(load)}
            {!!total && `, ${partOf(used, total, "/")}`}
          </Meter>
        </small>
      )}
    </span>
  );
}

/** Shows the CPUs and memory, and how much of them is in use. */
export function CpuCell({ instance, activity }: ActivityProps) {
  const { cpu_milli = 0, memory_mib = 0 } = resourcesInUse(instance);
  const isRunning = instance.status === "RUNNING";
  const sample = isRunning ? sampleOf(instance, activity) : {};
  const { cpu, memory_used: used, memory_limit: limit = memory_mib * bytesPerMib } = sample;

  return (
    <span class={isRunning ? "two-lines" : "two-lines soft"}>
      <span>
        {cpu !== undefined && `${cores(cpu * 1000)} of `}
        {runCores(cpu_milli)}
      </span>
      <small>{used === undefined ? runMemory(memory_mib) : partOf(used, limit)}</small>
    </span>
  );
}

/** Returns the current cost of an instance, or of a sweep's running tasks, in micro-USD per hour. */
export const rateOf = (instance: Instance) => instance.cost_rate_micro_usd_per_hour ?? 0;

/** Shows the cost so far and the hourly rate. */
export function CostCell({ instance }: CellProps) {
  const rate = rateOf(instance);
  const cost = instance.cost_micro_usd ?? 0;
  if (!rate) return <span class={cost ? "" : "soft"}>{money(cost)}</span>;

  return (
    <span class="two-lines">
      <LiveAmount micro={cost} perHour={rate} />
      <small>{hourly(rate)}</small>
    </span>
  );
}

/** Shows when the instance will end automatically, and why. */
export function EndCell({ instance }: CellProps) {
  const { status, ends_at, job_array } = instance;
  if (!ends_at) {
    const isUnlimited = status === "RUNNING" && !job_array;
    return isUnlimited ? <span class="soft">no limit</span> : null;
  }

  return (
    <span class="two-lines">
      <span>{when(ends_at, now.value)}</span>
      <small>{endReason(instance)}</small>
    </span>
  );
}
