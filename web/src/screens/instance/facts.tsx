// What the instance is and has: its place, resources, costs and end.
import type { ComponentChildren } from "preact";
import { Time } from "../../components/basics";
import { endReason, resourcesInUse } from "../../components/status";
import { readDevices } from "../../data";
import { cores, money, percent, size } from "../../format";
import { useResource } from "../../live";
import { findWorkspace } from "../../me";
import type { Instance, Resources } from "../../model";
import { href, instanceHref } from "../../router";

export function Facts({ instance }: { instance: Instance }) {
  const run = instance.latest_run;
  const workspace = findWorkspace(instance.workspace)?.slug;
  const rate = run?.rate_micro_usd_per_hour;
  const isActive = instance.status === "RUNNING" || instance.status === "PENDING";
  return (
    <dl class="strip">
      <Fact title="Owner">{instance.owner}</Fact>
      {workspace && <Fact title="Workspace">{workspace}</Fact>}
      {instance.array && (
        <Fact title="Array">
          <a href={href(`jobs/${instance.array}`)}>{instance.name.split("_")[0]}</a>
        </Fact>
      )}
      {!instance.job_array && <Fact title="Host">{run?.node ? <a href={href(`hosts/${run.node}`)}>{run.node_name ?? run.node}</a> : "–"}</Fact>}
      <Fact title="GPUs">
        <GpusInUse instance={instance} />
      </Fact>
      <Fact title="CPU, memory, disk">
        {cores(resourcesInUse(instance).cpu_milli)} · {size(resourcesInUse(instance).memory_mib)} · {size(resourcesInUse(instance).storage_mib)}
      </Fact>
      <Fact title="Cost">
        {money(instance.cost_micro_usd)} {isActive && rate ? <span class="faint">+ {money(rate)} per hour</span> : null}
        {instance.budget_micro_usd ? <span class="faint">of {money(instance.budget_micro_usd)}</span> : null}
      </Fact>
      <Fact title="Ends">
        <End instance={instance} />
      </Fact>
      {instance.after && (
        <Fact title="After">
          <Dependencies instance={instance} />
        </Fact>
      )}
      <Fact title="Template">{instance.template?.name ?? "–"}</Fact>
    </dl>
  );
}

/** The jobs that the instance waits for, each with its state. */
function Dependencies({ instance }: { instance: Instance }) {
  return (
    <>
      {instance.after?.map(({ id = "", job = "", condition, state, deleted }, at) => (
        <span key={id}>
          {at > 0 && ", "}
          {deleted ? job : <a href={instanceHref({ id, kind: "job" })}>{job}</a>}{" "}
          <span class={state === "failed" ? "warn" : "faint"}>
            ({condition === "any" ? "must end" : "must succeed"}; {state}
            {deleted && ", deleted"})
          </span>
        </span>
      ))}
    </>
  );
}

/** When the instance ends, and why. */
function End({ instance }: { instance: Instance }) {
  if (!instance.ends_at) return <>no end set</>;
  return (
    <>
      <Time at={instance.ends_at} /> <span class="faint">({endReason(instance)})</span>
    </>
  );
}

const Fact = ({ title, children }: { title: string; children: ComponentChildren }) => (
  <div>
    <dt>{title}</dt>
    <dd>{children}</dd>
  </div>
);

/** The GPUs that the instance holds, or the GPUs that the instance needs. */
function GpusInUse({ instance }: { instance: Instance }) {
  const { id: run, node } = instance.latest_run ?? {};
  const isHolding = !!resourcesInUse(instance).gpu_count && instance.status === "RUNNING";
  const devices = useResource(async () => (isHolding ? await readDevices(node) : []), [run, isHolding]);
  const held = devices.value.value?.filter(({ holders }) => holders?.some((holder) => holder.run === run)) ?? [];
  if (!held.length) return <>{neededGpus(resourcesInUse(instance))}</>;
  const indexes = held.map(({ index }) => index).sort((a, b) => a - b);
  return (
    <>
      <a href={href(`hosts/${node}?gpu=${held[0].uuid}`)}>
        {neededGpus({ ...resourcesInUse(instance), gpu_type: held[0].type || held[0].model, gpu_memory_mib: 0 })}
      </a>{" "}
      <span class="faint">(number {indexes.join(", ")})</span>
    </>
  );
}

/** Returns the GPUs that an instance needs, such as "2 × A100, 40 GiB or more". */
function neededGpus({ gpu_count, gpu_share, gpu_type, gpu_memory_mib }: Resources): string {
  if (!gpu_count) return "none";
  const count = gpu_share && gpu_share < 1000 ? percent(gpu_share / 1000) : gpu_count;
  const memory = gpu_memory_mib ? `, ${size(gpu_memory_mib)} or more` : "";
  return `${count}${gpu_type ? ` × ${gpu_type}` : ""}${memory}`;
}
