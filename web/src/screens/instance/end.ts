// Works out when an instance will be stopped or deleted automatically, and how to postpone that.
import type { Instance, Run } from "../../model";

/** An upcoming automatic stop or deletion. */
export interface End {
  /** The time, in ms since the epoch. */
  at: number;
  cause: "idle" | "time limit" | "deletion" | "budget" | "start" | "other work" | "drain" | "lost node" | "GPU memory";
  /** Whether the time is an estimate rather than a fixed deadline. */
  isForecast?: boolean;
}

/** Maps an instance's ends_reason to a cause. Any reason that isn't listed is treated as a budget running out. */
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

const minuteMs = 60_000;

/** Returns the earliest end that is known or expected. idleSince is when the last of the run's GPUs went idle. */
export function findEnd(
  instance: Instance,
  run: Run | undefined,
  idleSince: number | undefined,
  now: number,
): End | undefined {
  const ends: End[] = [];

  if (instance.ends_at) {
    const cause = causes[instance.ends_reason ?? ""] ?? "budget";
    ends.push({ at: Date.parse(instance.ends_at), cause, isForecast: cause === "budget" });
  }
  if (instance.price?.paid_until) {
    ends.push({ at: Date.parse(instance.price.paid_until), cause: "budget", isForecast: true });
  }

  const idleEnd = forecastIdleEnd(run, idleSince, now);
  if (idleEnd) ends.push(idleEnd);

  return ends.sort((a, b) => a.at - b.at)[0];
}

/** Predicts when the idle timeout will stop a run that the server hasn't warned about yet. */
function forecastIdleEnd(run: Run | undefined, idleSince: number | undefined, now: number): End | undefined {
  const timeoutMs = (run?.spec?.idle_timeout_seconds ?? 0) * 1000;
  if (!idleSince || !timeoutMs) return undefined;
  if (run?.warnings?.some((warning) => warning.reason === "idle_timeout")) return undefined;

  // The server warns before it stops an idle run, and never stops a run whose CPUs or connections are in use. So if
  // the warning is more than a minute overdue, assume that the run is using its CPUs or has an active connection.
  const timeoutAt = idleSince + timeoutMs;
  const warningAt = timeoutAt - warningLeadMs(timeoutMs);
  if (now > warningAt + minuteMs) return undefined;

  // kept_until is set if the user has paused the idle timeout.
  const keptUntil = Date.parse(run?.kept_until ?? "") || 0;
  return { at: Math.max(timeoutAt, keptUntil), cause: "idle", isForecast: true };
}

/**
 * Returns how long before an idle timeout the server warns. That's 10 minutes, but at most half of the timeout and at
 * least a twelfth of it.
 */
function warningLeadMs(timeoutMs: number): number {
  const lead = Math.min(10 * minuteMs, timeoutMs / 2);
  return Math.max(lead, timeoutMs / 12);
}

/** The changes that keep an instance running until a given time. Fields that need no change are undefined. */
export interface Postponement {
  /** Whether the run has an idle timeout, which must be paused until that time. */
  isIdleAllowed: boolean;
  max_duration_seconds?: number;
  to_be_deleted_at?: string;
}

/** Returns the changes that put off the idle timeout, time limit and scheduled deletion until the given time. */
export function postpone(instance: Instance, run: Run | undefined, until: number): Postponement {
  // The time limit counts from the start of the run. The new limit is rounded up to whole minutes.
  const limitSeconds = run?.spec?.max_duration_seconds ?? 0;
  const startedAt = Date.parse(run?.times?.starting ?? run?.times?.running ?? "");
  const neededSeconds = Math.ceil((until - startedAt) / minuteMs) * 60;
  const hasStarted = !Number.isNaN(startedAt);
  const isLimitTooShort = limitSeconds !== 0 && hasStarted && neededSeconds > limitSeconds;

  const isDeletedTooSoon = !!instance.to_be_deleted_at && Date.parse(instance.to_be_deleted_at) < until;

  return {
    isIdleAllowed: !!run?.spec?.idle_timeout_seconds,
    max_duration_seconds: isLimitTooShort ? neededSeconds : undefined,
    to_be_deleted_at: isDeletedTooSoon ? new Date(until).toISOString() : undefined,
  };
}
