// The curves of all runs of a sweep. Runs that have written only one value are dots above their parameter.
// A sweep has one run for each combination of parameter values. The goal is the metric by which the runs are compared.
import { useMemo } from "preact/hooks";
import { Section } from "../../components/sections";
import { colour } from "../../people";
import { navigate, setQuery } from "../../router";
import { Chart, type Line } from "../job/chart";
import { formatMetric, hasDiverged, titleOf } from "../job/metrics";
import { widenScale, scaleOf } from "../job/scale";
import { byMerit, type SweepRun } from "./runs";
import { describe, type SweepView } from "./view";

/** More lines are only a grey area. */
const mostLines = 150;

export function Curves({ view }: { view: SweepView }) {
  const { runs, parameters, goal, best, pointed } = view;
  const hasCurves = runs.some(({ curve }) => curve);
  const along = hasCurves ? undefined : parameters.find(({ values }) => values.length <= 60);
  const curveOf = (run: SweepRun | undefined) =>
    hasCurves || run?.value === undefined
      ? run?.curve
      : { steps: [along ? along.values.indexOf(run.values[along.name]) : run.number], values: [run.value] };
  const { shown, total, scale } = useMemo(() => {
    const all = runs.filter(curveOf).sort(byMerit);
    const every = hasCurves ? Math.ceil(all.length / mostLines) : Math.ceil(all.length / 1000);
    const extremes = [all.at(-1), all.findLast((run) => !isBad(run, goal.name)), all.find((run) => isBad(run, goal.name))];
    const shown = all.filter((run, at) => at % every === 0 || run.kind === "running" || extremes.includes(run)).reverse();
    const sound = shown.filter((run) => !isBad(run, goal.name));
    const scale = scaleOf((sound.length ? sound : shown).map((run) => curveOf(run)!.values));
    return { shown, total: all.length, scale: widenScale(scale, curveOf(best)?.values ?? []) };
  }, [runs]);

  const marked = runs.find(({ id }) => id === pointed.value);
  const diverged = shown.find((run) => hasDiverged(run.metrics.get(goal.name)));
  const lineOf = (run: SweepRun): Line => {
    const line = { id: run.id, curve: curveOf(run)! };
    if (run === marked) return { ...line, colour: "var(--accent)", weight: 2.2, label: `task ${run.number}` };
    if (run === best) return { ...line, colour: "var(--ink)", weight: 2, label: `task ${run.number}` };
    if (isBad(run, goal.name))
      return { ...line, colour: "var(--bad)", weight: 1.2, label: run === diverged ? `task ${run.number} diverged` : undefined };
    return run.kind === "running"
      ? { ...line, colour: colour(view.owner, "edge"), weight: 1.4 }
      : { ...line, colour: hasCurves ? "var(--line-strong)" : "var(--soft)", weight: hasCurves ? 1 : 0.5 };
  };
  const layer = (run: SweepRun) => (run === marked ? 3 : run === best ? 2 : run.kind === "done" ? 0 : 1);
  const lines = [...new Set([...shown, ...(marked && curveOf(marked) ? [marked] : [])])].sort((a, b) => layer(a) - layer(b)).map(lineOf);
  const axes = new Set(shown.flatMap(({ curve }) => (curve ? titleOf(curve.axis ?? "entry").trim() : [])));
  const title = `${titleOf(goal.name)} by ${hasCurves ? [...axes].join(" or ") : titleOf(along?.name ?? "task")}`;
  const note = marked
    ? `${describe(marked, parameters)} → ${formatMetric(marked.metrics.get(goal.name))}`
    : shown.length < total
      ? `Showing ${shown.length} of ${total} tasks, sampled from best to worst`
      : "";
  return (
    <Section title={title} note={note} end={<Direction view={view} />} class="sweep-curves">
      <Chart
        label={`${title}. See the table below for values.`}
        lines={lines}
        scale={scale}
        height={240}
        margin={62}
        stepNames={along?.values}
        onPoint={(id) => (pointed.value = id)}
        onOpen={(id) => navigate(`jobs/${id}`)}
      />
    </Section>
  );
}

const isBad = (run: SweepRun, metric: string) => run.kind === "failed" || hasDiverged(run.metrics.get(metric));

function Direction({ view: { goal } }: { view: SweepView }) {
  return (
    <select
      class="bare small soft"
      name="better"
      aria-label="Metric goal"
      value={goal.isLowerBetter ? "lower" : "higher"}
      onChange={({ currentTarget }) => setQuery({ better: currentTarget.value, sort: "" })}
    >
      <option value="lower">Lower is better</option>
      <option value="higher">Higher is better</option>
    </select>
  );
}
