// The runs of a sweep with their parameters and results: which run is the best, and when all runs end.
// A sweep is an array with one task for each combination of parameter values.
import type { StateKind } from "../../components/badges";
import { count } from "../../format";
import type { Instance } from "../../model";
import { byImportance, isNumeric, type Metric, type MetricCurve, type Report } from "../job/metrics";

/** A task of an array. */
export interface SweepRun {
  id: string;
  number: number;
  task: Instance;
  kind: StateKind;
  /** The state in a word, such as "Waiting". */
  state: string;
  values: Record<string, string>;
  metrics: Map<string, Metric>;
  problem?: string;
  /** The run may have metrics that can't be read. */
  isMissing?: boolean;
  /** The last value and the curve of the chosen metric. */
  value?: number;
  curve?: MetricCurve;
  /** From 0 for the worst value to 1 for the best value. */
  merit?: number;
  /** In ms. */
  time?: number;
}

export interface Parameter {
  name: string;
  values: string[];
}

/** The metric by which runs are compared. */
export interface Goal {
  name: string;
  isLowerBetter: boolean;
}

/** Returns the names of all metrics, or of the metrics with numbers, the most important name first. */
export function namesOf(reports: Report[], onlyNumbers = false): string[] {
  const names = new Set<string>();
  for (const { metrics = [] } of reports)
    for (const metric of metrics) if (names.size < 200 && (!onlyNumbers || isNumeric(metric))) names.add(metric.name);
  return byImportance([...names]);
}

export function runsOf(
  tasks: Instance[],
  reports: Report[],
  goal: Goal,
  now: number,
  lookOf: (task: Instance) => [StateKind, string],
): SweepRun[] {
  const reportOf = new Map(reports.map((report) => [report.instance, report]));
  const runs = tasks.map((task): SweepRun => {
    const [kind, state] = lookOf(task);
    const report = task.status === "PENDING" ? undefined : reportOf.get(task.id); // the report is of an earlier attempt
    const metrics = new Map(report?.metrics?.map((metric) => [metric.name, metric]));
    const { started_at, ended_at } = task.latest_run ?? {};
    const time = started_at ? Math.max(0, (ended_at ? Date.parse(ended_at) : now) - Date.parse(started_at)) : undefined;
    const { value, curve } = metrics.get(goal.name) ?? {};
    return {
      id: task.id,
      number: Number(task.name.split("_").at(-1)),
      task,
      kind,
      state,
      values: task.values ?? {},
      metrics,
      problem: report?.problem,
      isMissing: report?.missing,
      value,
      curve,
      time,
    };
  });
  // Ranks instead of values, so that one run that is far off doesn't make all other runs look alike.
  const values = [...new Set(runs.flatMap(({ value }) => value ?? []))].sort((a, b) => (goal.isLowerBetter ? b - a : a - b));
  const ranks = new Map(values.map((value, at) => [value, (at + 1) / values.length]));
  for (const run of runs) run.merit = ranks.get(run.value!);
  return runs;
}

const standings: Record<StateKind, number> = { done: 0, running: 0, idle: 0, sleeping: 0, stopped: 0, failed: 1, waiting: 2 };

/** Compares runs, the better run first. The value of a failed run counts only if no other run has a value. */
export function byMerit(a: SweepRun, b: SweepRun): number {
  const group = ({ merit, kind }: SweepRun) => (merit === undefined ? 2 : 0) + standings[kind];
  return group(a) - group(b) || (b.merit ?? 0) - (a.merit ?? 0) || a.number - b.number;
}

/** Returns the best run that has a value. */
export function bestOf(runs: SweepRun[]): SweepRun | undefined {
  const best = runs.reduce<SweepRun | undefined>((best, run) => (!best || byMerit(run, best) < 0 ? run : best), undefined);
  return best?.value === undefined ? undefined : best;
}

/** Returns the parameters of the sweep, and the index if runs differ in the index alone. */
export function parametersOf({ job_array }: Instance, runs: SweepRun[]): Parameter[] {
  const sweep = (job_array?.sweep ?? []).map(({ name, values }) => ({ name, values: [...new Set(values)] }));
  const isRepeated = sweep.length > 0 && /^\d/.test(job_array?.indexes ?? "");
  return isRepeated ? [...sweep, { name: "index", values: [...new Set(runs.map(({ values }) => values.index))] }] : sweep;
}

/** Returns the median time of the runs that have succeeded, in ms. */
export function usualTimeOf(runs: SweepRun[]): number | undefined {
  const times = runs.flatMap(({ kind, time }) => (kind === "done" && time ? [time] : [])).sort((a, b) => a - b);
  return times[times.length >> 1];
}

/**
 * Returns in how many ms all runs end, and what they will cost until then, if each run takes the usual time and as many
 * runs as now run at a time. Without a run that has succeeded and a run that runs, there is no forecast.
 */
export function forecastOf(runs: SweepRun[]): { time: number; cost: number } | undefined {
  const usual = usualTimeOf(runs);
  const running = runs.filter(({ kind }) => kind === "running");
  if (!usual || !running.length) return undefined;
  const left = running.map(({ time = 0 }) => Math.max(0, usual - time)).sort((a, b) => a - b);
  const waiting = runs.filter(({ task }) => task.status === "PENDING").length;
  // The waiting runs take the places of the running runs in turn. ends has the time until each place is free.
  const ends = left.map((time, at) => time + usual * Math.ceil(Math.max(0, waiting - at) / left.length));
  const rate = running.reduce((sum, { task }) => sum + (task.latest_run?.rate_micro_usd_per_hour ?? 0), 0) / running.length;
  return { time: Math.max(...ends), cost: (ends.reduce((sum, time) => sum + time, 0) * rate) / 3_600_000 };
}

/** Returns the words before the best value. They say so if another run may be better. */
export function titleOfBest(runs: Pick<SweepRun, "isMissing">[], isLive: boolean): string {
  const missing = runs.filter((run) => run.isMissing).length;
  if (missing) return `Best (excluding ${count(missing, "task")} with unreadable metrics)`;
  return isLive ? "Best so far" : "Best";
}
