// Loads the data for the job and sweep screens. A sweep is a job array: a set of similar jobs, called tasks.
import { useEffect, useRef } from "preact/hooks";
import { api, bodyOf, listAll } from "../../api";
import { now, useResource } from "../../live";
import type { Instance } from "../../model";
import type { Resource } from "../../resource";
import type { Report } from "./metrics";

export const isLive = ({ status }: Instance) => status === "RUNNING" || status === "PENDING";

/** Fetches the metrics of a job, or of each task in an array. curve is the metric whose history to include, or "*". */
export const readMetrics = (id: string, curve: string) =>
  listAll<Report>((page) =>
    api.GET("/berth/v1/instances/{id}/metrics", {
      params: { path: { id }, query: { curve: curve || undefined, ...page } },
    }),
  );

const minPollMs = 5000;
const pollMsPerTask = 10;

/** An array with at most this many tasks also refreshes whenever one of them finishes. */
const maxSmallArray = 200;

/**
 * Keeps metrics up to date. The server sends no event when a job writes metrics, so this hook polls. It does so while
 * the job is running, a node isn't responding, or the last request failed. Large arrays are polled less often.
 */
export function useMetrics(job: Instance, load: () => Promise<Report[]>): Resource<Report[]> {
  const resource = useResource(load, [job.id]);
  const { total = 1, running = 0, waiting = 0 } = job.job_array?.counts ?? {};

  const hasSilentNode = () => resource.value.value?.some(({ node_silent }) => node_silent);
  const shouldPoll = job.status === "RUNNING" || resource.error.value || hasSilentNode();
  const pollMs = Math.max(minPollMs, total * pollMsPerTask);
  const tick = shouldPoll ? Math.floor(now.value / pollMs) : 0;

  // version combines everything that should trigger a refresh, including tick, which changes once per poll interval.
  const unfinished = total <= maxSmallArray ? running + waiting : 0;
  const version = [tick, job.status, job.run, unfinished].join();
  const requestedVersion = useRef(version);
  useEffect(() => {
    if (requestedVersion.current !== version) void resource.refresh();
    requestedVersion.current = version;
  }, [version]);

  return resource;
}

/** Loads what a job runs: its command, image and uploaded code. */
export const useSource = ({ id }: Instance) =>
  useResource(() => bodyOf(api.GET("/berth/v1/instances/{id}/source", { params: { path: { id } } })), [id]);
