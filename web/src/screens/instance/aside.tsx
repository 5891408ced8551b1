// The sidebar next to an instance's tabs: how to connect, current utilization and details.
import type { ComponentChildren } from "preact";
import { Person } from "../../components/badges";
import { addressOf, editorAddress, EndpointLink, sshHost } from "../../components/connect";
import { Copy, CopyLine } from "../../components/copy";
import { defaultStoragePolicy } from "../../components/retention";
import { Section } from "../../components/sections";
import { Curve } from "../../components/small-charts";
import { resourcesInUse } from "../../components/status";
import { readVolume } from "../../data";
import {
  count,
  gpuName,
  listOf,
  partOf,
  percent,
  relative,
  runCores,
  runMemory,
  short,
  size,
  span,
  when,
} from "../../format";
import { gpuLocation } from "../../gpus";
import { now, useResource } from "../../live";
import { findWorkspace, canChange, canVisit, openWorkspaces } from "../../me";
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
  const isRunning = instance.status === "RUNNING" && instance.reason !== "node_unreachable";
  const metrics = details.metrics.value.value;
  const canCall = instance.service && !instance.deleted_at && (canChange(instance) || canVisit(instance));
  const canConnect = isRunning && isLive(instance) && canChange(instance);

  return (
    <aside class="instance-aside" aria-label={`About ${instance.name}`}>
      {canCall && <CallService instance={instance} />}
      {canConnect && <Connect instance={instance} details={details} />}
      {isRunning && !!metrics?.times.length && <Utilization instance={instance} metrics={metrics} />}
      {(instance.group || instance.gang_jobs) && <GangRanks job={instance} />}
      {instance.kind === "job" && <WhatRuns job={instance} />}
      <About instance={instance} details={details} />
    </aside>
  );
}

function Connect({ instance, details: { endpoints, run } }: AsideProps) {
  // Leave out the first endpoint with a web address, because it already has a button at the top of the screen.
  const primary = endpoints.find(addressOf);
  const otherEndpoints = endpoints.filter((endpoint) => endpoint !== primary);
  const directory = run?.spec?.work_dir || run?.spec?.volume_path;

  return (
    <Section title="Connect">
      <div class="stack">
        <CopyLine text={`ssh ${sshHost(instance)}`} />
        <div class="halves">
          <a class="button" href={editorAddress(instance, directory)} target="_self">
            Open in VS Code
          </a>
          <a class="button" href={tabAddress({ tab: "terminal" })}>
            Open terminal
          </a>
        </div>
        {otherEndpoints.map((endpoint) => (
          <EndpointLink key={`${endpoint.name} ${endpoint.port}`} instance={instance} endpoint={endpoint} />
        ))}
        <small>
          Run <code>berth ssh-config</code> once to set up SSH and VS Code.
        </small>
      </div>
    </Section>
  );
}

/** A series of samples, with null wherever a sample is missing. */
type Values = (number | null)[] | null | undefined;

/** Adds up several series, sample by sample. A sample is left out if it's missing from any of the series. */
function sumSeries(series: Values[]): number[] {
  return (series[0] ?? []).flatMap((_, index) => {
    const isComplete = series.every((values) => values?.[index] != null);
    if (!isComplete) return [];
    return series.reduce((sum, values) => sum + values![index]!, 0);
  });
}

const minuteMs = 60_000;
const almostAnHourMs = 58 * minuteMs;
const bytesPerMib = 2 ** 20;

/** Labels the period that the gauges cover, unless it's shorter than a minute. */
function describePeriod(lengthMs: number): string | false {
  if (lengthMs < minuteMs) return false;
  return `last ${lengthMs > almostAnHourMs ? "hour" : span(lengthMs)}`;
}

