// Gangs: jobs that start and end together. Lists have one instance for a whole gang, with the ranks in gang_jobs.
import { count, listOf } from "./format";
import type { Instance, QueueEntry } from "./model";

/** Returns the ID of a rank's gang, or else the instance's own ID. */
export const gangId = ({ group, id }: Instance) => group ?? id;

/** Reports whether an instance is a task or a rank. Those can only be started and stopped. */
export const isPart = ({ array, group }: Instance) => !!(array ?? group);

export const ranksOf = ({ gang_jobs }: Instance) => gang_jobs ?? [];

/** Returns the latest run of an instance, or those of all ranks of a whole gang. */
export const latestRuns = (instance: Instance) => (instance.gang_jobs ?? [instance]).flatMap(({ latest_run }) => latest_run ?? []);

/** Returns the names of the hosts of the latest runs. */
export const nodesOf = (instance: Instance) => [...new Set(latestRuns(instance).flatMap(({ node_name }) => node_name || []))];

/** Names the hosts of the latest runs in a few words, such as "gpu-1 and gpu-2". */
export function nodeNames(instance: Instance): string {
  const hosts = nodesOf(instance);
  return hosts.length > 2 ? count(hosts.length, "node") : listOf(hosts);
}

/** Returns the number of GPUs of all latest runs together. */
export const countRunGpus = (instance: Instance) => latestRuns(instance).reduce((sum, { resources }) => sum + (resources.gpu_count ?? 0), 0);

/** Reports whether an id is that of an instance, or of a rank of a whole gang. */
export const standsFor = (instance: Instance, id: string | undefined) => instance.id === id || ranksOf(instance).some((rank) => rank.id === id);

/** A waiting run, or all ranks of a waiting gang. */
export type WaitingJob = QueueEntry & { ranks: number };

/** Gives the queue entry of a rank the ID and name of its gang. */
export const asGang = (entry: QueueEntry): QueueEntry =>
  entry.gang ? { ...entry, instance: entry.gang, name: entry.name.replace(/-\d+$/, "") } : entry;

/** Joins the entries of each gang, which have the same instance after asGang. */
export function joinWaitingGangs(queue: QueueEntry[]): WaitingJob[] {
  const jobs = new Map<string | number, WaitingJob>();
  queue.forEach((entry, at) => {
    const key = entry.instance || at; // the runs of other workspaces have no instance
    const job = jobs.get(key) ?? { ...entry, ranks: 0 };
    jobs.set(key, { ...job, ranks: job.ranks + 1 });
  });
  return [...jobs.values()];
}
