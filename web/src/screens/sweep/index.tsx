// The screen for a job array or a sweep, which is an array with one task for each combination of parameter values.
// It shows the best run so far, a grid, a chart and a table. Pointing at a run in one highlights it in the others.
import { useSignal } from "@preact/signals";
import { useMemo } from "preact/hooks";
import { State } from "../../components/badges";
import { Lifecycle } from "../../components/lifecycle";
import { Problem, Skeleton } from "../../components/placeholders";
import { Head, Section } from "../../components/sections";
import { lookOf, Status } from "../../components/status";
import { now } from "../../live";
import { mayChange, mayReadResults, me } from "../../me";
import type { Instance } from "../../model";
import type { Resource } from "../../resource";
import { href, query, setQuery } from "../../router";
import { Remarks } from "../instance/remarks";
import { Share } from "../instance/share";
import { AgainButton } from "../job/again";
import { isLive } from "../job/data";
import { isLowerBetter, type Report, titleOf } from "../job/metrics";
import { Curves } from "./curves";
import { chosenMetric, useBudgetForecast, useTasks, useReports } from "./data";
import { Facts } from "./facts";
import { Axes, Grid } from "./grid";
import { Problems, Sentence } from "./headline";
import { layoutOf } from "./layout";
import { bestOf, namesOf, parametersOf, runsOf, usualTimeOf } from "./runs";
import { RunsTable } from "./table";
import type { SweepView } from "./view";

/** Stands in until the reports load. It's a constant so that it doesn't invalidate the memos on every render. */
const noReports: Report[] = [];

export function Sweep({ array, resource }: { array: Instance; resource: Resource<Instance> }) {
  const tasks = useTasks(array);
  const price = useBudgetForecast(tasks.value.value);
  const metrics = useReports(array);
  const isSharing = useSignal(false);
  const pointed = useSignal<string | undefined>(undefined);

  const reports = metrics.value.value ?? noReports;
  const goalName = useMemo(() => chosenMetric(reports), [reports, query("metric")]);
  const direction = query("better");
  const goal = { name: goalName, isLowerBetter: direction ? direction === "lower" : isLowerBetter(goalName) };

  const runs = useMemo(
    () => runsOf(tasks.value.value ?? [], reports, goal, now.value, lookOf),
    [tasks.value.value, reports, goalName, goal.isLowerBetter, now.value],
  );
  const parameters = parametersOf(array, runs).filter(({ values }) => values.length > 1);
  const view: SweepView = { owner: array.owner, runs, parameters, goal, best: bestOf(runs), pointed };
  const layout = layoutOf(runs, parameters, query("x"), query("y"));

  const isLoaded = runs.length > 0 && !!(metrics.value.value ?? metrics.error.value);
  const { running } = array.job_array!.counts;
  const isRunning = running > 0 && array.desired === "running";
  const firstFailed = [resource, tasks].find(({ error }) => error.value);
  const chart = goalName ? <Curves view={view} /> : <NoMetrics array={array} />;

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
        {goalName && (
          <a class="button" href={href(`compare?jobs=${array.id}`)}>
            Compare
          </a>
        )}
        {mayChange(array) && (
          <button type="button" onClick={() => (isSharing.value = true)}>
            Share
          </button>
        )}
        {isSharing.value && (
          <Share instance={array} onChange={resource.refresh} onClose={() => (isSharing.value = false)} />
        )}
        <Lifecycle instance={array} onChange={resource.refresh} />
      </Head>
      <Problem of={firstFailed ?? metrics} />
      <Remarks instance={{ ...array, price }} onChange={resource.refresh} />
      <Problems runs={runs} />
      <div class="sweep block">
        <Section
          title={isLoaded ? <MetricChoice view={view} names={namesOf(reports, true)} /> : <Skeleton width={120} />}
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

const example = `with open(os.environ["BERTH_RESULTS"] + "/metrics.json", "a") as f:
    print(json.dumps({"step": step, "val_loss": loss}), file=f)`;

/** Takes the chart's place, and explains either how to report metrics or why the user can't see them. */
function NoMetrics({ array }: { array: Instance }) {
  if (!mayReadResults(array)) {
    return (
      <Section title="Results">
        <p class="soft">
          {me.value?.read_contents
            ? `Only ${array.owner} and workspace admins can see parameters and results. ` +
              `To share them, ${array.owner} can run: berth set ${array.name} --access results=members`
            : "Your key doesn't have access to commands, parameters, or results."}
        </p>
      </Section>
    );
  }

  return (
    <Section title={isLive(array) ? "No metrics yet" : "No metrics"} class="sweep-hint">
      <p class="soft">
        Write metrics to <code>$BERTH_RESULTS/metrics.json</code> to see them in the grid, charts, and table. In Python:
      </p>
      <pre class="code">{example}</pre>
    </Section>
  );
}
