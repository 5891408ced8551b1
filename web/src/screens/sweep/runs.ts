// Combines a sweep's tasks with their results, ranks them, and forecasts when the sweep will finish.
//
// A sweep is a job array with one task for each combination of parameter values. A report holds the metrics that one
// task wrote. Here, a run is a task together with its report, whereas task.latest_run is the task's latest attempt.
import type { StateKind } from "../../components/badges";
import { count } from "../../format";
import { sumOf } from "../../lists";
import type { Instance } from "../../model";
import {
  byImportance,
  importanceOf,
  isNumeric,
  isProgress,
  type Metric,
  type MetricCurve,
  type Report,
} from "../job/metrics";

/** One task of a job array, together with its results. */
export interface SweepRun {
  id: string;
  /** The task's number within the array, which is the suffix of its name. */
  number: number;
  task: Instance;
  /** The category of the task's status, such as "done" or "waiting". */
  kind: StateKind;
  /** The status as shown to the user, such as "Pending". */
  state: string;
  /** The run's parameter values, keyed by name. */
  values: Record<string, string>;
  metrics: Map<string, Metric>;
  /** What went wrong reading the task's metrics, if anything. */
  problem?: string;
  /** Whether some of the run's metrics may be missing because they couldn't be read. */
  isMissing?: boolean;
  /** How far training had come before a restart began it again, such as "step 700". */
  startedOverAfter?: string;
  /** The latest value of the goal metric, and its history. */
  value?: number;
  curve?: MetricCurve;
  /** How value ranks among all runs, from near 0 for the worst to 1 for the best. */
  merit?: number;
  /** How long the task has run, in ms. */
  time?: number;
}

export interface Parameter {
  name: string;
  values: string[];
}

/** The metric that runs are ranked by. */
export interface Goal {
  name: string;
  isLowerBetter: boolean;
}

const maxMetricNames = 200;

/** Returns the names of the reported metrics, most important first. onlyNumbers leaves out non-numeric metrics. */
export function namesOf(reports: Report[], onlyNumbers = false): string[] {
  const names = new Set<string>();
  for (const { metrics = [] } of reports) {
    for (const metric of metrics) {
      if (names.size >= maxMetricNames) break;
      if (!onlyNumbers || isNumeric(metric)) names.add(metric.name);
    }
  }
  return byImportance([...names]);
}

/**
 * Returns the metrics that a name could mean, if a task has logged it in several runs or directories. The result is
 * empty if some task has also reported one value for all of them, such as the mean. This matches jobmetrics.Choices.
 */
function choicesOf(reports: Report[], name: string): string[] {
  const choices = new Set<string>();
  for (const { metrics = [] } of reports) {
    const shared = metrics.filter((metric) => metric.shared_name === name);
    const isSettled = metrics.some((metric) => metric.name === name && !metric.shared_name);
    if (shared.length && isSettled) return [];

    for (const metric of shared) choices.add(metric.name);
  }
  choices.delete(name);
  return [...choices];
}

/** What tasks can be ranked by. */
export interface Ranking {
  /** The metrics that the user can choose from, most important first. */
  names: string[];
  /** The metric to rank by, or "" if there is none, or if the user has to choose one of choices. */
  name: string;
  /** The runs, such as folds, that each have the most important metric. */
  choices: string[];
}

/** Chooses the metric to rank by: the wanted one if possible, or else the most important one, unless it's ambiguous. */
export function rankingOf(reports: Report[], wanted: string): Ranking {
  const sharedNames = new Map<string, string>();
  for (const { name, shared_name } of reports.flatMap(({ metrics = [] }) => metrics)) {
    if (shared_name && shared_name !== name) sharedNames.set(name, shared_name);
  }

  const ambiguous = new Set([...new Set(sharedNames.values())].filter((name) => choicesOf(reports, name).length));
  const onlyNumbers = true;
  const names = namesOf(reports, onlyNumbers).filter((name) => !ambiguous.has(name));
  if (names.includes(wanted)) return { names, name: wanted, choices: [] };

  // Skip counters such as the step, which say nothing about quality.
  const candidates = names.filter((name) => !isProgress(name));
  const best = candidates.filter((name) => importanceOf(name) === importanceOf(candidates[0]));

  // A prefix can make one of several metrics the obvious choice, as with validation/loss and train/loss.
  const rivalsOf = (name: string) => best.filter((other) => sharedNames.get(other) === sharedNames.get(name));
  const obvious = best.find((name) => !sharedNames.has(name) || rivalsOf(name).length === 1);
  if (obvious || !best.length) return { names, name: obvious ?? "", choices: [] };
  return { names, name: "", choices: rivalsOf(best[0]) };
}

/** Returns how long a task's latest run has lasted, in ms, or undefined if it hasn't started. */
function durationOf(task: Instance, now: number): number | undefined {
  const { started_at, ended_at } = task.latest_run ?? {};
  if (!started_at) return undefined;

  const end = ended_at ? Date.parse(ended_at) : now;
  return Math.max(0, end - Date.parse(started_at));
}

