// The screen for a job array, which is a set of similar jobs called tasks. A sweep is an array with one task for each
// combination of parameter values.
//
// A report holds the metrics that one task wrote, and a run is a task together with its report. The goal is the metric
// that the runs are ranked by. The screen shows the best run so far, a grid, a chart and a table. Pointing at a run in
// one of them highlights it in the others.
import { useSignal } from "@preact/signals";
import { useMemo } from "preact/hooks";
import { State } from "../../components/badges";
import { Lifecycle } from "../../components/lifecycle";
import { Problem, Skeleton } from "../../components/placeholders";
import { Head, Section } from "../../components/sections";
import { lookOf, Status } from "../../components/status";
import { now } from "../../live";
import { canChange, canReadResults, me } from "../../me";
import type { Instance } from "../../model";
import type { Resource } from "../../resource";
import { href, query, setQuery } from "../../router";
import { Remarks } from "../instance/remarks";
import { Share } from "../instance/share";
import { AgainButton } from "../job/again";
import { isLive } from "../job/data";
import { isLowerBetter, type Report, titleOf } from "../job/metrics";
import { Curves } from "./curves";
import { useBudgetForecast, useTasks, useReports } from "./data";
import { Facts } from "./facts";
import { Axes, Grid } from "./grid";
import { Problems, Sentence, StartOvers } from "./headline";
import { layoutOf } from "./layout";
import { bestOf, namesOf, parametersOf, rankingOf, runsOf, usualTimeOf } from "./runs";
import { RunsTable } from "./table";
import type { SweepView } from "./view";

/** Stands in until the reports load. It's a constant so that it doesn't invalidate the memos on every render. */
const noReports: Report[] = [];

/** The screen itself. resource is the request that loaded array, and is used to reload it and to show load errors. */
export function Sweep({ array, resource }: { array: Instance; resource: Resource<Instance> }) {
  const tasks = useTasks(array);
  const price = useBudgetForecast(tasks.value.value);
  const reportsResource = useReports(array);
  const isSharing = useSignal(false);
  const pointed = useSignal<string | undefined>(undefined); // the ID of the run that's hovered or focused

  // The URL can choose the goal and its direction. Otherwise, both are guessed from the metrics' names.
  const reports = reportsResource.value.value ?? noReports;
  const ranking = useMemo(() => rankingOf(reports, query("metric")), [reports, query("metric")]);
  const goalName = ranking.name;
  const chosenDirection = query("better");
  const goal = {
    name: goalName,
    isLowerBetter: chosenDirection ? chosenDirection === "lower" : isLowerBetter(goalName),
  };
  const hasGoal = !!goalName; // false until some task reports a numeric result

  const runs = useMemo(
    () => runsOf(tasks.value.value ?? [], reports, goal, now.value, lookOf),
    [tasks.value.value, reports, goalName, goal.isLowerBetter, now.value],
  );
  const varyingParameters = parametersOf(array, runs).filter(({ values }) => values.length > 1);
  const view: SweepView = {
    owner: array.owner,
    runs,
    parameters: varyingParameters,
    goal,
    best: bestOf(runs),
    pointed,
  };
  const layout = layoutOf(runs, varyingParameters, query("x"), query("y"));

  // The tasks are worth showing even if their reports failed to load.
  const reportsSettled = !!(reportsResource.value.value ?? reportsResource.error.value);
  const isLoaded = runs.length > 0 && reportsSettled;

  // Show at most one load error. The array's takes priority, followed by the tasks' and then the reports'.
  const errorSource = [resource, tasks].find(({ error }) => error.value) ?? reportsResource;

  const { running } = array.job_array!.counts;
  const isRunning = running > 0 && array.desired === "running";
  const noChart = ranking.choices.length ? <Choices names={ranking.choices} /> : <NoMetrics array={array} />;
  const chart = hasGoal ? <Curves view={view} /> : noChart;

  return (
    <>
      <Head
        title={array.name}
        crumb={["Jobs", "jobs"]}
        state={isRunning ? <State kind="running">{running} running</State> : <Status instance={array} />}
        sentence={isLoaded ? <Sentence array={array} view={view} /> : <Skeleton width={420} />}
      >
        <AgainButton job={array} usualTime={usualTimeOf(runs)} kind="primary" />
        {reports.some(({ file_count }) => file_count) && (
          <a class="button" href={`/berth/v1/instances/${array.id}/results`} download={`${array.name}-results.tar`}>
            Download results
          </a>
        )}
        {hasGoal && (
          <a class="button" href={href(`compare?jobs=${array.id}`)}>
            Compare
          </a>
        )}
        {canChange(array) && (
          <button type="button" onClick={() => (isSharing.value = true)}>
            Share
          </button>
        )}
        {isSharing.value && (
          <Share instance={array} onChange={resource.refresh} onClose={() => (isSharing.value = false)} />
        )}
        <Lifecycle instance={array} onChange={resource.refresh} />
      </Head>
      <Problem of={errorSource} />
      <Remarks instance={{ ...array, price }} onChange={resource.refresh} />
      <Problems runs={runs} />
      <StartOvers runs={runs} />
      <div class="sweep block">
        <Section
          title={isLoaded ? <MetricChoice view={view} names={ranking.names} /> : <Skeleton width={120} />}
          note={isLoaded && <Axes view={view} layout={layout} />}
        >
          {isLoaded ? <Grid view={view} layout={layout} /> : <Skeleton width="100%" height={240} />}
        </Section>
        {isLoaded ? (
          chart
        ) : (
          <Section title={<Skeleton width={120} />}>
            <Skeleton width="100%" height={240} />
          </Section>
        )}
      </div>
      <div class="split">
        {isLoaded ? (
          <RunsTable view={view} metrics={namesOf(reports)} />
        ) : (
          <Section title="Tasks">
            <Skeleton width="100%" height={200} />
          </Section>
        )}
        <aside>
          <Facts array={array} runs={runs} />
        </aside>
      </div>
    </>
  );
}

