// Compares the metrics of any jobs. The URL lists them (?jobs=ID,ID), and a sweep stands for all of its tasks.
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
import { mayReadResults } from "../../me";
import type { Instance } from "../../model";
import { colourOf, isMe } from "../../people";
import { instanceHref, query, setQuery } from "../../router";
import { Chart } from "../job/chart";
import { readMetrics } from "../job/data";
import { formatMetric, hasDiverged, isProgress, type Report, titleOf } from "../job/metrics";
import { scaleOf } from "../job/scale";
import { chosenMetric } from "../sweep/data";
import { namesOf } from "../sweep/runs";

/** A job, or one task of a sweep. */
interface Row {
  /** The ID in the URL. */
  chosen: string;
  job?: Instance;
  report: Partial<Report>;
}

const chosenIds = () => query("jobs").split(",").filter(Boolean);
const choose = (ids: string[]) => setQuery({ jobs: ids.join(","), q: "" });

/** One unreadable job doesn't hide the others. */
async function readRows(chosen: string): Promise<Row[]> {
  const job = await readInstance(chosen);
  if (!job) return [{ chosen, report: { problem: "deleted, or not in your workspaces" } }];
  try {
    const curves = job.job_array ? chosenMetric(await readMetrics(job.id, "")) : "*";
    const reports = await readMetrics(job.id, curves);
    return reports.length ? reports.map((report) => ({ chosen, job, report })) : [{ chosen, job, report: { problem: "not started yet" } }];
  } catch (error) {
    if (!(error instanceof ApiError) || error.code === "unreachable") throw error;
    return [{ chosen, job, report: { problem: error.message } }];
  }
}

const idOf = ({ chosen, report }: Row) => report.instance ?? chosen;
const metricOf = ({ report }: Row, name: string) => report.metrics?.find((metric) => metric.name === name);

function nameOf({ job, report }: Row): string {
  if (!job) return "Unknown job";
  const name = job.job_array ? (report.name ?? job.name) : job.name;
  return isMe(job.owner) ? name : `${job.owner}/${name}`;
}

export function Compare() {
  const ids = chosenIds();
  const resource = useResource(async () => (await Promise.all(ids.map(readRows))).flat(), [query("jobs"), query("metric")], { polls: true });
  const rows = resource.value.value;
  const reports = rows?.map(({ report }) => report as Report) ?? [];
  const names = namesOf(reports, true).filter((name) => !isProgress(name));
  const metric = chosenMetric(reports);
  const pointed = useSignal<string | undefined>(undefined);
  return (
    <>
      <Head crumb={["Jobs", "jobs"]} title="Compare jobs" sentence="Copy this page's URL to share the comparison." />
      <div class="split compare block">
        <div>
          <Problem of={resource} />
          {!rows && !resource.error.value && <Skeleton width="100%" height={320} />}
          {rows?.length === 0 && <Empty>Add jobs to compare their metrics</Empty>}
          {rows && metric && <Curves rows={rows} metric={metric} names={names} pointed={pointed} />}
          {!!rows?.length && <Values rows={rows} names={[...new Set([metric, ...names])].filter(Boolean).slice(0, 4)} pointed={pointed.value} />}
        </div>
        <Candidates ids={ids} />
      </div>
    </>
  );
}

function Curves({ rows, metric, names, pointed }: { rows: Row[]; metric: string; names: string[]; pointed: { value: string | undefined } }) {
  const lines = rows.flatMap((row, at) => {
    const curve = metricOf(row, metric)?.curve;
    const isPointed = idOf(row) === pointed.value;
    const label = hasDiverged(metricOf(row, metric)) ? `${nameOf(row)} diverged` : isPointed ? nameOf(row) : undefined;
    return curve ? { id: idOf(row), curve, colour: colourOf(at, "edge"), weight: isPointed ? 2.6 : 1.5, label } : [];
  });
  const axes = [...new Set(lines.map(({ curve }) => titleOf(curve.axis ?? "entry").trim()))];
  const choice = (
    <select name="metric" aria-label="Metric" value={metric} onChange={({ currentTarget }) => setQuery({ metric: currentTarget.value })}>
      {[...new Set([...names, metric])].map((name) => (
        <option key={name} value={name}>
          {titleOf(name)}
        </option>
      ))}
    </select>
  );
  return (
    <Section title={`${titleOf(metric)}${axes.length ? ` by ${axes.join(" or ")}` : ""}`} note={axes.length > 1 && "These jobs count progress differently"} end={choice}>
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

const Values = ({ rows, names, pointed }: { rows: Row[]; names: string[]; pointed: string | undefined }) => (
  <table aria-label="Latest values">
    <thead>
      <tr>
        <th>Job</th>
        <th class="p2">Status</th>
        {names.map((name, at) => (
          <th key={name} class={at ? "right p3" : "right"}>
            {titleOf(name)}
          </th>
        ))}
        <th>
          <span class="hidden-text">Actions</span>
        </th>
      </tr>
    </thead>
    <tbody>
      {rows.map((row, number) => (
        <tr key={idOf(row)} class={idOf(row) === pointed ? "on" : undefined}>
          <td class="text">
            <i class="swatch" style={{ background: colourOf(number, "edge") }} />
            {row.job ? <a href={instanceHref({ id: idOf(row), kind: "job" })}>{nameOf(row)}</a> : nameOf(row)}{" "}
            {row.report.problem && <small class="warn">{row.report.problem}</small>}
          </td>
          <td class="p2">{row.job && !row.job.job_array && <Status instance={row.job} />}</td>
          {names.map((name, at) => (
            <td key={name} class={at ? "right p3" : "right"}>
              {formatMetric(metricOf(row, name))}
            </td>
          ))}
          <td class="right">
            {rows[number - 1]?.chosen !== row.chosen && (
              <button type="button" class="small" onClick={() => choose(chosenIds().filter((id) => id !== row.chosen))}>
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

/** The newest jobs whose results the user may read, or those that match the search. */
function Candidates({ ids }: { ids: string[] }) {
  const search = searchedName(query("q").toLowerCase()) || undefined;
  const jobs = useResource(() => readRecentInstances({ workspace: "*", kind: "job", search }), [search], { changedBy: eventsOf("instance.") });
  const offered = jobs.value.value?.filter((job) => mayReadResults(job) && !ids.includes(job.id)).toReversed();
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
              <button type="button" class="small" aria-label={`Add ${job.name}`} onClick={() => choose([...ids, job.id])}>
                Add
              </button>
            </li>
          ))}
        </ul>
      </Section>
    </aside>
  );
}