function Utilization({ instance, metrics }: { instance: Instance; metrics: MetricsHistory }) {
  const { times, values, gpus } = metrics;
  const sumOverGpus = (name: string) => sumSeries((gpus ?? []).map((gpu) => gpu.values?.[name]));
  const withoutGaps = (series: Values) => sumSeries([series]);
  const { cpu_milli = 0, memory_mib = 0 } = resourcesInUse(instance);
  const lengthMs = (times.at(-1)! - times[0]) * 1000;

  return (
    <Section title="Utilization" note={describePeriod(lengthMs)} class="fades">
      <Gauge
        name="GPU"
        values={sumOverGpus("utilization")}
        whole={gpus?.length}
        format={(part, whole) => percent(part / whole)}
      />
      <Gauge
        name="GPU memory"
        values={sumOverGpus("memory_used")}
        whole={sumOverGpus("memory_total").at(-1)}
        format={partOf}
      />
      <Gauge
        name="CPU"
        values={withoutGaps(values.cpu)}
        whole={cpu_milli / 1000}
        format={(part, whole) => `${short(part)} of ${short(whole)} ${whole === 1 ? "CPU" : "CPUs"}`}
      />
      <Gauge name="Memory" values={withoutGaps(values.memory_used)} whole={memory_mib * bytesPerMib} format={partOf} />
    </Section>
  );
}

const maxPoints = 60;

/** A sparkline of values as fractions of whole, followed by the latest value. It's hidden if there is no data. */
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

  // Each point shows the peak of a bucket of samples, so that short spikes stay visible.
  const bucketSize = Math.ceil(values.length / maxPoints);
  const points: number[] = [];
  for (let start = 0; start < values.length; start += bucketSize) {
    const peak = Math.max(...values.slice(start, start + bucketSize));
    points.push(peak / whole);
  }

  return (
    <div class="gauge">
      <span class="soft">{name}</span>
      <Curve values={points} width={100} height={20} color="var(--soft)" fill="var(--sunken)" weight={1.2} />
      <b>{format(values.at(-1)!, whole)}</b>
    </div>
  );
}

/** One row of the details list. It's hidden if it has no content. */
const Fact = ({ title, children }: { title: string; children: ComponentChildren }) =>
  children ? (
    <>
      <dt>{title}</dt>
      <dd>{children}</dd>
    </>
  ) : null;

function About({ instance, details }: AsideProps) {
  const { latest_run: run, array, idle_timeout_seconds: timeout } = instance;
  const { cpu_milli, memory_mib, storage_mib, gpu_count } = resourcesInUse(instance);
  const spec = details.run?.spec;

  // An array is a set of similar jobs, called tasks. A task's name is the array's name followed by "_" and a number.
  const arrayName = instance.name.replace(/_\d+$/, "");
  const shortImage = spec?.image?.replace(/^docker\.io\/(library\/)?/, "");
  const secretNames = spec?.secrets?.map(({ name }) => name) ?? [];

  return (
    <Section title="Details">
      <dl class="facts">
        {instance.parent_name && <Fact title="Parent">{instance.parent_name}</Fact>}
        {instance.api && <Fact title="API access">{instance.api}</Fact>}
        <Fact title="Owner">
          <Person user={instance.owner} />
        </Fact>
        <Fact title="Description">{instance.description}</Fact>
        <Fact title="Web access">{describeWebAccess(instance)}</Fact>
        <Fact title="Workspace">{openWorkspaces().length > 1 && findWorkspace(instance.workspace)?.slug}</Fact>
        <Fact title="Part of">{array && <a href={href(`jobs/${array}`)}>{arrayName}</a>}</Fact>
        <Fact title={gpusAndNodeTitle(gpu_count)}>
          {!!(gpu_count || run?.node) && <GpusAndNode instance={instance} details={details} />}
        </Fact>
        <Fact title="Resources">
          {`${runCores(cpu_milli)}, ${runMemory(memory_mib)}, ${size(storage_mib)} storage`}
        </Fact>
        <Fact title="Sleeps after">{instance.service && !!timeout && `${span(timeout * 1000)} without requests`}</Fact>
        <Fact title="Started">{run?.started_at && when(run.started_at)}</Fact>
        <Fact title="Depends on">{!!instance.after?.length && <Dependencies instance={instance} />}</Fact>
        <Fact title="Image">{instance.kind !== "job" && shortImage && <code>{shortImage}</code>}</Fact>
        <Fact title="Secrets">{secretNames.length > 0 && <code>{secretNames.join(", ")}</code>}</Fact>
        {instance.kind !== "job" && <Provenance of={spec} canSync />}
        <Fact title="Volume">
          {instance.volume && [spec?.volume_path, describeStorage(instance)].filter(Boolean).join(", ")}
        </Fact>
        {instance.volume && <VolumeFacts id={instance.volume} instance={instance} />}
        <Fact title="ID">
          <Copy text={instance.id} label={`…${instance.id.slice(-6)}`} />
        </Fact>
      </dl>
    </Section>
  );
}

