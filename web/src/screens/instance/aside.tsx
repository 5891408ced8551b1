// The column beside the tabs: how to connect, what the instance uses now, and what the instance is.
import type { ComponentChildren } from "preact";
import { Person } from "../../components/badges";
import { addressOf, editorAddress, EndpointLink, sshHost } from "../../components/connect";
import { Copy, CopyLine } from "../../components/copy";
import { defaultStoragePolicy } from "../../components/retention";
import { Section } from "../../components/sections";
import { Curve } from "../../components/small-charts";
import { resourcesInUse } from "../../components/status";
import { readVolume } from "../../data";
import { count, gpuName, listOf, partOf, percent, relative, runCores, runMemory, short, size, span, when } from "../../format";
import { now, useResource } from "../../live";
import { findWorkspace, mayChange, mayVisit, openWorkspaces } from "../../me";
import type { Instance, MetricsHistory } from "../../model";
import { href, instanceHref } from "../../router";
import { GangRanks } from "../job/gang";
import { Provenance, WhatRuns } from "../job/source";
import { type Details, isLive } from "./details";
import { clause, sentence } from "./events";
import { CallService } from "./service";
import { tabAddress } from "./tab";

interface AsideProps {
  instance: Instance;
  details: Details;
}

export function Aside({ instance, details }: AsideProps) {
  const runs = instance.status === "RUNNING" && instance.reason !== "node_unreachable";
  const metrics = details.metrics.value.value;
  return (
    <aside class="instance-aside" aria-label={`About ${instance.name}`}>
      {instance.service && !instance.deleted_at && (mayChange(instance) || mayVisit(instance)) && <CallService instance={instance} />}
      {runs && isLive(instance) && mayChange(instance) && <Connect instance={instance} details={details} />}
      {runs && !!metrics?.times.length && <Now instance={instance} metrics={metrics} />}
      {(instance.group || instance.gang_jobs) && <GangRanks job={instance} />}
      {instance.kind === "job" && <WhatRuns job={instance} />}
      <About instance={instance} details={details} />
    </aside>
  );
}

function Connect({ instance, details: { endpoints, run } }: AsideProps) {
  const inHead = endpoints.find(addressOf);
  return (
    <Section title="Connect">
      <div class="stack">
        <CopyLine text={`ssh ${sshHost(instance)}`} />
        <div class="halves">
          <a class="button" href={editorAddress(instance, run?.spec?.work_dir || run?.spec?.volume_path)} target="_self">
            Open in VS Code
          </a>
          <a class="button" href={tabAddress({ tab: "terminal" })}>
            Open terminal
          </a>
        </div>
        {endpoints.map((endpoint) => endpoint !== inHead && <EndpointLink key={`${endpoint.name} ${endpoint.port}`} instance={instance} endpoint={endpoint} />)}
        <small>
          Run <code>berth ssh-config</code> once to set up SSH and VS Code.
        </small>
      </div>
    </Section>
  );
}

type Values = (number | null)[] | null | undefined;

/** Adds series with the same times, and leaves out the times at which a series has no value. */
const sumOf = (series: Values[]) =>
  (series[0] ?? []).flatMap((_, at) => (series.every((one) => one?.[at] != null) ? series.reduce((sum, one) => sum + one![at]!, 0) : []));

function Now({ instance, metrics: { times, values, gpus } }: { instance: Instance; metrics: MetricsHistory }) {
  const ofGpus = (name: string) => sumOf((gpus ?? []).map((gpu) => gpu.values?.[name]));
  const { cpu_milli = 0, memory_mib = 0 } = resourcesInUse(instance);
  const length = (times.at(-1)! - times[0]) * 1000;
  return (
    <Section title="Utilization" note={length >= 60_000 && `last ${length > 58 * 60_000 ? "hour" : span(length)}`} class="fades">
      <Gauge name="GPU" values={ofGpus("utilization")} whole={gpus?.length} format={(part, whole) => percent(part / whole)} />
      <Gauge name="GPU memory" values={ofGpus("memory_used")} whole={ofGpus("memory_total").at(-1)} format={partOf} />
      <Gauge
        name="CPU"
        values={sumOf([values.cpu])}
        whole={cpu_milli / 1000}
        format={(part, whole) => `${short(part)} of ${short(whole)} ${whole === 1 ? "CPU" : "CPUs"}`}
      />
      <Gauge name="Memory" values={sumOf([values.memory_used])} whole={memory_mib * 2 ** 20} format={partOf} />
    </Section>
  );
}

const mostPoints = 60;

function Gauge({
  name,
  values,
  whole,
  format,
}: {
  name: string;
  values: number[];
  whole: number | undefined;
  format: (part: number, whole: number) => string;
}) {
  if (!values.length || !whole) return null;
  const size = Math.ceil(values.length / mostPoints);
  const points = values.flatMap((_, at) => (at % size ? [] : Math.max(...values.slice(at, at + size)) / whole));
  return (
    <div class="gauge">
      <span class="soft">{name}</span>
      <Curve values={points} width={100} height={20} colour="var(--soft)" fill="var(--sunken)" weight={1.2} />
      <b>{format(values.at(-1)!, whole)}</b>
    </div>
  );
}

const Fact = ({ title, children }: { title: string; children: ComponentChildren }) =>
  children ? (
    <>
      <dt>{title}</dt>
      <dd>{children}</dd>
    </>
  ) : null;