/** The grid's title, which lets the user choose the goal. Without a goal, the grid only shows progress. */
function MetricChoice({ view: { goal }, names }: { view: SweepView; names: string[] }) {
  if (!goal.name) return <>Progress</>;

  return (
    <select
      class="bare"
      name="metric"
      aria-label="Metric"
      value={goal.name}
      onChange={({ currentTarget }) => setQuery({ metric: currentTarget.value, better: "", sort: "" })}
    >
      {names.map((name) => (
        <option key={name} value={name}>
          {titleOf(name)}
        </option>
      ))}
    </select>
  );
}

/** Takes the chart's place if each task has several runs, such as folds, since none of them stands for the task. */
function Choices({ names }: { names: string[] }) {
  return (
    <Section title="Choose a metric to rank by" class="sweep-hint">
      <p class="soft">
        The tasks have several runs. To rank by their mean, write it to <code>$BERTH_RESULTS/metrics.json</code>.
      </p>
      <p class="sweep-choices">
        {names.map((name) => (
          <button key={name} type="button" onClick={() => setQuery({ metric: name, better: "", sort: "" })}>
            {name}
          </button>
        ))}
      </p>
    </Section>
  );
}

const pythonExample = `with open(os.environ["BERTH_RESULTS"] + "/metrics.json", "a") as f:
    print(json.dumps({"step": step, "val_loss": loss}), file=f)`;

/** Takes the chart's place, and explains either how to report metrics or why the user can't see them. */
function NoMetrics({ array }: { array: Instance }) {
  if (!canReadResults(array)) {
    const keyAllowsReading = me.value?.read_contents;
    const explanation = keyAllowsReading
      ? `Only ${array.owner} and workspace admins can see parameters and results. ` +
        `To share them, ${array.owner} can run: berth set ${array.name} --access results=members`
      : "Your key doesn't have access to commands, parameters, or results.";
    return (
      <Section title="Results">
        <p class="soft">{explanation}</p>
      </Section>
    );
  }

  return (
    <Section title={isLive(array) ? "No metrics yet" : "No metrics"} class="sweep-hint">
      <p class="soft">
        TensorBoard, Hugging Face and CSV logs appear here automatically. You can also write metrics to{" "}
        <code>$BERTH_RESULTS/metrics.json</code>. In Python:
      </p>
      <pre class="code">{pythonExample}</pre>
    </Section>
  );
}
