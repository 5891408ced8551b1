// The status and the end of instances and jobs.
import { about } from "../commands";
import type { Instance } from "../model";
import { State, type StateKind } from "./badges";
import { Command } from "./copy";

/** Whether the instance is a service that the next request starts. */
export const isSleeping = (instance: Instance) => statusOf(instance) === "SLEEPING";

/** Returns the status as the command line shows it: a stopped job has succeeded or was cancelled, and a service may be sleeping. */
export function statusOf({ kind, status, run, reason, job_array, array }: Instance): string {
  if (status === "STOPPED" && reason === "sleeping") return "SLEEPING";
  if (kind !== "job" || status !== "STOPPED" || !(run || job_array || array)) return status;
  return reason === "exited" || reason === "launcher_ended" ? "SUCCEEDED" : "CANCELLED";
}

/** Whether the reason of an end is a budget. */
export const isBudget = (reason: string) => /BUDGET|SPENDING/.test(reason);

const endReasons: Record<string, string> = {
  lifetime: "expiration",
  max_duration: "time limit",
  start_timeout: "start timeout",
  gpus_reclaimed: "preemption",
  over_gpu_fraction: "GPU memory limit",
  over_memory_limit: "memory limit",
};

/** What it means for a run that its GPUs are lent. */
export const borrowedText =
  "Running on borrowed GPUs. It can be preempted, with a warning, if another workspace or an earlier queued run needs them.";

/** Returns in a few words why an instance ends at the time that is known. */
export function endReason({ ends_reason = "" }: Instance): string {
  return endReasons[ends_reason] ?? (isBudget(ends_reason) ? "budget" : ends_reason.toLowerCase().replaceAll("_", " "));
}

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

/** Each status with its word. */
export const statusWords = Object.entries(looks).map(([status, [, word]]) => [status, word] as const);

/** Returns the shape and the word for the status of an instance. */
export function lookOf(instance: Instance): [StateKind, string] {
  const { status, reason, desired, latest_run: run } = instance;
  if (reason === "dependency_failed") return ["failed", "Can't start"];
  if (desired !== "running" && (status === "RUNNING" || status === "PENDING")) return ["waiting", "Stopping"];
  if (status === "PENDING" && run?.node && !run.ended_at) return ["waiting", "Starting"];
  return looks[statusOf(instance)] ?? ["stopped", "Unknown"];
}

export function Status({ instance }: { instance: Instance }) {
  const [kind, word] = lookOf(instance);
  return <State kind={kind}>{word}</State>;
}

/** Returns the resources of the active run, or else those of the next run. */
export const resourcesInUse = ({ latest_run: run, resources }: Instance) => (run?.node && !run.ended_at ? run.resources : resources);

/** The command that prevents the end of a run, after the words that say whom to ask. */
export function Fix({ instance, fix }: { instance?: Instance; fix: { command: string; ask?: string } | undefined }) {
  if (!fix) return null;
  return (
    <>
      To keep it running{fix.ask && `, ask ${fix.ask} to run`}:{" "}
      <Command text={instance ? about(instance, fix.command) : fix.command} />
    </>
  );
}
