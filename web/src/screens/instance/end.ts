// When an instance ends by itself.
import type { Instance, Run } from "../../model";

export interface End {
  /** In ms. */
  at: number;
  cause: "idle" | "time limit" | "deletion" | "budget" | "start" | "other work" | "drain" | "lost node" | "GPU memory";
  isForecast?: boolean;
}

const causes: Record<string, End["cause"]> = {
  idle_timeout: "idle",
  max_duration: "time limit",
  lifetime: "deletion",
  start_timeout: "start",
  reservation: "other work",
  gpus_reclaimed: "other work",
  over_gpu_fraction: "GPU memory",
  over_memory_limit: "GPU memory",
  node_drained: "drain",
  gpu_drained: "drain",
  node_unreachable: "lost node",
};

/** Returns the earliest end that is known or expected. idleSince is the time since which all GPUs of the run are idle. */
export function findEnd(instance: Instance, run: Run | undefined, idleSince: number | undefined, now: number): End | undefined {
  const ends: End[] = [];
  const cause = causes[instance.ends_reason ?? ""] ?? "budget";
  if (instance.ends_at) ends.push({ at: Date.parse(instance.ends_at), cause, isForecast: cause === "budget" });
  if (instance.price?.paid_until) ends.push({ at: Date.parse(instance.price.paid_until), cause: "budget", isForecast: true });
  const timeout = (run?.spec?.idle_timeout_seconds ?? 0) * 1000;
  if (idleSince && timeout && !run?.warnings?.some((warning) => warning.reason === "idle_timeout")) {
    // The server warns before it stops an idle run, but doesn't stop the run while its cores or its connections are used.
    // So if the warning is a minute late, no stop is expected.
    const warnedBefore = Math.max(Math.min(600_000, timeout / 2), timeout / 12);
    const isOverdue = now > idleSince + timeout - warnedBefore + 60_000;
    if (!isOverdue)
      ends.push({ at: Math.max(idleSince + timeout, Date.parse(run?.kept_until ?? "") || 0), cause: "idle", isForecast: true });
  }
  return ends.sort((a, b) => a.at - b.at)[0];
}

/** The changes that keep an instance running until a time. Absent parts need no change. */
export interface Postponement {
  isIdleAllowed: boolean;
  max_duration_seconds?: number;
  to_be_deleted_at?: string;
}

/** Returns what must change so that neither idle GPUs nor a time limit nor the deletion end an instance before a time. */
export function postpone(instance: Instance, run: Run | undefined, until: number): Postponement {
  const limit = run?.spec?.max_duration_seconds ?? 0;
  const began = Date.parse(run?.times?.starting ?? run?.times?.running ?? "");
  const needed = Math.ceil((until - began) / 60_000) * 60;
  return {
    isIdleAllowed: !!run?.spec?.idle_timeout_seconds,
    max_duration_seconds: limit && needed > limit ? needed : undefined,
    to_be_deleted_at: Date.parse(instance.to_be_deleted_at ?? "") < until ? new Date(until).toISOString() : undefined,
  };
}
