// Loads a sweep's tasks and their metrics. A sweep is a job array with one task for each combination of parameter
// values. A job array is an instance that groups similar jobs, called tasks, and each task is an instance too.
import { useEffect, useRef } from "preact/hooks";
import { api, listAll } from "../../api";
import { readInstance } from "../../data";
import { useCollection, useResource } from "../../live";
import { canReadResults } from "../../me";
import type { Instance } from "../../model";
import { query } from "../../router";
import { readMetrics, useMetrics } from "../job/data";
import type { Report } from "../job/metrics";
import { rankingOf } from "./runs";

/**
 * Returns the forecast of when a budget will run out and stop the tasks. It's part of a running task's price. Each
 * task's forecast takes everything that's running into account, so reading one task is enough.
 */
export function useBudgetForecast(tasks: Instance[] = []) {
  const id = tasks.find(({ status }) => status === "RUNNING")?.id;
  const readTask = async () => (id ? readInstance(id) : undefined);
  const changedBy = ({ type }: { type: string }) => /^(run|workspace)\./.test(type);
  const task = useResource(readTask, [id], { changedBy });

  // Drop the price's note, which applies to the one task that was read rather than to the whole sweep.
  const price = task.value.value?.price;
  return price && { ...price, note: undefined };
}

function readTasks(array: string) {
  return listAll<Instance>((page) => api.GET("/berth/v1/instances", { params: { query: { array, ...page } } }));
}

/** Returns the ID of the task that an event is about, without the "-N" suffix of a multi-node task's members. */
const taskIdOf = (instance: string | undefined) => instance?.replace(/(_\d+)-\d+$/, "$1");

/** Loads the array's tasks, and reloads each one when an event says that it changed. */
export function useTasks(array: Instance) {
  const tasks = useCollection<Instance>(
    {
      all: () => readTasks(array.id),
      one: readInstance,
      idOf: ({ id }) => id,
      changed: (event) => (event.job === array.id ? taskIdOf(event.instance) : undefined),
    },
    [array.id],
  );

  // Canceling or restarting a task that isn't queued sends no event, so detect both from the array's counts.
  const { cancelled, failed } = array.job_array!.counts;
  const previous = useRef({ cancelled, failed });
  useEffect(() => {
    const cancelsChanged = cancelled !== previous.current.cancelled;
    const failedTaskRestarted = failed < previous.current.failed;
    if (cancelsChanged || failedTaskRestarted) void tasks.refresh();

    previous.current = { cancelled, failed };
  }, [cancelled, failed]);

  return tasks;
}

/**
 * Loads a report for each task. A report has the latest value of every metric that the task wrote, and the full history
 * (the curve) of the selected metric.
 */
export function useReports(array: Instance) {
  // The metric whose curves are requested.
  const curveMetric = useRef(query("metric"));
  const reports = useMetrics(array, async () => {
    if (!canReadResults(array)) return [];

    // The selected metric depends on which metrics the response lists. If it's not the one we asked for, ask again.
    const requested = curveMetric.current;
    const response = await readMetrics(array.id, requested);
    curveMetric.current = chosenMetric(response);
    return curveMetric.current === requested ? response : readMetrics(array.id, curveMetric.current);
  });

  // Fetch new curves when the user selects a different metric.
  useEffect(() => {
    if (!reports.value.value) return;

    const selected = chosenMetric(reports.value.value);
    if (selected === curveMetric.current) return;

    curveMetric.current = selected;
    void reports.refresh();
  }, [query("metric")]);

  return reports;
}

/** Returns the metric to chart: the one named in the URL, or else the most important one. It's "" if there is none. */
export function chosenMetric(reports: Report[]): string {
  const { name, choices } = rankingOf(reports, query("metric"));
  return name || (choices[0] ?? "");
}
