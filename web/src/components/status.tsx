// The status of instances and jobs, and the reasons why they stop. A run is one execution of an instance on a node.
import { about } from "../commands";
import type { Instance } from "../model";
import { State, type StateKind } from "./badges";
import { Command } from "./copy";

/** Whether the instance is a service that the next request will wake. */
export const isSleeping = (instance: Instance) => statusOf(instance) === "SLEEPING";

/**
 * Returns the status as the CLI shows it. That's the API's status, except that STOPPED becomes SLEEPING for a service
 * that waits for a request, and SUCCEEDED or CANCELLED for a finished job.
 */
export function statusOf({ kind, status, run, reason, job_array, array }: Instance): string {
  if (status !== "STOPPED") return status;
  if (reason === "sleeping") return "SLEEPING";

  // A job that has no run yet isn't finished, unless it's a job array (job_array) or one of its tasks (array).
  const finishedJob = kind === "job" && (run || job_array || array);
  if (!finishedJob) return status;
  return reason === "exited" || reason === "launcher_ended" ? "SUCCEEDED" : "CANCELLED";
}

/** Whether a reason for stopping refers to a budget or spending limit. */
export const isBudget = (reason: string) => /BUDGET|SPENDING/.test(reason);

const endReasons: Record<string, string> = {
  lifetime: "expiration",
  max_duration: "time limit",
  start_timeout: "start timeout",
  gpus_reclaimed: "preemption",
  over_gpu_fraction: "GPU memory limit",
  over_memory_limit: "memory limit",
};

/** The notice for a run on borrowed GPUs, which berth can take back. */
export const borrowedText =
  "Running on borrowed GPUs. It can be preempted, with a warning, if another workspace or an earlier queued run needs them.";

/** Returns a few words on why an instance is scheduled to stop, such as "time limit". */
export function endReason({ ends_reason = "" }: Instance): string {
  const known = endReasons[ends_reason];
  if (known) return known;
  if (isBudget(ends_reason)) return "budget";
  return ends_reason.toLowerCase().replaceAll("_", " ");
}

/** The icon and label of each status. */
const looks: Record<string, [StateKind, string]> = {
  RUNNING: ["running", "Running"],
  PENDING: ["waiting", "Pending"],
  SLEEPING: ["sleeping", "Sleeping"],
  SUCCEEDED: ["done", "Succeeded"],
  FAILED: ["failed", "Failed"],
  CANCELLED: ["stopped", "Canceled"],
  STOPPED: ["stopped", "Stopped"],
  DELETED: ["stopped", "Deleted"],
};

/** Pairs of a status and its label. */
export const statusWords = Object.entries(looks).map(([status, [, word]]) => [status, word] as const);

/** Returns the icon and label for an instance's status. */
export function lookOf(instance: Instance): [StateKind, string] {
  const { status, reason, desired, latest_run: run } = instance;
  if (reason === "dependency_failed") return ["failed", "Can't start"];
  if (reason === "saving_image") return ["waiting", "Saving"];

  const active = status === "RUNNING" || status === "PENDING";
  if (active && desired !== "running") return ["waiting", "Stopping"];
  const placedOnNode = run?.node && !run.ended_at;
  if (status === "PENDING" && placedOnNode) return ["waiting", "Starting"];

  return looks[statusOf(instance)] ?? ["stopped", "Unknown"];
}

export function Status({ instance }: { instance: Instance }) {
  const [kind, word] = lookOf(instance);
  return <State kind={kind}>{word}</State>;
}

/** Returns the resources of the active run, or else those of the next run. */
export const resourcesInUse = ({ latest_run: run, resources }: Instance) =>
  run?.node && !run.ended_at ? run.resources : resources;

/** Shows the command that keeps a run from being stopped and, if someone else has to run it, who to ask. */
export function Fix({ instance, fix }: { instance?: Instance; fix: { command: string; ask?: string } | undefined }) {
  if (!fix) return null;

  return (
    <>
      To keep it running{fix.ask && `, ask ${fix.ask} to run`}:{" "}
      <Command text={instance ? about(instance, fix.command) : fix.command} />
    </>
  );
}
