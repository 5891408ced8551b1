// The columns of the table of a sweep (one task for each combination of parameter values). The goal is the metric by which the runs are
// compared.
import type { ComponentChildren } from "preact";
import { LiveAmount } from "../../components/amount";
import { money, span } from "../../format";
import { pathOf } from "../job/chart";
import { formatMetric, hasDiverged, importanceOf, titleOf } from "../job/metrics";
import { scaleOf } from "../job/scale";
import type { SweepRun } from "./runs";
import type { SweepView } from "./view";

export interface Column {
  /** The name in the address. Parameters begin with "p.", metrics with "m.". */
  key: string;
  title: string;
  cell: (run: SweepRun) => ComponentChildren;
  /** Runs without a value come last in both directions. */
  sort?: (run: SweepRun) => number | string | undefined;
  /** Whether the column is shown by default. */
  isUsual: boolean;
  /** A phone leaves out the column, unless the user has chosen columns. */
  isMinor?: boolean;
  class?: string;
}

export const numberColumn: Column = {
  key: "run",
  title: "Task",
  cell: () => null,
  sort: ({ number }) => number,
  isUsual: true,
  class: "left",
};

export function columnsOf(view: SweepView, metrics: string[]): Column[] {
  const { parameters, goal, runs } = view;
  const metric = (name: string, isUsual: boolean): Column => ({
    key: `m.${name}`,
    title: titleOf(name),
    cell: ({ metrics }) => <span class={hasDiverged(metrics.get(name)) ? "bad" : undefined}>{formatMetric(metrics.get(name))}</span>,
    sort: ({ metrics }) => metrics.get(name)?.value ?? (hasDiverged(metrics.get(name)) ? undefined : metrics.get(name)?.text),
    isUsual,
    isMinor: name !== goal.name,
  });
  const others = metrics.filter((name) => name !== goal.name);
  const usualOthers = others
    .filter((name) => importanceOf(name) >= 0 && !parameters.some((parameter) => parameter.name === name))
    .slice(0, parameters.length > 2 ? 1 : 2);
  return [
    ...parameters.map(({ name }, at): Column => ({
      key: `p.${name}`,
      title: titleOf(name),
      cell: ({ values }) => values[name],
      sort: ({ values }) => numberOrText(values[name]),
      isUsual: at < 5,
      isMinor: at > 1,
    })),
    ...(goal.name ? [metric(goal.name, true)] : []),
    ...(runs.some(({ curve }) => curve)
      ? [{ key: "curve", title: "Trend", cell: curveDrawer(view), isUsual: true, isMinor: parameters.length > 1, class: "curve" }]
      : []),
    ...others.map((name) => metric(name, usualOthers.includes(name))),
    { key: "state", title: "Status", cell: stateText, sort: ({ state }) => state, isUsual: !goal.name, class: "left" },
    {
      key: "node",
      title: "Node",
      cell: ({ task }) => task.latest_run?.node_name ?? "–",
      sort: ({ task }) => task.latest_run?.node_name,
      isUsual: !goal.name,
      isMinor: true,
      class: "left",
    },
    { key: "time", title: "Duration", cell: ({ time }) => span(time ?? NaN), sort: ({ time }) => time, isUsual: true, isMinor: true },
    {
      key: "cost",
      title: "Cost",
      cell: costOf,
      sort: ({ task }) => task.cost_micro_usd,
      isUsual: runs.some(({ task }) => task.cost_micro_usd || task.latest_run?.rate_micro_usd_per_hour),
    },
  ];
}

export const numberOrText = (text = "") => (text.trim() && Number.isFinite(Number(text)) ? Number(text) : text);

export const stateText = ({ kind, state, task }: SweepRun) =>
  kind === "failed" && task.latest_run?.exit_code ? `Failed with exit code ${task.latest_run.exit_code}` : state;

function costOf({ kind, task: { cost_micro_usd: cost, latest_run: run } }: SweepRun) {
  if (kind === "running") return <LiveAmount micro={cost} perHour={run?.rate_micro_usd_per_hour} />;
  return cost || run?.started_at ? money(cost) : "–";
}

/** Returns a function that draws the curve of a run. All curves have the same axes. */
function curveDrawer({ runs, best }: SweepView) {
  const curves = runs.flatMap(({ curve }) => curve ?? []);
  const { place } = scaleOf(curves.slice(0, 500).map(({ values }) => values));
  const [first, last] = curves.reduce(
    ([first, last], { steps }) => [Math.min(first, steps[0]), Math.max(last, steps.at(-1)!)],
    [Infinity, -Infinity],
  );
  return (run: SweepRun) => {
    const points = run.curve?.values.map((value, at) =>
      value === null
        ? undefined
        : [(250 * (run.curve!.steps[at] - first)) / (last - first || 1), 19 - 18 * Math.max(0, Math.min(1, place(value)))],
    );
    return (
      <svg viewBox="0 0 250 20" preserveAspectRatio="none" aria-hidden="true">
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