function describeWebAccess({ web_access, web_users }: Instance) {
  if (web_access === "public") return "Public (no sign-in)";
  if (web_access === "members") return "All workspace members";
  return listOf(web_users ?? []);
}

function gpusAndNodeTitle(gpuCount: number | undefined): string {
  if (!gpuCount) return "Node";
  return gpuCount > 1 ? "GPUs" : "GPU";
}

/** Shows whether the volume is being moved, and when it was last backed up. */
function VolumeFacts({ id, instance }: { id: string; instance: Instance }) {
  const volume = useResource(() => readVolume(id), [id], {
    changedBy: (event) => event.object === id,
    polls: true,
  }).value.value;
  if (!volume) return null;

  const { incoming, message, last_backup_at, is_backup_current, results_backup_at, backup_problem } = volume;
  // incoming is set during a move. If the instance is waiting for the move, the headline already reports it.
  const isMovingInBackground = incoming && instance.reason !== "volume_incoming";
  const hasResultsBackup = results_backup_at && !is_backup_current;

  return (
    <>
      <Fact title="Volume move">{isMovingInBackground && sentence(message, instance)}</Fact>
      <Fact title="Last backup">
        {hasResultsBackup && `results: ${relative(results_backup_at, now.value)}, full volume: `}
        {last_backup_at ? relative(last_backup_at, now.value) : "never"}
        {is_backup_current && " (up to date)"}
        {backup_problem && <div class="warn">Backup overdue: {clause(backup_problem, instance)}</div>}
      </Fact>
      <Fact title="Not backed up">{volume.not_backed_up}</Fact>
      <Fact title="Not in results">{volume.left_out}</Fact>
    </>
  );
}

/** Says how long the volume is kept. The storage policy can end in a colon and a number of days. */
function describeStorage({ kind, array, storage_policy }: Instance): string {
  if (array || (kind === "job" && !storage_policy)) return "kept until the job is deleted";

  const [policy, days] = (storage_policy ?? defaultStoragePolicy).split(":");
  if (policy === "delete") return "deleted with the instance";
  if (days) return `kept for ${count(Number(days), "day")} after deletion`;
  return "kept after deletion";
}

/** Shows the latest run's GPUs and node, or the requested GPUs if it has no node yet. */
function GpusAndNode({ instance, details: { lanes } }: AsideProps) {
  const { gpu_count = 0, gpu_fraction, gpu_type, gpu_memory_mib } = resourcesInUse(instance);
  const { node, node_name } = instance.latest_run ?? {};

  // lanes describes the GPUs that were actually assigned to the run.
  const type = lanes?.type ? gpuName(lanes.type) : gpu_type || "GPU";
  const amount = describeGpus(type, gpu_count, gpu_fraction);
  const minimumMemory = !node && gpu_memory_mib ? ` with at least ${size(gpu_memory_mib)}` : "";
  const separator = node ? ", " : "";

  return (
    <>
      {gpu_count > 0 && `${amount}${minimumMemory}${separator}`}
      {node && <a href={href(`nodes/${node}`)}>{gpuLocation(lanes?.gpus, node_name)}</a>}
    </>
  );
}

const milliPerGpu = 1000;

/** Returns text such as "25% of A100", "2 GPUs" or "4 × A100". */
function describeGpus(type: string, gpuCount: number, milli: number | undefined): string {
  if (milli && milli < milliPerGpu) return `${percent(milli / milliPerGpu)} of ${type}`;
  if (type === "GPU") return count(gpuCount, type);
  return gpuCount > 1 ? `${gpuCount} × ${type}` : type;
}

/** Lists the jobs that the instance depends on. */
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
