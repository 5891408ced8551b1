// The cells of the lists of instances and jobs.
import { about } from "../../commands";
import { LiveAmount } from "../../components/amount";
import { State, Avatar } from "../../components/badges";
import { Meter } from "../../components/small-charts";
import { endReason, borrowedText, isSleeping, lookOf, resourcesInUse, Status } from "../../components/status";
import { Elapsed } from "../../components/time";
import { cores, count, gpuName, hourly, inLocalTime, money, partOf, percent, runCores, runMemory, span, when } from "../../format";
import { nodeNames } from "../../gangs";
import { now } from "../../live";
import { findWorkspace, me } from "../../me";
import type { Instance } from "../../model";
import { colour } from "../../people";
import { instanceHref } from "../../router";
import { type Activity, idleSinceOf, sampleOf } from "./activity";

interface CellProps {
  instance: Instance;
}

interface ActivityProps extends CellProps {
  activity: Activity;
}

export function NameCell({ instance }: CellProps) {
  const { name, job_array, gang_jobs, description, template, kind, models } = instance;
  const workspace = (me.value?.workspaces.length ?? 0) > 1 && findWorkspace(instance.workspace)?.slug;
  const parts = job_array ? `sweep of ${count(job_array.counts.total, "task")}` : gang_jobs && `gang of ${count(gang_jobs.length, "rank")}`;
  const service = instance.service && (models?.length ? `serves ${models.join(", ")}` : "service");
  const what = parts || description || service || (kind !== "job" && template?.name);
  return (
    <span class="listed-name">
      <Avatar user={instance.owner} />
      <span class="two-lines">
        <a href={instanceHref(instance)} title={name}>
          <b>{name}</b>
        </a>
        <small>{[what, workspace && `in ${workspace}`].filter(Boolean).join(" ")}</small>
      </span>
    </span>
  );
}

/** The status with its reason, or with the time since the last change of the status. */
export function StatusCell({ instance, activity }: CellProps & { activity?: Activity }) {
  const { warnings, status, since, borrowed, job_array, latest_run: run } = instance;
  const readable = (text: string | undefined) => inLocalTime(about(instance, text));
  const warning = readable(warnings?.[0]?.message ?? instance.in_the_way);
  const loaded = instance.reason === "volume_incoming" ? "moving volume" : "pulling image";
  const pulled = run?.pull_percent !== undefined ? `${loaded} (${percent(run.pull_percent / 100)})` : "";
  const start = status === "PENDING" && activity?.starts.value?.get(instance.id);
  const idleSince = status === "RUNNING" && activity && idleSinceOf(instance, activity);
  const isPlain = !job_array && ["running", "exited", "stop_requested"].includes(instance.reason) && lookOf(instance)[0] !== "failed";
  const wake = isSleeping(instance) && "wakes on the next request";
  const reason = warning || wake || pulled || (start ? `starts around ${when(start)}` : "") || (isPlain ? "" : readable(instance.message));
  return (
    <span class="two-lines">
      <span>
        {idleSince ? <State kind="idle">Idle for {span(now.value - idleSince)}</State> : <Status instance={instance} />}
        {job_array && <Progress instance={instance} />}
      </span>
      <small class={warning && "warn"} title={warning || (borrowed && !reason ? borrowedText : readable(instance.message))}>
        {borrowed && !warning && "borrowed GPUs, "}
        {reason ||
          (status === "RUNNING" ? (
            <>
              {run?.node_name && `on ${nodeNames(instance)} `}for <Elapsed since={since} />
            </>
          ) : (
            when(since, now.value)
          ))}
      </small>
    </span>
  );
}

/** How far a sweep is. The text below the bar has the numbers. */
function Progress({ instance: { job_array, owner } }: CellProps) {
  const { total, succeeded, failed, running } = job_array!.counts;
  const parts = [
    [succeeded, colour(owner, "edge")],
    [failed, "var(--bad)"],
    [running, colour(owner)],
  ] as const;
  return (
    <span class="sweep-progress fades" aria-hidden="true">
      {parts.map(([number, background], at) => (
        <i key={at} style={{ width: `${(100 * number) / total}%`, background }} />
      ))}
    </span>
  );
}

/** The GPUs, with their load and their memory. */
export function GpuCell({ instance, activity }: ActivityProps) {
  const { gpu_count = 0, gpu_fraction = 0, gpu_type } = resourcesInUse(instance);
  if (!gpu_count) return <span class="soft">none</span>;
  const { gpu_utilization: load, gpu_memory_used: used, gpu_memory_total: total } = sampleOf(instance, activity);
  const type = activity.gpus.value.get(instance.run)?.type || gpu_type;
  const whole = type ? `${gpu_count} × ${gpuName(type)}` : count(gpu_count, "GPU");
  const text = gpu_fraction && gpu_fraction < 1000 ? `${percent(gpu_fraction / 1000)} of 1 ${gpuName(type)}` : whole;
  return (
    <span class="two-lines">
      <span class={instance.status === "RUNNING" ? "" : "soft"}>
        {instance.job_array ? `${text} per task` : instance.gang_jobs ? `${text} per rank` : text}
      </span>
      {instance.status === "RUNNING" && load !== undefined && (
        <small title="GPU utilization and memory">
          <Meter fraction={load} colour={colour(instance.owner, "edge")}>
            {percent(load)}
            {!!total && `, ${partOf(used, total, "/")}`}
          </Meter>
        </small>
      )}
    </span>
  );
}

/** The cores and the memory, and how much of them is in use. */
export function CpuCell({ instance, activity }: ActivityProps) {
  const { cpu_milli = 0, memory_mib = 0 } = resourcesInUse(instance);
  const isRunning = instance.status === "RUNNING";
  const { cpu, memory_used: used, memory_limit: limit = memory_mib * 1024 * 1024 } = (isRunning && sampleOf(instance, activity)) || {};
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

/** Returns what an instance, or the running members of a sweep, cost now, in micro-USD an hour. */
export const rateOf = (instance: Instance) => instance.cost_rate_micro_usd_per_hour ?? 0;

/** The cost until now, and the price of an hour. */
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

/** When the instance ends by itself, and why. */
export function EndCell({ instance }: CellProps) {
  const { status, ends_at, job_array } = instance;
  if (!ends_at) return status === "RUNNING" && !job_array ? <span class="soft">no limit</span> : null;
  return (
    <span class="two-lines">
      <span>{when(ends_at, now.value)}</span>
      <small>{endReason(instance)}</small>
    </span>
  );
}
