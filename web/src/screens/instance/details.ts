// Loads the data that the instance screen needs besides the instance itself: the latest run, the history of that run's
// GPUs (called lanes), the queue position, the metrics and the endpoints. A run is one start of an instance.
import { api, bodyOf } from "../../api";
import { readEndpoints } from "../../components/connect";
import { isSleeping } from "../../components/status";
import { readRun } from "../../data";
import { ranksOf, standsFor } from "../../gangs";
import { eventsOf, now, useResource } from "../../live";
import { canChange, canVisit } from "../../me";
import type { Endpoint, Instance, QueueEntry, MetricsHistory, Run } from "../../model";
import type { Resource } from "../../resource";
import { type End, findEnd } from "./end";
import { useMetrics } from "./metrics";
import { findLanes, type Lanes } from "./run-spans";

/** The data that useDetails loads. A field is undefined if it hasn't loaded yet or doesn't apply. */
export interface Details {
  /** The request for the run or its timeline, if one of them failed. */
  failed: Resource<unknown> | undefined;
  run: Run | undefined;
  lanes: Lanes | undefined;
  queue: QueueEntry | undefined;
  metrics: Resource<MetricsHistory>;
  endpoints: Endpoint[];
  /** When the last of the run's GPUs went idle, in ms since the epoch. */
  idleSince: number | undefined;
  /** When and why the instance will be stopped or deleted automatically. */
  end: End | undefined;
}

export const isNotebook = ({ template }: Instance) => /notebook|jupyter/.test(template.name);

/** Reports whether the instance is running or waiting to run, and hasn't been asked to stop. */
export const isLive = ({ status, desired }: Instance) =>
  desired === "running" && (status === "RUNNING" || status === "PENDING");

export function useDetails(instance: Instance): Details {
  const { id, status, latest_run: summary } = instance;
  const refreshOptions = {
    changedBy: (event: { instance?: string }) => standsFor(instance, event.instance),
    polls: !!summary && !summary.ended_at,
  };
  const latest = useResource(async () => (summary ? readRun(summary.id) : undefined), [summary?.id], refreshOptions);
  const run = latest.value.value;

  // Load the GPU timeline. A run has one only after it has been assigned GPUs.
  const from = run?.resources.gpu_count ? run.times?.assigned : undefined;
  const to = summary?.ended_at;

  // A gang is a group of jobs, called ranks. Its latest run belongs to one of the ranks, so ask for that rank.
  const runInstanceId = ranksOf(instance).find(({ latest_run }) => latest_run?.id === summary?.id)?.id ?? id;
  const readLanes = async () => {
    if (!from) return undefined;

    const query = { instance: runInstanceId, from, to };
    const response = await bodyOf(api.GET("/berth/v1/timeline", { params: { query } }));
    return findLanes(response, run!.id);
  };
  const timeline = useResource(readLanes, [from, to], refreshOptions);
  const lanes = timeline.value.value;

  // Load the queue position while the run is waiting.
  const isWaiting = summary?.phase === "pending";
  const readQueue = async () => {
    if (!isWaiting) return undefined;

    const explanation = await bodyOf(api.GET("/berth/v1/instances/{id}/explain", { params: { path: { id } } }));
    return explanation.queue;
  };
  const queue = useResource(readQueue, [id, isWaiting], {
    changedBy: eventsOf("run.", "node.", "instance.", "reservation."),
    polls: true,
  }).value.value;

  // Load the endpoints if the user can open them. A sleeping service has endpoints too, because a request wakes it up.
  const isRunning = status === "RUNNING" && instance.reason !== "node_unreachable";
  const takesRequests = isSleeping(instance) || (isRunning && isLive(instance));
  const canOpen = takesRequests && (canChange(instance) || canVisit(instance));
  const readOpenEndpoints = async () => (canOpen ? readEndpoints(instance) : []);
  const endpoints = useResource(readOpenEndpoints, [summary?.id, instance.name, canOpen]).value.value ?? [];

  const idleSince = isRunning ? lanes?.idleSince : undefined;
  const failed = [latest, timeline].find(({ error }) => error.value);

  return {
    failed,
    run,
    lanes,
    queue,
    endpoints,
    idleSince,
    metrics: useMetrics(instance),
    end: findEnd(instance, run, idleSince, now.value),
  };
}
