// Finds GPUs that are allocated but not being used.
import { countRunGpus, latestRuns } from "../../gangs";
import type { Device, Instance, Sample } from "../../model";

/** An instance (a notebook, service or job) that holds idle GPUs. */
export interface IdleRun {
  instance: Instance;
  /** The number of idle GPUs. */
  gpus: number;
  /** When the first of these GPUs became idle, in milliseconds since the epoch. */
  since: number;
  /** What the idle GPUs have cost so far, in micro-USD. */
  cost: number;
  /** What the idle GPUs cost per hour, in micro-USD. */
  rate: number;
}

const hourMs = 3_600_000;

/** Short pauses are normal, so the server only counts idle time after this grace period. */
const gracePeriodMs = 60_000;

/** Returns the instances with GPUs that have been idle for at least a minute, longest first. now is in milliseconds. */
export function findIdleRuns(
  instances: Instance[],
  devices: Device[],
  samples: Map<string, Sample>,
  now: number,
): IdleRun[] {
  // A GPU lists its holders by run ID. A run is one execution of an instance.
  const instanceByRun = new Map<string | undefined, Instance>();
  for (const instance of instances) {
    for (const run of latestRuns(instance)) instanceByRun.set(run.id, instance);
  }

  const found = new Map<Instance, IdleRun>();
  for (const { uuid, holders } of devices) {
    const since = Date.parse(samples.get(uuid)?.idle_since ?? "");
    if (Number.isNaN(since)) continue; // not known to be idle

    const idleMs = now - since - gracePeriodMs;
    if (idleMs < 0) continue;

    for (const { run } of holders ?? []) {
      const instance = instanceByRun.get(run);
      if (!instance) continue;

      // Each GPU accounts for an equal share of the instance's cost.
      const rate = (instance.cost_rate_micro_usd_per_hour ?? 0) / (countRunGpus(instance) || 1);
      const soFar = found.get(instance) ?? { gpus: 0, since, cost: 0, rate: 0 };
      found.set(instance, {
        instance,
        gpus: soFar.gpus + 1,
        since: Math.min(since, soFar.since),
        cost: soFar.cost + (rate * idleMs) / hourMs,
        rate: soFar.rate + rate,
      });
    }
  }

  return [...found.values()].sort((a, b) => a.since - b.since);
}
