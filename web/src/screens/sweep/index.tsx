// The screen of an array or a sweep: the best run so far, a grid, curves and a table, which all point at the same run.
import { useSignal } from "@preact/signals";
import { Fragment } from "preact";
import { useEffect, useMemo, useRef } from "preact/hooks";
import { api, listAll } from "../../api";
import { LiveAmount } from "../../components/amount";
import { Lifecycle } from "../../components/lifecycle";
import { NotifyMe } from "../../components/notify";
import { Skeleton, Head, Person, Problem, Section, State } from "../../components/parts";
import { lookOf, Status } from "../../components/status";
import { rateOf, readInstance } from "../../data";
import { count, gpuName, listOf, money, percent, roughMoney, size, when } from "../../format";
import { now, useCollection } from "../../live";
import { mayRead, me } from "../../me";
import type { Instance } from "../../model";
import { isMe } from "../../people";
import type { Resource } from "../../resource";
import { instanceHref, query, setQuery } from "../../router";
import { sentence } from "../instance/events";
import { Remarks } from "../instance/story";
import { AgainButton } from "../job/again";
import { isLive, readMetrics, useMetrics } from "../job/data";
import { formatNumber, isLowerBetter, isProgress, type Report, titleOf } from "../job/metrics";
import { WhatRuns } from "../job/source";
import { Curves } from "./curves";
import { Axes, Grid } from "./grid";
import { bestOf, forecastOf, layoutOf, namesOf, parametersOf, runsOf, type SweepRun, usualTimeOf } from "./runs";
import { RunsTable } from "./table";
import type { SweepView } from "./view";

export function useMembers(array: Instance) {
  const members = useCollection<Instance>(
    {
      all: () => listAll<Instance>((page) => api.GET("/berth/v1/instances", { params: { query: { array: array.id, ...page } } })),
      one: readInstance,
      idOf: ({ id }) => id,
      changed: (event) => (event.array === array.id ? event.instance : undefined),
    },
    [array.id],
  );
  // Members that aren't in the queue are cancelled, and are started again, without events.
  const { cancelled, failed } = array.job_array!.counts;
  const before = useRef({ cancelled, failed });
  useEffect(() => {
    if (cancelled !== before.current.cancelled || failed < before.current.failed) void members.refresh();
    before.current = { cancelled, failed };
  }, [cancelled, failed]);
  return members;
}

/** Returns the metric in the address, or else the most important metric. */
export function chosenMetric(reports: Report[]): string {
  const names = namesOf(reports, true);
  return names.includes(query("metric")) ? query("metric") : (names.find((name) => !isProgress(name)) ?? "");
}

