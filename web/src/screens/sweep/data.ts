// Reads the tasks of a sweep and their metrics. A sweep is an array with one task for each combination of
// parameter values.
import { useEffect, useRef } from "preact/hooks";
import { api, listAll } from "../../api";
import { readInstance } from "../../data";
import { useCollection, useResource } from "../../live";
import { mayReadResults } from "../../me";
import type { Instance } from "../../model";
import { query } from "../../router";
import { readMetrics, useMetrics } from "../job/data";
import { isProgress, type Report } from "../job/metrics";
import { namesOf } from "./runs";

/** Returns when a budget will stop the tasks. The server forecasts that for each running task, counting all active runs. */
export function useBudgetForecast(tasks: Instance[] = []) {
  const id = tasks.find(({ status }) => status === "RUNNING")?.id;
  const changedBy = ({ type }: { type: string }) => /^(run|workspace)\./.test(type);
  const price = useResource(async () => (id ? readInstance(id) : undefined), [id], { changedBy }).value.value?.price;
  return price && { ...price, note: undefined }; // a note is about that one task
}

export function useTasks(array: Instance) {
  const tasks = useCollection<Instance>(
    {
      all: () => listAll<Instance>((page) => api.GET("/berth/v1/instances", { params: { query: { array: array.id, ...page } } })),
      one: readInstance,
      idOf: ({ id }) => id,
      changed: (event) => (event.job === array.id ? event.instance?.replace(/(_\d+)-\d+$/, "$1") : undefined),
    },
    [array.id],
  );
  // Tasks that aren't in the queue are cancelled, and are started again, without events.
  const { cancelled, failed } = array.job_array!.counts;
  const before = useRef({ cancelled, failed });
  useEffect(() => {
    if (cancelled !== before.current.cancelled || failed < before.current.failed) void tasks.refresh();
    before.current = { cancelled, failed };
  }, [cancelled, failed]);
  return tasks;
}

/** Reads the last values of all metrics, and the curves of the chosen metric. */
export function useReports(array: Instance) {
  const curve = useRef(query("metric"));
  const reports = useMetrics(array, async () => {
    if (!mayReadResults(array)) return [];
    // The choice depends on the names in the answer, so the curves may need a second request.
    const asked = curve.current;
    const answer = await readMetrics(array.id, asked);
    curve.current = chosenMetric(answer);
    return curve.current === asked ? answer : readMetrics(array.id, curve.current);
  });
  useEffect(() => {
    if (!reports.value.value || chosenMetric(reports.value.value) === curve.current) return;
    curve.current = chosenMetric(reports.value.value);
    void reports.refresh();
  }, [query("metric")]);
  return reports;
}

/** Returns the metric in the address, or else the most important metric. */
export function chosenMetric(reports: Report[]): string {
  const names = namesOf(reports, true);
  return names.includes(query("metric")) ? query("metric") : (names.find((name) => !isProgress(name)) ?? "");
}
