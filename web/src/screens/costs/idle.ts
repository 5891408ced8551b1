// The search for GPUs that somebody holds and doesn't use.
import { countRunGpus, latestRuns } from "../../gangs";
import type { Device, Instance, Sample } from "../../model";

export interface IdleRun {
  instance: Instance;
  /** The number of idle GPUs. */
  gpus: number;
  /** Since when the first of the GPUs is idle, in ms. */
  since: number;
  /** What the idle GPUs have cost, in micro-USD, and what they cost an hour. */
  cost: number;
  rate: number;
}

/** Shorter pauses are normal. The server counts idle time from the end of this time on. */
const shortestTime = 60_000;

/** Returns the instances with GPUs that are idle for a minute or more, the longest first. now is in ms. */
export function findIdleRuns(instances: Instance[], devices: Device[], samples: Map<string, Sample>, now: number): IdleRun[] {
  const byRun = new Map<string | undefined, Instance>(instances.flatMap((instance) => latestRuns(instance).map(({ id }) => [id, instance])));
  const found = new Map<Instance, IdleRun>();
  for (const { uuid, holders } of devices) {
    const since = Date.parse(samples.get(uuid)?.idle_since ?? "");
    if (!(now - since >= shortestTime)) continue;
    for (const instance of (holders ?? []).flatMap(({ run }) => byRun.get(run) ?? [])) {
      const rate = (instance.cost_rate_micro_usd_per_hour ?? 0) / (countRunGpus(instance) || 1);
      const known = found.get(instance) ?? { gpus: 0, since, cost: 0, rate: 0 };
      found.set(instance, {
        instance,
        gpus: known.gpus + 1,
        since: Math.min(since, known.since),
        cost: known.cost + (rate * (now - since - shortestTime)) / 3_600_000,
        rate: known.rate + rate,
      });
    }
  }
  return [...found.values()].sort((a, b) => a.since - b.since);
}
