// The screen that compares the metrics of several jobs, which the URL lists as ?jobs=ID,ID.
//
// A sweep (job_array in the API) runs the same job with different parameters, once per task. Its ID adds a row for
// each task. A curve is the history of one metric.
import { useSignal } from "@preact/signals";
import { ApiError } from "../../api";
import { Empty, Problem, Skeleton } from "../../components/placeholders";
import { Search } from "../../components/search";
import { Head, Section } from "../../components/sections";
import { Status } from "../../components/status";
import { Time } from "../../components/time";
import { readInstance, readRecentInstances, searchedName } from "../../data";
import { count } from "../../format";
import { eventsOf, useResource } from "../../live";
import { canReadResults } from "../../me";
import type { Instance } from "../../model";
import { colorOf, isMe } from "../../people";
import { instanceHref, query, setQuery } from "../../router";
import { Chart } from "../job/chart";
import { readMetrics } from "../job/data";
import { formatMetric, hasDiverged, isProgress, type Report, titleOf, withoutSilentRanks } from "../job/metrics";
import { scaleOf } from "../job/scale";
import { chosenMetric } from "../sweep/data";
import { rankingOf } from "../sweep/runs";

/** A job, or one task of a sweep. */
interface Row {
  /** The ID in the URL that this row came from. All tasks of a sweep have the same one. */
  chosen: string;
  /** The job or sweep, or undefined if it wasn't found. */
  job?: Instance;
  /** The row's metrics, or the problem that explains why there are none. */
  report: Partial<Report>;
}

const chosenIds = () => query("jobs").split(",").filter(Boolean);
const choose = (ids: string[]) => setQuery({ jobs: ids.join(","), q: "" });

/** Fetches the rows for one ID in the URL. An unreadable job yields a row that says why, rather than an error. */
async function readRows(chosen: string): Promise<Row[]> {
  const job = await readInstance(chosen);
  if (!job) return [{ chosen, report: { problem: "deleted, or not in your workspaces" } }];

  try {
    // For a single job, fetch all curves ("*"). For a sweep, fetch only the curves of the selected metric.
    let curves = "*";
    if (job.job_array) {
      const withoutCurves = await readMetrics(job.id, "");
      curves = chosenMetric(withoutCurves);
    }

    const reports = await readMetrics(job.id, curves);
    if (reports.length === 0) return [{ chosen, job, report: { problem: "not started yet" } }];

    const shown = job.job_array ? reports : withoutSilentRanks(reports);
    return shown.map((report) => ({ chosen, job, report }));
  } catch (error) {
    if (!(error instanceof ApiError) || error.code === "unreachable") throw error;
    return [{ chosen, job, report: { problem: error.message } }];
  }
}

const idOf = ({ chosen, report }: Row) => report.instance ?? chosen;
const metricOf = ({ report }: Row, name: string) => report.metrics?.find((metric) => metric.name === name);

function nameOf({ job, report }: Row): string {
  if (!job) return "Unknown job";

  const name = job.job_array || job.gang_jobs ? (report.name ?? job.name) : job.name;
  return isMe(job.owner) ? name : `${job.owner}/${name}`;
}

const maxMetricColumns = 4;

export function Compare() {
  const ids = chosenIds();
  const load = async () => {
    const rowsPerId = await Promise.all(ids.map(readRows));
    return rowsPerId.flat();
  };
  const resource = useResource(load, [query("jobs"), query("metric")], { polls: true });

  const rows = resource.value.value;
  const reports = rows?.map(({ report }) => report as Report) ?? [];
  const names = rankingOf(reports, "").names.filter((name) => !isProgress(name));
  const metric = chosenMetric(reports);

  // The metric in the chart comes first among the table's metric columns.
  const columns = [...new Set([metric, ...names])].filter(Boolean).slice(0, maxMetricColumns);
  const pointed = useSignal<string | undefined>(undefined); // the ID of the row whose curve is under the pointer

  return (
    <>
      <Head crumb={["Jobs", "jobs"]} title="Compare jobs" sentence="Copy this page's URL to share the comparison." />
      <div class="split compare block">
        <div>
          <Problem of={resource} />
          {!rows && !resource.error.value && <Skeleton width="100%" height={320} />}
          {rows?.length === 0 && <Empty>Add jobs to compare their metrics</Empty>}
          {rows && metric && <Curves rows={rows} metric={metric} names={names} pointed={pointed} />}
          {!!rows?.length && <Values rows={rows} names={columns} pointed={pointed.value} />}
        </div>
        <Candidates ids={ids} />
      </div>
    </>
  );
}

interface CurvesProps {
  rows: Row[];
  metric: string;
  names: string[];
  /** The ID of the row whose curve is under the pointer. */
  pointed: { value: string | undefined };
}

