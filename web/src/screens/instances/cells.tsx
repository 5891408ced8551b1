// The cells of the lists of instances and jobs.
import type { ReadonlySignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { withWorkspace } from "../../commands";
import { Elapsed, Meter, Time } from "../../components/basics";
import { endReason, lentText, resourcesInUse, Status } from "../../components/status";
import { cores, money, partOf, percent, size } from "../../format";
import { findWorkspace, me } from "../../me";
import type { Instance } from "../../model";
import { instanceHref } from "../../router";
import type { RunReading } from "./readings";

interface CellProps {
  instance: Instance;
}

export function NameCell({ instance }: CellProps) {
  const workspace = (me.value?.workspaces.length ?? 0) > 1 && findWorkspace(instance.workspace)?.slug;
  return (
    <span class="two-lines">
      <a href={instanceHref(instance)} title={instance.name}>
        {instance.name}
      </a>
      <small>{[workspace, instance.job_array ? `array of ${instance.job_array.counts.total}` : instance.template?.name].filter(Boolean).join(" · ")}</small>
    </span>
  );
}

/** The status with its reason, or with the time since the last change of the status. */
export function StatusCell({ instance }: CellProps) {
  const { warnings, status, reason: code, since, latest_run: run } = instance;
  const message = withWorkspace(instance.workspace, instance.message);
  const warning = withWorkspace(instance.workspace, warnings?.[0]?.message ?? instance.in_the_way);
  const pulled = run?.phase === "pulling" && run.pull_percent !== undefined ? `${percent(run.pull_percent / 100)} of the image` : "";
  const reason = warning || pulled || (status === "RUNNING" && code === "running" && !instance.job_array ? "" : message);
  return (
    <span class="two-lines">
      <Status instance={instance} />
      <small class={warning && "warn"} title={warning || (instance.lent && !reason ? lentText : message)}>
        {instance.lent && !warning && "on lent GPUs, "}
        {reason || <>for <Elapsed since={since} /></>}
      </small>
    </span>
  );
}

interface ReadingProps extends CellProps {
  readings: ReadonlySignal<Map<string, RunReading> | undefined>;
}

const mib = 1024 * 1024;

/** The utilization and the memory of the GPUs. */
export function GpuCell({ instance, readings }: ReadingProps) {
  const { gpu_count = 0, gpu_share = 0 } = resourcesInUse(instance);
  if (!gpu_count) return <span class="faint">none</span>;
  const values = readings.value?.get(instance.id) ?? {};
  const count = gpu_share && gpu_share < 1000 ? `${percent(gpu_share / 1000)} of a GPU` : `${gpu_count} GPU${gpu_count > 1 ? "s" : ""}`;
  const { gpu_utilization: utilization, gpu_memory_used: used, gpu_memory_total: total } = values;
  if (utilization === undefined && !total) return <>{count}</>;
  return (
    <span class="two-lines">
      <Share of={1} part={utilization} title="Utilization of the GPUs">
        {percent(utilization)} of {count}
      </Share>
      {total && (
        <Share of={total} part={used} title="Memory of the GPUs">
          {partOf(used, total)}
        </Share>
      )}
    </span>
  );
}

/** The cores in use, and the memory. */
export function CpuCell({ instance, readings }: ReadingProps) {
  const { cpu_milli = 0, memory_mib = 0 } = resourcesInUse(instance);
  const { cpu, memory_used: used, memory_limit: limit = memory_mib * mib } = readings.value?.get(instance.id) ?? {};
  const coresText = `${cores(cpu_milli)} core${cpu_milli === 1000 ? "" : "s"}`;
  if (cpu === undefined && used === undefined) {
    return (
      <span class="two-lines faint">
        <span>{coresText}</span>
        <small>{size(memory_mib)}</small>
      </span>
    );
  }
  return (
    <span class="two-lines">
      <Share of={cpu_milli / 1000} part={cpu} title="Cores in use">
        {cores(cpu && cpu * 1000)} of {coresText}
      </Share>
      <Share of={limit} part={used} title="Memory">
        {partOf(used, limit)}
      </Share>
    </span>
  );
}

/** A used part of a whole as a bar with a text. */
function Share({ part, of, title, children }: { part?: number; of: number; title: string; children: ComponentChildren }) {
  return (
    <small class="share" title={title}>
      <span class="hidden-text">{title}: </span>
      <Meter share={part === undefined ? part : part / of}>{children}</Meter>
    </small>
  );
}

/** The cost until now, and the price of an hour. */
export function CostCell({ instance }: CellProps) {
  const rate = instance.status === "RUNNING" ? instance.latest_run?.rate_micro_usd_per_hour : 0;
  return (
    <span class="two-lines">
      <span>{money(instance.cost_micro_usd)}</span>
      {!!rate && <small>{money(rate)} / h</small>}
    </span>
  );
}

/** When the instance ends by itself, and why. */
export function EndCell({ instance }: CellProps) {
  const { status, ends_at } = instance;
  if (!ends_at) return status === "RUNNING" || status === "PENDING" ? <span class="faint">never</span> : null;
  return (
    <span class="two-lines">
      <Time at={ends_at} />
      <small>{endReason(instance)}</small>
    </span>
  );
}
