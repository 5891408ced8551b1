// Loads the live data that the lists show next to each instance: its resource usage and its expected start.
import { computed, type ReadonlySignal } from "@preact/signals";
import { useMemo } from "preact/hooks";
import { api, bodyOf } from "../../api";
import { useDevices, useDeviceMetrics } from "../../data";
import { latestRuns } from "../../gangs";
import { groupBy, sumOf } from "../../lists";
import { eventsOf, now, useResource } from "../../live";
import type { Device, Instance, Sample } from "../../model";

/** A run's resource usage over the last few seconds. Values that can't be measured are undefined. */
export interface RunSample {
  cpu?: number; // cores
  memory_used?: number; // bytes
  memory_limit?: number; // bytes
  gpu_utilization?: number; // from 0 to 1
  gpu_memory_used?: number; // bytes
  gpu_memory_total?: number; // bytes
}

interface HeldGpus {
  type: string | undefined;
  /** When the run's last GPU went idle, in ms. It's undefined if the run is busy or has only paused briefly. */
  idleSince: number | undefined;
}

export interface Activity {
  /** The latest usage, keyed by instance ID. */
  samples: ReadonlySignal<Map<string, RunSample> | undefined>;
  /** The GPUs that each run holds, keyed by run ID. */
  gpus: ReadonlySignal<Map<string | undefined, HeldGpus>>;
  /** The expected start times, keyed by instance ID. */
  starts: ReadonlySignal<Map<string | undefined, string | undefined> | undefined>;
}

/** A run isn't shown as idle until its GPUs have been idle for this long. */
const minIdleMs = 10 * 60_000;

/** Returns when the last of some GPUs went idle, or undefined unless all of them have been idle for minIdleMs. */
function allIdleSince(samples: (Sample | undefined)[], at: number): number | undefined {
  let latest = -Infinity;
  for (const sample of samples) {
    if (!sample?.idle_since) return undefined; // this GPU is busy, or has no sample
    latest = Math.max(latest, Date.parse(sample.idle_since));
  }
  return at - latest >= minIdleMs ? latest : undefined;
}

/** Summarizes the GPUs that each run holds, keyed by run ID. samples is keyed by GPU UUID. at is the current time. */
function heldGpus(devices: Device[], samples: Map<string, Sample> | undefined, at: number): Activity["gpus"]["value"] {
  const holdings: { run: string; device: Device }[] = [];
  for (const device of devices) {
    for (const { run } of device.holders ?? []) {
      if (run) holdings.push({ run, device });
    }
  }

  const held = new Map<string | undefined, HeldGpus>();
  for (const [run, runHoldings] of groupBy(holdings, ({ run }) => run)) {
    const runSamples = runHoldings.map(({ device }) => samples?.get(device.uuid));
    held.set(run, { type: runHoldings[0].device.type, idleSince: allIdleSince(runSamples, at) });
  }
  return held;
}

/**
 * Returns when the instance's last GPU went idle, in ms, or undefined if any is busy. For a gang (a group of jobs that
 * run together), it covers the GPUs of all the jobs.
 */
export function idleSinceOf(instance: Instance, { gpus }: Activity): number | undefined {
  const times = latestRuns(instance).map(({ id }) => gpus.value.get(id)?.idleSince);
  const idleTimes = times.filter((time) => time !== undefined);
  if (!times.length || idleTimes.length < times.length) return undefined;
  return Math.max(...idleTimes);
}

/** Returns an instance's resource usage. For a gang, the values are averaged over its jobs. */
export function sampleOf(instance: Instance, { samples }: Activity): RunSample {
  const jobSamples = (instance.gang_jobs ?? [instance]).flatMap(({ id }) => samples.value?.get(id) ?? []);
  const names = Object.keys(jobSamples[0] ?? {}) as (keyof RunSample)[];
  const mean = (name: keyof RunSample) => sumOf(jobSamples, (sample) => sample[name]) / jobSamples.length;
  return Object.fromEntries(names.map((name) => [name, mean(name)]));
}

async function readSamples(workspace: string) {
  const { items } = await bodyOf(api.GET("/berth/v1/runs/metrics", { params: { query: { workspace } } }));
  return new Map((items ?? []).map(({ instance = "", values = {} }): [string, RunSample] => [instance, values]));
}

async function readStarts() {
  const { items } = await bodyOf(api.GET("/berth/v1/queue", { params: { query: { limit: 100 } } }));
  return new Map((items ?? []).map(({ gang, instance, starts_at }) => [gang ?? instance, starts_at]));
}

export function useActivity(workspace: string): Activity {
  const samples = useResource(() => readSamples(workspace), [workspace], { polls: true }).value;
  const starts = useResource(readStarts, [], { polls: true, changedBy: eventsOf("run.") }).value;
  const devices = useDevices().value;
  const deviceMetrics = useDeviceMetrics().value;

  return useMemo(() => {
    const gpus = computed(() => heldGpus(devices.value ?? [], deviceMetrics.value, now.value));
    return { samples, starts, gpus };
  }, [samples]);
}
