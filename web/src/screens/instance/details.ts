// What the screen of an instance reads besides the instance: its latest run, the history of its GPUs (lanes), its place in the queue, its
// measurements, and the addresses of its ports.
import { api, bodyOf } from "../../api";
import { readEndpoints } from "../../components/connect";
import { isSleeping } from "../../components/status";
import { readRun } from "../../data";
import { ranksOf, standsFor } from "../../gangs";
import { eventsOf, now, useResource } from "../../live";
import { mayChange, mayVisit } from "../../me";
import type { Endpoint, Instance, QueueEntry, MetricsHistory, Run } from "../../model";
import type { Resource } from "../../resource";
import { type End, findEnd } from "./end";
import { useMetrics } from "./metrics";
import { findLanes, type Lanes } from "./run-spans";

/** Parts that aren't read yet, or don't apply, are undefined. */
export interface Details {
  /** The run or its timeline, if one of them can't be read. */
  failed: Resource<unknown> | undefined;
  run: Run | undefined;
  lanes: Lanes | undefined;
  queue: QueueEntry | undefined;
  metrics: Resource<MetricsHistory>;
  endpoints: Endpoint[];
  /** The time in ms since which all GPUs of the run are idle. */
  idleSince: number | undefined;
  end: End | undefined;
}

export const isNotebook = ({ template }: Instance) => /notebook|jupyter/.test(template.name);

export const isLive = ({ status, desired }: Instance) => desired === "running" && (status === "RUNNING" || status === "PENDING");

export function useDetails(instance: Instance): Details {
  const { id, status, latest_run: summary } = instance;
  const follows = { changedBy: (event: { instance?: string }) => standsFor(instance, event.instance), polls: !!summary && !summary.ended_at };
  const latest = useResource(
    async () => (summary ? readRun(summary.id) : undefined),
    [summary?.id],
    follows,
  );
  const run = latest.value.value;

  const from = run?.resources.gpu_count ? run.times?.assigned : undefined;
  const holder = ranksOf(instance).find(({ latest_run }) => latest_run?.id === summary?.id)?.id ?? id; // of the latest run
  const readLanes = async () =>
    findLanes(await bodyOf(api.GET("/berth/v1/timeline", { params: { query: { instance: holder, from, to: summary?.ended_at } } })), run!.id);
  const timeline = useResource(async () => (from ? readLanes() : undefined), [from, summary?.ended_at], follows);
  const lanes = timeline.value.value;

  const isWaiting = summary?.phase === "pending";
  const readQueue = async () => (await bodyOf(api.GET("/berth/v1/instances/{id}/explain", { params: { path: { id } } }))).queue;
  const queue = useResource(async () => (isWaiting ? readQueue() : undefined), [id, isWaiting], {
    changedBy: eventsOf("run.", "node.", "instance.", "reservation."),
    polls: true,
  }).value.value;

  const takesRequests = isSleeping(instance) || (status === "RUNNING" && isLive(instance) && instance.reason !== "node_unreachable");
  const mayOpen = takesRequests && (mayChange(instance) || mayVisit(instance));
  const endpoints =
    useResource(async () => (mayOpen ? readEndpoints(instance) : []), [summary?.id, instance.name, mayOpen]).value.value ?? [];

  const idleSince = status === "RUNNING" && instance.reason !== "node_unreachable" ? lanes?.idleSince : undefined;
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
