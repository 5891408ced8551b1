// The chart on a sweep's screen. A sweep has one run for each combination of parameter values, and its goal is the
// metric that the runs are ranked by. The chart draws each run's goal as a curve over the training steps. If the runs
// have each reported only one value, they're plotted as dots against a parameter instead.
import { useMemo } from "preact/hooks";
import { Section } from "../../components/sections";
import { color } from "../../people";
import { navigate, setQuery } from "../../router";
import { Chart, type Line } from "../job/chart";
import { formatMetric, hasDiverged, titleOf } from "../job/metrics";
import { sweepScaleOf } from "../job/scale";
import { byMerit, type SweepRun } from "./runs";
import { describe, type SweepView } from "./view";

/** With more lines than this, the chart is just a gray smear. */
const maxLines = 150;
const maxDots = 1000;

/** A parameter with more values than this isn't used as the x axis. */
const maxAxisValues = 60;

/**
 * Thins out runs to about max, evenly from best to worst. Running ones are always kept, and so are the worst run, the
 * worst one that didn't fail, and the best one that did.
 */
function sampleRuns(bestFirst: SweepRun[], max: number, hasFailed: (run: SweepRun) => boolean): SweepRun[] {
  const stride = Math.ceil(bestFirst.length / max);
  const extremes = [bestFirst.at(-1), bestFirst.findLast((run) => !hasFailed(run)), bestFirst.find(hasFailed)];
  return bestFirst.filter((run, at) => at % stride === 0 || run.kind === "running" || extremes.includes(run));
}

export function Curves({ view }: { view: SweepView }) {
  const { runs, parameters, goal, best, pointed } = view;
  const hasCurves = runs.some(({ curve }) => curve);
  const xParameter = hasCurves ? undefined : parameters.find(({ values }) => values.length <= maxAxisValues);
  const hasFailed = (run: SweepRun) => run.kind === "failed" || hasDiverged(run.metrics.get(goal.name));

  // Returns what to draw for a run, or undefined if there is nothing. A dot is a curve with a single point.
  const curveOf = (run: SweepRun | undefined) => {
    if (hasCurves || run?.value === undefined) return run?.curve;

    const x = xParameter ? xParameter.values.indexOf(run.values[xParameter.name]) : run.number;
    return { steps: [x], values: [run.value] };
  };

  // Choose the runs to draw and the y scale. This is memoized because the chart rerenders on every hover.
  const { shown, total, scale } = useMemo(() => {
    const bestFirst = runs.filter(curveOf).sort(byMerit);
    const sampled = sampleRuns(bestFirst, hasCurves ? maxLines : maxDots, hasFailed);

    // Later lines are drawn on top, so put the best last.
    const shown = sampled.reverse();

    // Failed and diverged runs only affect the scale if there are no others.
    const good = shown.filter((run) => !hasFailed(run));
    const scaled = good.length ? good : shown;
    const curves = scaled.map((run) => curveOf(run)!.values);
    return { shown, total: bestFirst.length, scale: sweepScaleOf(curves, curveOf(best)?.values) };
  }, [runs]);

  const highlighted = runs.find(({ id }) => id === pointed.value); // the run that's hovered or focused
  const firstDiverged = shown.find((run) => hasDiverged(run.metrics.get(goal.name)));

  // Styles a run's line. Only the highlighted run, the best run and the first diverged run are labeled.
  const lineOf = (run: SweepRun): Line => {
    const line = { id: run.id, curve: curveOf(run)!, labelsRestarts: run === highlighted };
    if (run === highlighted) return { ...line, color: "var(--accent)", weight: 2.2, label: `task ${run.number}` };
    if (run === best) return { ...line, color: "var(--ink)", weight: 2, label: `task ${run.number}` };
    if (hasFailed(run)) {
      const label = run === firstDiverged ? `task ${run.number} diverged` : undefined;
      return { ...line, color: "var(--bad)", weight: 1.2, label };
    }
    if (run.kind === "running") return { ...line, color: color(view.owner, "edge"), weight: 1.4 };
    if (hasCurves) return { ...line, color: "var(--line-strong)", weight: 1 };
    return { ...line, color: "var(--soft)", weight: 0.5 };
  };

  // Higher layers are drawn on top.
  const layerOf = (run: SweepRun) => {
    if (run === highlighted) return 3;
    if (run === best) return 2;
    return run.kind === "done" ? 0 : 1;
  };

  // The highlighted run is drawn even if sampling left it out.
  const drawn = new Set(shown);
  if (highlighted && curveOf(highlighted)) drawn.add(highlighted);
  const lines = [...drawn].sort((a, b) => layerOf(a) - layerOf(b)).map(lineOf);

  // Runs may count their steps differently, such as by step or by epoch, so the title names each kind.
  const stepTitles = new Set(shown.flatMap(({ curve }) => (curve ? titleOf(curve.axis ?? "entry").trim() : [])));
  const xTitle = hasCurves ? [...stepTitles].join(" or ") : titleOf(xParameter?.name ?? "task");
  const title = `${titleOf(goal.name)} by ${xTitle}`;

  let note = "";
  if (highlighted) {
    note = `${describe(highlighted, parameters)} → ${formatMetric(highlighted.metrics.get(goal.name))}`;
  } else if (shown.length < total) {
    note = `Showing ${shown.length} of ${total} tasks, sampled from best to worst`;
  } else if (shown.some(({ curve }) => curve?.restarts?.length)) {
    note = "Rings mark restarts";
  }

  return (
    <Section title={title} note={note} end={<Direction view={view} />} class="sweep-curves">
      <Chart
        label={`${title}. See the table below for values.`}
        lines={lines}
        scale={scale}
        height={240}
        margin={62}
        stepNames={xParameter?.values}
        onPoint={(id) => (pointed.value = id)}
        onOpen={(id) => navigate(`jobs/${id}`)}
      />
    </Section>
  );
}

/** Lets the user choose whether lower or higher values of the goal are better. */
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
