// What the lists know about instances besides the instances themselves: their use of GPUs, and their turn in the queue.
import { computed, type ReadonlySignal } from "@preact/signals";
import { useMemo } from "preact/hooks";
import { api, bodyOf } from "../../api";
import { useDevices, useDeviceMetrics } from "../../data";
import { latestRuns } from "../../gangs";
import { groupBy, sumOf } from "../../lists";
import { eventsOf, now, useResource } from "../../live";
import type { Device, Instance, Sample } from "../../model";

/** What a run has used in the last seconds. A value that can't be measured is missing. */
export interface RunSample {
  cpu?: number; // cores
  memory_used?: number; // bytes
  memory_limit?: number; // bytes
  gpu_utilization?: number; // share from 0 to 1
  gpu_memory_used?: number; // bytes
  gpu_memory_total?: number; // bytes
}

interface HeldGpus {
  type: string | undefined;
  /** Since when all GPUs of the run are idle, in ms; undefined: the run works, or only pauses. */
  idleSince: number | undefined;
}

export interface Activity {
  /** By the id of the instance. */
  samples: ReadonlySignal<Map<string, RunSample> | undefined>;
  /** By the id of the run. */
  gpus: ReadonlySignal<Map<string | undefined, HeldGpus>>;
  /** The expected starts, by the id of the instance. */
  starts: ReadonlySignal<Map<string | undefined, string | undefined> | undefined>;
}

const shortestIdleMs = 10 * 60_000;

function heldGpus(devices: Device[], samples: Map<string, Sample> | undefined, at: number): Activity["gpus"]["value"] {
  const held = devices.flatMap((device) => (device.holders ?? []).flatMap(({ run }) => (run ? { run, device } : [])));
  const entries = [...groupBy(held, ({ run }) => run)].map(([run, all]): [string, HeldGpus] => {
    const since = Math.max(...all.map(({ device }) => Date.parse(samples?.get(device.uuid)?.idle_since ?? "")));
    return [run, { type: all[0].device.type, idleSince: at - since >= shortestIdleMs ? since : undefined }];
  });
  return new Map(entries);
}

/** Returns since when all GPUs of an instance or a whole gang are idle, in ms; undefined: a GPU works. */
export function idleSinceOf(instance: Instance, { gpus }: Activity): number | undefined {
  const times = latestRuns(instance).map(({ id }) => gpus.value.get(id)?.idleSince ?? NaN);
  return Math.max(0, ...times) || undefined;
}

/** Returns what an instance uses. For a whole gang, the values are the means of its members. */
export function sampleOf(instance: Instance, { samples }: Activity): RunSample {
  const all = (instance.gang_jobs ?? [instance]).flatMap(({ id }) => samples.value?.get(id) ?? []);
  const names = Object.keys(all[0] ?? {}) as (keyof RunSample)[];
  return Object.fromEntries(names.map((name) => [name, sumOf(all, (sample) => sample[name]) / all.length]));
}

export function useActivity(workspace: string): Activity {
  const samples = useResource(
    async () => {
      const { items } = await bodyOf(api.GET("/berth/v1/runs/metrics", { params: { query: { workspace } } }));
      return new Map((items ?? []).map(({ instance = "", values = {} }): [string, RunSample] => [instance, values]));
    },
    [workspace],
    { polls: true },
  ).value;
  const starts = useResource(
    async () => {
      const { items } = await bodyOf(api.GET("/berth/v1/queue", { params: { query: { limit: 100 } } }));
      return new Map((items ?? []).map(({ gang, instance, starts_at }) => [gang ?? instance, starts_at]));
    },
    [],
    { polls: true, changedBy: eventsOf("run.") },
  ).value;
  const [devices, measured] = [useDevices().value, useDeviceMetrics().value];
  return useMemo(() => ({ samples, starts, gpus: computed(() => heldGpus(devices.value ?? [], measured.value, now.value)) }), [samples]);
}
