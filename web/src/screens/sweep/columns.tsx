// The columns of a sweep's table. A sweep runs one task for each combination of parameter values, and each row shows a
// run: one task with the metrics that it reported. The goal is the metric that the runs are ranked by, and a run's
// curve is that metric's history over the training steps.
import type { ComponentChildren } from "preact";
import { LiveAmount } from "../../components/amount";
import { money, span } from "../../format";
import { pathOf } from "../job/chart";
import { formatMetric, hasDiverged, importanceOf, titleOf } from "../job/metrics";
import { sweepScaleOf } from "../job/scale";
import type { SweepRun } from "./runs";
import type { SweepView } from "./view";

/** A column of the table. Columns with isDefault set are shown until the user hides them. */
export interface Column {
  /** Identifies the column in the URL. Parameter keys start with "p." and metric keys with "m.". */
  key: string;
  title: string;
  cell: (run: SweepRun) => ComponentChildren;
  /** Returns the value to sort by. Runs without one come last in either direction. */
  sort?: (run: SweepRun) => number | string | undefined;
  isDefault: boolean;
  /** Whether the column is hidden on phones. A column that the user turned on is shown there regardless. */
  isMinor?: boolean;
  class?: string;
}

/** The first column, which is always shown. The table renders its cells itself, as links to the tasks. */
export const numberColumn: Column = {
  key: "run",
  title: "Task",
  cell: () => null,
  sort: ({ number }) => number,
  isDefault: true,
  class: "left",
};

/** With more parameters than this, there's only space for one metric besides the goal, rather than two. */
const maxParametersForTwoMetrics = 2;

/**
 * Returns every column that the table can show, apart from numberColumn.
 * metrics holds the names of the reported metrics, most important first.
 */
export function columnsOf(view: SweepView, metrics: string[]): Column[] {
  const { parameters, goal, runs } = view;
  const hasGoal = !!goal.name;

  const columns = parameters.map(({ name }, position) => parameterColumn(name, position));
  if (hasGoal) columns.push(metricColumn(goal.name, { isDefault: true, isMinor: false }));
  if (runs.some(({ curve }) => curve)) {
    columns.push({
      key: "curve",
      title: "Trend",
      cell: sparklineRenderer(view),
      isDefault: true,
      isMinor: parameters.length > 1,
      class: "curve",
    });
  }

  // Every other metric has a column too, but only the first one or two that are real results are shown by default.
  // Step counters and bookkeeping such as the seed aren't results, and importanceOf is negative for them.
  const otherMetrics = metrics.filter((name) => name !== goal.name);
  const isParameter = (name: string) => parameters.some((parameter) => parameter.name === name);
  const isResult = (name: string) => importanceOf(name) >= 0 && !isParameter(name);
  const maxShown = parameters.length > maxParametersForTwoMetrics ? 1 : 2;
  const shownByDefault = otherMetrics.filter(isResult).slice(0, maxShown);
  for (const name of otherMetrics) {
    columns.push(metricColumn(name, { isDefault: shownByDefault.includes(name), isMinor: true }));
  }

  // Without a goal there are no results to show, so the status and the node are shown by default instead.
  return [
    ...columns,
    { key: "state", title: "Status", cell: stateText, sort: ({ state }) => state, isDefault: !hasGoal, class: "left" },
    {
      key: "node",
      title: "Node",
      cell: ({ task }) => task.latest_run?.node_name ?? "–",
      sort: ({ task }) => task.latest_run?.node_name,
      isDefault: !hasGoal,
      isMinor: true,
      class: "left",
    },
    {
      key: "time",
      title: "Duration",
      cell: ({ time }) => span(time ?? NaN), // a task that hasn't started has no time
      sort: ({ time }) => time,
      isDefault: true,
      isMinor: true,
    },
    {
      key: "cost",
      title: "Cost",
      cell: costOf,
      sort: ({ task }) => task.cost_micro_usd,
      isDefault: runs.some(({ task }) => task.cost_micro_usd || task.latest_run?.rate_micro_usd_per_hour),
    },
  ];
}

