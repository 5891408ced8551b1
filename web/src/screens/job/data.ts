// The data of the screens of jobs and sweeps.
import { useEffect, useRef } from "preact/hooks";
import { api, bodyOf, listAll } from "../../api";
import { now, useResource } from "../../live";
import type { Instance } from "../../model";
import type { Resource } from "../../resource";
import type { Report } from "./metrics";

export const isLive = ({ status }: Instance) => status === "RUNNING" || status === "PENDING";

/** Reads the metrics of a job, or of the tasks of an array. curve is the name of a metric, or "*" for all curves. */
export const readMetrics = (id: string, curve: string) =>
  listAll<Report>((page) =>
    api.GET("/berth/v1/instances/{id}/metrics", { params: { path: { id }, query: { curve: curve || undefined, ...page } } }),
  );

/**
 * Keeps metrics up to date. Jobs write metrics without events, so the page asks again while a job runs or a host is
 * missing, and less often for a large array.
 */
export function useMetrics(job: Instance, load: () => Promise<Report[]>): Resource<Report[]> {
  const resource = useResource(load, [job.id]);
  const { total = 1, running = 0, waiting = 0 } = job.job_array?.counts ?? {};
  const mayChange = job.status === "RUNNING" || resource.error.value || resource.value.value?.some(({ node_silent }) => node_silent);
  // Each change of version causes a request. tick counts periods of 10 ms for each member, and of at least 5 s.
  const tick = mayChange ? Math.floor(now.value / Math.max(5000, total * 10)) : 0;
  const version = [tick, job.status, job.run, total <= 200 ? running + waiting : 0].join();
  const asked = useRef(version);
  useEffect(() => {
    if (asked.current !== version) void resource.refresh();
    asked.current = version;
  }, [version]);
  return resource;
}

export const useSource = ({ id }: Instance) =>
  useResource(() => bodyOf(api.GET("/berth/v1/instances/{id}/source", { params: { path: { id } } })), [id]);