/**
 * Matches each task with its report, and ranks the tasks by the goal.
 * lookOf returns the category and the text of a task's status, which become the run's kind and state.
 */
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

    // A pending task's report is from its previous attempt, which the next one continues.
    const report = reportOf.get(task.id);
    const metrics = new Map(report?.metrics?.map((metric) => [metric.name, metric]));

    // A task that hasn't reported the mean of its folds yet has nothing to be ranked by.
    const metric = metrics.get(goal.name);
    const { value, curve } = metric && metric.shared_name !== goal.name ? metric : ({} as Partial<Metric>);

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
      startedOverAfter: report?.started_over_after,
      value,
      curve,
      time: durationOf(task, now),
    };
  });

  // Merit is based on rank rather than value, so that one outlier doesn't make all the other runs look alike.
  const distinctValues = new Set(runs.flatMap(({ value }) => value ?? []));
  const worstFirst = [...distinctValues].sort((a, b) => (goal.isLowerBetter ? b - a : a - b));
  const ranks = new Map(worstFirst.map((value, at) => [value, (at + 1) / worstFirst.length]));
  for (const run of runs) run.merit = ranks.get(run.value!);

  return runs;
}

/** Returns a run's group in the order of byMerit. Lower groups come first. */
function meritGroup({ merit, kind }: SweepRun): number {
  const hasValue = merit !== undefined;
  if (kind === "failed") return hasValue ? 1 : 3;
  if (kind === "waiting") return hasValue ? 0 : 4;
  return hasValue ? 0 : 2;
}

/**
 * Sorts runs from best to worst. Runs with a value come first, and among those, failed runs come last. So a failed
 * run can only be the best if every run with a value has failed. Among runs without a value, failed runs come after
 * the others, and waiting runs come last. Ties are broken by task number.
 */
export function byMerit(a: SweepRun, b: SweepRun): number {
  return meritGroup(a) - meritGroup(b) || (b.merit ?? 0) - (a.merit ?? 0) || a.number - b.number;
}

/** Returns the best run, or undefined if no run has a value. */
export function bestOf(runs: SweepRun[]): SweepRun | undefined {
  let best: SweepRun | undefined;
  for (const run of runs) {
    if (!best || byMerit(run, best) < 0) best = run;
  }
  return best?.value === undefined ? undefined : best;
}

/**
 * Returns the sweep's parameters. If the array also has numeric indexes, every combination of values is repeated for
 * each index, so the index counts as another parameter.
 */
export function parametersOf({ job_array }: Instance, runs: SweepRun[]): Parameter[] {
  const sweep = (job_array?.sweep ?? []).map(({ name, values }) => ({ name, values: [...new Set(values)] }));
  const hasIndexes = /^\d/.test(job_array?.indexes ?? "");
  const isRepeated = sweep.length > 0 && hasIndexes;
  if (!isRepeated) return sweep;

  const indexes = new Set(runs.map(({ values }) => values.index));
  return [...sweep, { name: "index", values: [...indexes] }];
}

/** Returns the median duration of the runs that succeeded, in ms. */
export function usualTimeOf(runs: SweepRun[]): number | undefined {
  const times = runs.flatMap(({ kind, time }) => (kind === "done" && time ? [time] : []));
  times.sort((a, b) => a - b);
  return times[Math.floor(times.length / 2)];
}

const msPerHour = 3_600_000;

/**
 * Estimates the remaining time (in ms) and cost of the sweep. It assumes that every run takes the median time, and that
 * the number running in parallel stays the same. Returns undefined unless one run has succeeded and another is running.
 */
export function forecastOf(runs: SweepRun[]): { time: number; cost: number } | undefined {
  const usualTime = usualTimeOf(runs);
  const running = runs.filter(({ kind }) => kind === "running");
  if (!usualTime || !running.length) return undefined;

  // Each running task occupies a slot. The waiting tasks are dealt out to the slots, starting with the first to finish.
  const timesLeft = running.map(({ time = 0 }) => Math.max(0, usualTime - time)).sort((a, b) => a - b);
  const waiting = runs.filter(({ task }) => task.status === "PENDING").length;
  const slotTimes = timesLeft.map((timeLeft, slot) => {
    const tasksInSlot = Math.ceil(Math.max(0, waiting - slot) / timesLeft.length);
    return timeLeft + usualTime * tasksInSlot;
  });

  const averageRate = sumOf(running, ({ task }) => task.latest_run?.rate_micro_usd_per_hour) / running.length;
  const totalTime = sumOf(slotTimes, (time) => time);
  return { time: Math.max(...slotTimes), cost: (totalTime * averageRate) / msPerHour };
}

/** Returns the label for the best value. It adds a caveat if another run might turn out to be better. */
export function titleOfBest(runs: Pick<SweepRun, "isMissing">[], isLive: boolean): string {
  const missing = runs.filter((run) => run.isMissing).length;
  if (missing) return `Best (excluding ${count(missing, "task")} with unreadable metrics)`;
  return isLive ? "Best so far" : "Best";
}