/** How many parameter columns are shown by default, on wide screens and on phones. */
const defaultParameters = { wide: 5, phone: 2 };

function parameterColumn(name: string, position: number): Column {
  return {
    key: `p.${name}`,
    title: titleOf(name),
    cell: ({ values }) => values[name],
    sort: ({ values }) => numberOrText(values[name]),
    isDefault: position < defaultParameters.wide,
    isMinor: position >= defaultParameters.phone,
  };
}

function metricColumn(name: string, visibility: Pick<Column, "isDefault" | "isMinor">): Column {
  return {
    key: `m.${name}`,
    title: titleOf(name),
    cell: ({ metrics }) => {
      const metric = metrics.get(name);
      return <span class={hasDiverged(metric) ? "bad" : undefined}>{formatMetric(metric)}</span>;
    },
    sort: ({ metrics }) => {
      // A metric that has diverged to NaN or infinity has nothing to sort by, so its run comes last.
      const metric = metrics.get(name);
      const text = hasDiverged(metric) ? undefined : metric?.text;
      return metric?.value ?? text;
    },
    ...visibility,
  };
}

/** Converts text to a number if it is one, so that "1e-3" and "0.001" compare as equal. */
export function numberOrText(text = "") {
  const isNumber = text.trim() !== "" && Number.isFinite(Number(text));
  return isNumber ? Number(text) : text;
}

export function stateText({ kind, state, task }: SweepRun) {
  const exitCode = task.latest_run?.exit_code;
  return kind === "failed" && exitCode ? `Failed with exit code ${exitCode}` : state;
}

function costOf({ kind, task }: SweepRun) {
  const cost = task.cost_micro_usd;
  if (kind === "running") return <LiveAmount micro={cost} perHour={task.latest_run?.rate_micro_usd_per_hour} />;

  const hasStarted = !!cost || !!task.latest_run?.started_at;
  return hasStarted ? money(cost) : "–";
}

/** The size of a sparkline's viewBox, and the space kept clear above and below the line. */
const sparkline = { width: 250, height: 20, padding: 1 };

/** The vertical scale is computed from at most this many curves. */
const maxCurvesForScale = 500;

/** Returns a function that draws a run's curve as a sparkline. All of the sparklines share the same axes. */
function sparklineRenderer({ runs, best }: SweepView) {
  const { width, height, padding } = sparkline;
  const curves = runs.flatMap(({ curve }) => curve ?? []);
  const scaled = curves.slice(0, maxCurvesForScale).map(({ values }) => values);
  const scale = sweepScaleOf(scaled, best?.curve?.values);

  let firstStep = Infinity;
  let lastStep = -Infinity;
  for (const { steps } of curves) {
    firstStep = Math.min(firstStep, steps[0]);
    lastStep = Math.max(lastStep, steps.at(-1)!);
  }

  const stepRange = lastStep - firstStep || 1; // avoid dividing by zero
  const pointAt = (step: number, value: number) => {
    const x = (width * (step - firstStep)) / stepRange;

    // Values outside the scale are drawn at its edge. In SVG, y grows downward.
    const fraction = Math.max(0, Math.min(1, scale.place(value)));
    const y = height - padding - (height - 2 * padding) * fraction;
    return [x, y];
  };

  return (run: SweepRun) => {
    const { curve } = run;
    const points = curve?.values.map((value, at) => (value === null ? undefined : pointAt(curve.steps[at], value)));
    return (
      <svg viewBox={`0 0 ${width} ${height}`} preserveAspectRatio="none" aria-hidden="true">
        <path
          d={pathOf(points ?? [])}
          fill="none"
          stroke={run === best ? "var(--ink)" : "var(--soft)"}
          stroke-width="1.3"
          stroke-linejoin="round"
          vector-effect="non-scaling-stroke"
        />
      </svg>
    );
  };
}
