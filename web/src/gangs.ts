// A gang is a group of jobs, called ranks, that start and finish together. Lists represent a whole gang as one
// instance, with the ranks in gang_jobs.
import { count, listOf } from "./format";
import type { Instance, QueueEntry } from "./model";

/** Returns the ID of a rank's gang, which the API calls its group. For any other instance, returns its own ID. */
export const gangId = ({ group, id }: Instance) => group ?? id;

/**
 * Reports whether an instance is part of a larger job: a rank of a gang, or a task of an array (a set of similar,
 * independent jobs). Such a part can only be started and stopped, and a whole task can be deleted.
 */
export const isPart = ({ array, group }: Instance) => !!(array ?? group);

export const ranksOf = ({ gang_jobs }: Instance) => gang_jobs ?? [];

/**
 * Returns the rank whose logs and files stand for a gang. That's the one that explains the gang's status, such as the
 * rank that failed. After a success there's nothing to explain, and it's rank 0 that logs and saves.
 */
export function shownRankOf(gang: Instance) {
  const ranks = ranksOf(gang);
  if (gang.latest_run?.phase === "succeeded") return ranks[0];
  return ranks.find(({ latest_run }) => latest_run?.id === gang.run) ?? ranks[0];
}

/** Returns the latest run (execution) of an instance. For a gang, it returns the latest run of each rank. */
export function latestRuns(instance: Instance) {
  const jobs = instance.gang_jobs ?? [instance];
  return jobs.flatMap(({ latest_run }) => latest_run ?? []);
}

/** Returns the names of the nodes that the latest runs were placed on, without duplicates. */
export function nodesOf(instance: Instance): string[] {
  const names = latestRuns(instance).flatMap(({ node_name }) => node_name || []);
  return [...new Set(names)];
}

/** Summarizes the nodes of the latest runs, such as "gpu-1 and gpu-2" or "3 nodes". */
export function nodeNames(instance: Instance): string {
  const nodes = nodesOf(instance);
  return nodes.length > 2 ? count(nodes.length, "node") : listOf(nodes);
}

/** Returns the total number of GPUs in the latest runs. */
export const countRunGpus = (instance: Instance) =>
  latestRuns(instance).reduce((sum, { resources }) => sum + (resources.gpu_count ?? 0), 0);

/** Reports whether an ID belongs to the instance or, for a gang, to one of its ranks. */
export const standsFor = (instance: Instance, id: string | undefined) =>
  instance.id === id || ranksOf(instance).some((rank) => rank.id === id);

/** A queued run, or a whole queued gang. ranks is the number of queue entries that it represents. */
export type WaitingJob = QueueEntry & { ranks: number };

/** Replaces the ID and name in a rank's queue entry with those of its gang. Other entries are returned unchanged. */
export function asGang(entry: QueueEntry): QueueEntry {
  if (!entry.gang) return entry;
  return { ...entry, instance: entry.gang, name: entry.name.replace(/-\d+$/, "") };
}

/** Merges the queue entries of each gang into one. The entries must have been passed through asGang. */
export function joinWaitingGangs(queue: QueueEntry[]): WaitingJob[] {
  const jobs = new Map<string | number, WaitingJob>();
  queue.forEach((entry, index) => {
    const key = entry.instance || index; // runs in other workspaces have no instance ID
    const job = jobs.get(key) ?? { ...entry, ranks: 0 };
    jobs.set(key, { ...job, ranks: job.ranks + 1 });
  });

  return [...jobs.values()];
}