/** Reads the last values of all metrics, and the curves of the chosen metric. */
export function useReports(array: Instance) {
  const curve = useRef(query("metric"));
  const reports = useMetrics(array, async () => {
    if (!mayRead(array)) return [];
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

const none: Report[] = [];

export function Sweep({ array, resource }: { array: Instance; resource: Resource<Instance> }) {
  const members = useMembers(array);
  const metrics = useReports(array);
  const pointed = useSignal<string | undefined>(undefined);
  const reports = metrics.value.value ?? none;
  const name = useMemo(() => chosenMetric(reports), [reports, query("metric")]);
  const goal = { name, isLowerBetter: query("better") ? query("better") === "lower" : isLowerBetter(name) };
  const runs = useMemo(
    () => runsOf(members.value.value ?? [], reports, goal, now.value, lookOf),
    [members.value.value, reports, name, goal.isLowerBetter, now.value],
  );
  const parameters = parametersOf(array, runs).filter(({ values }) => values.length > 1);
  const view: SweepView = { owner: array.owner, runs, parameters, goal, best: bestOf(runs), pointed };
  const layout = layoutOf(runs, parameters, query("x"), query("y"));
  const isRead = runs.length > 0 && !!(metrics.value.value ?? metrics.error.value);
  const { running } = array.job_array!.counts;
  return (
    <>
      <Head
        title={array.name}
        crumb={["Jobs", "jobs"]}
        state={running && array.desired === "running" ? <State kind="running">{running} running</State> : <Status instance={array} />}
        sentence={isRead ? <Sentence array={array} view={view} /> : <Skeleton width={420} />}
      >
        <AgainButton job={array} usualTime={usualTimeOf(runs)} kind="primary" />
        {reports.some(({ file_count }) => file_count) && (
          <a class="button" href={`/berth/v1/instances/${array.id}/results`} download={`${array.name}-results.tar`}>
            Download results
          </a>
        )}
        <Lifecycle instance={array} onChange={resource.refresh} />
      </Head>
      <Problem of={[resource, members].find(({ error }) => error.value) ?? metrics} />
      <Remarks instance={array} onChange={resource.refresh} />
      <Problems runs={runs} />
      <div class="sweep block">
        <Section
          title={isRead ? <MetricChoice view={view} names={namesOf(reports, true)} /> : <Skeleton width={120} />}
          note={isRead && <Axes view={view} layout={layout} />}
        >
          {isRead ? <Grid view={view} layout={layout} /> : <Skeleton width="100%" height={240} />}
        </Section>
        {!isRead ? (
          <Section title={<Skeleton width={120} />}>{<Skeleton width="100%" height={240} />}</Section>
        ) : name ? (
          <Curves view={view} />
        ) : (
          <NoMetrics array={array} />
        )}
      </div>
      <div class="split">
        {isRead ? (
          <RunsTable view={view} metrics={namesOf(reports)} />
        ) : (
          <Section title="Runs">{<Skeleton width="100%" height={200} />}</Section>
        )}
        <aside>
          <Facts array={array} runs={runs} />
        </aside>
      </div>
    </>
  );
}

/** Says which run is the best, and how the sweep goes on. */
export function Sentence({ array, view: { runs, best, goal, parameters } }: { array: Instance; view: SweepView }) {
  const { total, succeeded, failed, cancelled, waiting } = array.job_array!.counts;
  const forecast = array.desired === "running" ? forecastOf(runs) : undefined;
  const shown = parameters.slice(0, 4);
  const cause = causeOf(array);
  const ended = listOf(
    [failed && `${failed} failed`, cancelled && `${cancelled} ${cancelled === 1 ? "was" : "were"} cancelled`].filter(
      (text) => text !== 0,
    ) as string[],
  );
  const progress =
    succeeded === total
      ? `${total === 1 ? "The run is" : `All ${count(total, "run")} are`} done`
      : `${succeeded} of ${count(total, "run")} ${succeeded === 1 ? "is" : "are"} done${ended && `; ${ended}`}`;
  return (
    <>
      {best && (
        <>
          {isLive(array) ? "Best so far" : "Best"}: {titleOf(goal.name)} <b>{formatNumber(best.value!)}</b>
          {shown.map(({ name }, at) => (
            <Fragment key={name}>
              {at === 0 ? " with" : at === shown.length - 1 ? " and" : ","} {titleOf(name)} <b>{best.values[name]}</b>
            </Fragment>
          ))}{" "}
          in <a href={instanceHref(best.member)}>run {best.number}</a>.{" "}
        </>
      )}
      {(!best || !isLive(array) || (!waiting && !forecast)) && `${progress}. `}
      {waiting > 0 && `${count(waiting, "run")} ${waiting === 1 ? "waits" : "wait"}${forecast ? "; all" : ". "}`}
      {forecast && (
        <>
          {waiting ? "" : "All"} end at about <b>{when(now.value + forecast.time)}</b>.{" "}
        </>
      )}
      {cause && `${sentence(cause, array)} `}
      {isMe(array.owner) && isLive(array) && <NotifyMe />}
    </>
  );
}

/** Returns why no run runs, if the counts of the runs don't explain it. */
function causeOf({ cause = "", reason, job_array }: Instance): string {
  if (job_array!.counts.running || ["exited", "members_failed"].includes(reason)) return "";
  return cause;
}

/** Says why metrics are missing, once for each cause. */
export function Problems({ runs }: { runs: SweepRun[] }) {
  const causes = new Map<string, SweepRun[]>();
  for (const run of runs) if (run.problem) causes.set(run.problem, [...(causes.get(run.problem) ?? []).slice(0, 3), run]);
  return (
    <>
      {[...causes].slice(0, 3).map(([problem, some]) => (
        <p key={problem} class="warn">
          {some.length > 3
            ? count(runs.filter((run) => run.problem === problem).length, "run")
            : `${some.length === 1 ? "Run" : "Runs"} ${listOf(some.map(({ number }) => String(number)))}`}
          : {problem}.
        </p>
      ))}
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

function NoMetrics({ array }: { array: Instance }) {
  if (!mayRead(array)) {
    return (
      <Section title="Results">
        <p class="soft">
          {me.value?.read_contents
            ? `Only ${array.owner} and the admins of the workspace see the command, the parameters and the results.`
            : "This key reads no contents, so it doesn't show the command, the parameters and the results."}
        </p>
      </Section>
    );
  }
  return (
    <Section title={isLive(array) ? "No metrics yet" : "No metrics"} class="sweep-hint">
      <p class="soft">
        What a run writes to <code>$BERTH_RESULTS/metrics.json</code> becomes the colours of the grid, curves and columns. In Python:
      </p>
      <pre class="code">{example}</pre>
    </Section>
  );
}

export function Facts({ array, runs }: { array: Instance; runs: SweepRun[] }) {
  const { gpu_count, gpu_type, gpu_share, cpu_milli = 0, memory_mib } = array.resources;
  const gpus = !gpu_count
    ? ""
    : gpu_share && gpu_share < 1000
      ? `${percent(gpu_share / 1000)} of a GPU, `
      : gpu_type
        ? `${gpu_count} × ${gpuName(gpu_type)}, `
        : `${count(gpu_count, "GPU")}, `;
  const rate = rateOf(runs.flatMap(({ kind, member }) => (kind === "running" && member.latest_run) || []));
  const forecast = array.desired === "running" ? forecastOf(runs) : undefined;
  const fixed = (array.job_array?.sweep ?? []).filter(({ values }) => new Set(values).size === 1);
  const before = (
    <>
      <dt>Owner</dt>
      <dd>
        <Person user={array.owner} />
      </dd>
      {fixed.length > 0 && <dt>All runs</dt>}
      {fixed.length > 0 && <dd>{fixed.map(({ name, values }) => `${titleOf(name)} ${values[0]}`).join(", ")}</dd>}
      <dt>Each run</dt>
      <dd>
        {gpus}
        {count(cpu_milli / 1000, "core")}, {size(memory_mib)}
      </dd>
    </>
  );
  const after = (
    <>
      <dt>Submitted</dt>
      <dd>{when(array.created_at)}</dd>
      <dt>Cost</dt>
      <dd>
        <b>
          <LiveAmount micro={array.cost_micro_usd} perHour={rate} />
        </b>
        {!!forecast?.cost &&
          `, about ${roughMoney(Math.min(array.budget_micro_usd ?? Infinity, array.cost_micro_usd + forecast.cost))} at the end`}
      </dd>
      {!!array.budget_micro_usd && <dt>Budget</dt>}
      {!!array.budget_micro_usd && <dd>{money(array.budget_micro_usd)}</dd>}
    </>
  );
  return <WhatRuns job={array} before={before} after={after} />;
}