function About({ instance, details }: AsideProps) {
  const { latest_run: run, array, web_users: visitors, web_access: access, idle_timeout_seconds: timeout } = instance;
  const { cpu_milli, memory_mib, storage_mib, gpu_count } = resourcesInUse(instance);
  const spec = details.run?.spec;
  return (
    <Section title="Details">
      <dl class="facts">
        {instance.parent_name && <Fact title="Parent">{instance.parent_name}</Fact>}
        {instance.api && <Fact title="API access">{instance.api}</Fact>}
        <Fact title="Owner">
          <Person user={instance.owner} />
        </Fact>
        <Fact title="Description">{instance.description}</Fact>
        <Fact title="Web access">
          {access === "public" ? "Public (no sign-in)" : access === "members" ? "All workspace members" : listOf(visitors ?? [])}
        </Fact>
        <Fact title="Workspace">{openWorkspaces().length > 1 && findWorkspace(instance.workspace)?.slug}</Fact>
        <Fact title="Part of">{array && <a href={href(`jobs/${array}`)}>{instance.name.replace(/_\d+$/, "")}</a>}</Fact>
        <Fact title={gpu_count ? (gpu_count > 1 ? "GPUs" : "GPU") : "Node"}>
          {!!(gpu_count || run?.node) && <Place instance={instance} details={details} />}
        </Fact>
        <Fact title="Resources">{`${runCores(cpu_milli)}, ${runMemory(memory_mib)}, ${size(storage_mib)} storage`}</Fact>
        <Fact title="Sleeps after">{instance.service && !!timeout && `${span(timeout * 1000)} without requests`}</Fact>
        <Fact title="Started">{run?.started_at && when(run.started_at)}</Fact>
        <Fact title="Depends on">{!!instance.after?.length && <Dependencies instance={instance} />}</Fact>
        <Fact title="Image">{instance.kind !== "job" && spec?.image && <code>{spec.image.replace(/^docker\.io\/(library\/)?/, "")}</code>}</Fact>
        <Fact title="Secrets">{!!spec?.secrets?.length && <code>{spec.secrets.map(({ name }) => name).join(", ")}</code>}</Fact>
        {instance.kind !== "job" && <Provenance of={spec} canSync />}
        <Fact title="Volume">{instance.volume && [spec?.volume_path, describeStorage(instance)].filter(Boolean).join(", ")}</Fact>
        {instance.volume && <VolumeFacts id={instance.volume} instance={instance} />}
        <Fact title="ID">
          <Copy text={instance.id} label={`…${instance.id.slice(-6)}`} />
        </Fact>
      </dl>
    </Section>
  );
}

/** The move of the volume, and its last backup. */
function VolumeFacts({ id, instance }: { id: string; instance: Instance }) {
  const volume = useResource(() => readVolume(id), [id], { changedBy: (event) => event.object === id, polls: true }).value.value;
  if (!volume) return null;
  const { incoming, message, last_backup_at, is_backup_current, results_backup_at, backup_problem } = volume;
  return (
    <>
      <Fact title="Volume move">{incoming && instance.reason !== "volume_incoming" && sentence(message, instance)}</Fact>
      <Fact title="Last backup">
        {results_backup_at && !is_backup_current && `results: ${relative(results_backup_at, now.value)}, full volume: `}
        {last_backup_at ? relative(last_backup_at, now.value) : "never"}
        {is_backup_current && " (up to date)"}
        {backup_problem && <div class="warn">Backup overdue: {clause(backup_problem, instance)}</div>}
      </Fact>
    </>
  );
}

function describeStorage({ kind, array, storage_policy }: Instance): string {
  if (array || (kind === "job" && !storage_policy)) return "kept until the job is deleted";
  const [policy, days] = (storage_policy ?? defaultStoragePolicy).split(":");
  return policy === "delete" ? "deleted with the instance" : days ? `kept for ${count(Number(days), "day")} after deletion` : "kept after deletion";
}

/** The GPUs and the host of the latest run, or the GPUs that the instance needs. */
function Place({ instance, details: { lanes } }: AsideProps) {
  const { gpu_count = 0, gpu_fraction, gpu_type, gpu_memory_mib } = resourcesInUse(instance);
  const { node, node_name } = instance.latest_run ?? {};
  const type = lanes?.type ? gpuName(lanes.type) : gpu_type || "GPU";
  const amount =
    gpu_fraction && gpu_fraction < 1000
      ? `${percent(gpu_fraction / 1000)} of ${type}`
      : type === "GPU"
        ? count(gpu_count, type)
        : gpu_count > 1
          ? `${gpu_count} × ${type}`
          : type;
  return (
    <>
      {gpu_count > 0 && `${amount}${!node && gpu_memory_mib ? ` with at least ${size(gpu_memory_mib)}` : ""}${node ? ", " : ""}`}
      {node && <a href={href(`nodes/${node}`)}>{lanes ? `GPU ${lanes.gpus.join(", ")} on ${node_name}` : (node_name ?? "removed node")}</a>}
    </>
  );
}

/** The jobs that the instance waits for. */
function Dependencies({ instance }: { instance: Instance }) {
  return (
    <>
      {instance.after?.map(({ id = "", job = "", condition, state, deleted }) => (
        <div key={id}>
          {deleted ? job : <a href={instanceHref({ id, kind: "job" })}>{job}</a>}{" "}
          <span class={state === "failed" ? "warn" : "soft"}>
            ({condition === "any" ? "must finish" : "must succeed"}, {state}
            {deleted && ", deleted"})
          </span>
        </div>
      ))}
    </>
  );
}