/** Charts one metric of all rows, with a dropdown for choosing the metric. */
function Curves({ rows, metric, names, pointed }: CurvesProps) {
  const lines = rows.flatMap((row, index) => {
    const rowMetric = metricOf(row, metric);
    const highlighted = idOf(row) === pointed.value;

    let label: string | undefined;
    if (hasDiverged(rowMetric)) {
      label = `${nameOf(row)} diverged`;
    } else if (highlighted) {
      label = nameOf(row);
    }

    const curve = rowMetric?.curve;
    if (!curve) return [];
    return { id: idOf(row), curve, color: colorOf(index, "edge"), weight: highlighted ? 2.6 : 1.5, label };
  });

  const axisTitles = lines.map(({ curve }) => titleOf(curve.axis ?? "entry").trim());
  const axes = [...new Set(axisTitles)];
  const title = axes.length ? `${titleOf(metric)} by ${axes.join(" or ")}` : titleOf(metric);

  const choice = (
    <select
      name="metric"
      aria-label="Metric"
      value={metric}
      onChange={({ currentTarget }) => setQuery({ metric: currentTarget.value })}
    >
      {[...new Set([...names, metric])].map((name) => (
        <option key={name} value={name}>
          {titleOf(name)}
        </option>
      ))}
    </select>
  );

  return (
    <Section title={title} note={axes.length > 1 && "These jobs count progress differently"} end={choice}>
      {lines.length ? (
        <Chart
          key={metric}
          label={`${titleOf(metric)} for ${count(lines.length, "job")}. See the table below for values.`}
          lines={lines}
          scale={scaleOf([lines.flatMap(({ curve }) => curve.values)])}
          height={320}
          onPoint={(id) => (pointed.value = id)}
        />
      ) : (
        <Empty>These jobs logged only one value each</Empty>
      )}
    </Section>
  );
}

/** Narrow screens show only the first metric column. */
const metricClass = (column: number) => (column === 0 ? "right" : "right p3");

/** Whether a row is the first for its ID in the URL. A sweep has many rows, but only one Remove button. */
const startsGroup = (rows: Row[], index: number) => rows[index - 1]?.chosen !== rows[index].chosen;

const remove = (row: Row) => choose(chosenIds().filter((id) => id !== row.chosen));

/** A table of each row's latest metric values. */
const Values = ({ rows, names, pointed }: { rows: Row[]; names: string[]; pointed: string | undefined }) => (
  <table aria-label="Latest values">
    <thead>
      <tr>
        <th>Job</th>
        <th class="p2">Status</th>
        {names.map((name, column) => (
          <th key={name} class={metricClass(column)}>
            {titleOf(name)}
          </th>
        ))}
        <th>
          <span class="hidden-text">Actions</span>
        </th>
      </tr>
    </thead>
    <tbody>
      {rows.map((row, index) => (
        <tr key={idOf(row)} class={idOf(row) === pointed ? "on" : undefined}>
          <td class="text">
            <i class="swatch" style={{ background: colorOf(index, "edge") }} />
            {row.job ? <a href={instanceHref({ id: idOf(row), kind: "job" })}>{nameOf(row)}</a> : nameOf(row)}{" "}
            {row.report.problem && <small class="warn">{row.report.problem}</small>}
          </td>
          <td class="p2">{row.job && !row.job.job_array && <Status instance={row.job} />}</td>
          {names.map((name, column) => (
            <td key={name} class={metricClass(column)}>
              {formatMetric(metricOf(row, name))}
            </td>
          ))}
          <td class="right">
            {startsGroup(rows, index) && (
              <button type="button" class="small" onClick={() => remove(row)}>
                {row.job?.job_array ? "Remove sweep" : "Remove"}
              </button>
            )}
          </td>
        </tr>
      ))}
    </tbody>
  </table>
);

const maxCandidates = 10;

/** Offers jobs to add: the newest ones whose results the user may read, narrowed by the search. */
function Candidates({ ids }: { ids: string[] }) {
  const search = searchedName(query("q").toLowerCase()) || undefined;
  const jobs = useResource(() => readRecentInstances({ workspace: "*", kind: "job", search }), [search], {
    changedBy: eventsOf("instance."),
  });
  const offered = jobs.value.value?.filter((job) => canReadResults(job) && !ids.includes(job.id)).toReversed();

  return (
    <aside aria-label="Add a job">
      <Section title="Add a job">
        <Search label="Search jobs" />
        <Problem of={jobs} />
        {offered?.length === 0 && <Empty>No more jobs</Empty>}
        <ul class="entries">
          {offered?.slice(0, maxCandidates).map((job) => (
            <li key={job.id}>
              <span class="two-lines">
                <b>{job.name}</b>
                <small>
                  {job.owner}, <Time at={job.created_at} />
                  {job.job_array && `, ${count(job.job_array.counts.total, "task")}`}
                </small>
              </span>
              <button
                type="button"
                class="small"
                aria-label={`Add ${job.name}`}
                onClick={() => choose([...ids, job.id])}
              >
                Add
              </button>
            </li>
          ))}
        </ul>
      </Section>
    </aside>
  );
}
