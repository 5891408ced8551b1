// The results of a single job: its metrics with their curves, and its files.
import { useSignal } from "@preact/signals";
import { HelpLink } from "../../components/help-link";
import { Skeleton, Problem } from "../../components/placeholders";
import { Section } from "../../components/sections";
import { bytes, count } from "../../format";
import type { Instance } from "../../model";
import { colour } from "../../people";
import { href } from "../../router";
import { Chart } from "./chart";
import { isLive, readMetrics, useMetrics } from "./data";
import { formatMetric, formatNumber, hasDiverged, importanceOf, type Metric, type Report, titleOf } from "./metrics";
import { scaleOf } from "./scale";

/** How many curves, values and files the screen shows before "Show all". */
const atFirst = { curves: 3, values: 8, files: 6 };

export function JobResults({ job }: { job: Instance }) {
  const resource = useMetrics(job, () => readMetrics(job.id, "*"));
  const showsAll = useSignal(false);
  const reports = resource.value.value;
  const report: Report | undefined = reports?.[0];
  const hasOnlyDisk = !!reports && !report && !!job.volume; // as after a hand-over
  if (!report && !hasOnlyDisk && (reports || !job.latest_run?.started_at)) return null; // the job hasn't started
  const metrics = (report?.metrics ?? []).toSorted((a, b) => importanceOf(b.name) - importanceOf(a.name));
  const withCurves = metrics.filter(({ curve }) => curve).slice(0, showsAll.value ? undefined : atFirst.curves);
  const values = metrics.filter((metric) => !withCurves.includes(metric)).slice(0, showsAll.value ? undefined : atFirst.values);
  const files = (report?.files ?? []).slice(0, showsAll.value ? undefined : atFirst.files);
  const hasMore =
    values.some(({ curve }) => curve) || withCurves.length + values.length < metrics.length || files.length < (report?.files?.length ?? 0);
  const unlisted = (report?.file_count ?? 0) - files.length;
  const end = (
    <>
      {(hasMore || showsAll.value) && (
        <button type="button" class="small" onClick={() => (showsAll.value = !showsAll.value)}>
          {showsAll.value ? "Show less" : "Show all"}
        </button>
      )}
      {metrics.length > 0 && (
        <a class="button small" href={href(`compare?jobs=${job.id}`)}>
          Compare
        </a>
      )}
      {(hasOnlyDisk || !!report?.file_count || (job.latest_run?.attempt ?? 0) > 1) && (
        <a class="button small" href={`/berth/v1/instances/${job.id}/results`} download={`${job.name}-results.tar`}>
          Download results
        </a>
      )}
    </>
  );
  return (
    <Section title="Results" class="job-results" end={end}>
      <Problem of={resource} />
      {hasOnlyDisk && <p class="soft">Any results from earlier runs will be listed here after the next start.</p>}
      {!reports && !resource.error.value && <Skeleton width="60%" />}
      {report?.problem && <p class="warn">{asSentence(report.problem)}</p>}
      {report && !metrics.length && !report.problem && (
        <p class="soft">
          {isLive(job) ? "No metrics yet" : "No metrics"}. Write lines like <code>{`{"step": 100, "loss": 0.31}`}</code> to{" "}
          <code>$BERTH_RESULTS/metrics.json</code> to chart them here. <HelpLink to="users/metrics" />
        </p>
      )}
      {withCurves.length > 0 && (
        <div class="metric-curves">
          {withCurves.map((metric) => (
            <MetricWithCurve key={metric.name} metric={metric} ink={isLive(job) ? colour(job.owner, "edge") : "var(--ink)"} />
          ))}
        </div>
      )}
      {values.length > 0 && (
        <dl class="metric-values">
          {values.map((metric) => (
            <div key={metric.name}>
              <dt title={metric.name}>{titleOf(metric.name)}</dt>
              <dd class={hasDiverged(metric) ? "bad" : undefined} title={String(metric.value ?? metric.text)}>
                {formatMetric(metric)}
              </dd>
            </div>
          ))}
        </dl>
      )}
      {files.length > 0 && (
        <ul class="result-files" aria-label="Result files">
          {files.map(({ name, size_bytes, directory }) => (
            <li key={name}>
              <code>{directory ? `${name}/` : name}</code> {!directory && <small>{bytes(size_bytes)}</small>}
            </li>
          ))}
          {unlisted > 0 && <li class="soft">and {report?.file_count === 1000 ? "many more" : count(unlisted, "more", "more")}</li>}
        </ul>
      )}
    </Section>
  );
}

/** The name of a file keeps its small first letter. */
const asSentence = (text: string) => `${text.replace(/^\w(?=\w* )/, (letter) => letter.toUpperCase())}.`;

function MetricWithCurve({ metric, ink }: { metric: Metric; ink: string }) {
  const curve = metric.curve!;
  const pointed = useSignal<number | undefined>(undefined);
  const at = pointed.value ?? curve.steps.length - 1;
  const value = curve.values[at];
  return (
    <figure>
      <figcaption>
        <small title={metric.name}>{titleOf(metric.name)}</small>
        <strong class={hasDiverged(metric) && pointed.value === undefined ? "bad" : undefined}>
          {pointed.value === undefined ? formatMetric(metric) : formatNumber(value ?? NaN)}
        </strong>{" "}
        <small>
          at {titleOf(curve.axis ?? "entry").trim()} {formatNumber(curve.steps[at] ?? 0)}
        </small>
      </figcaption>
      <Chart
        label={`${metric.name} chart`}
        lines={[{ id: metric.name, curve, colour: ink, weight: 1.6, dotAt: at }]}
        scale={scaleOf([curve.values])}
        height={130}
        onPoint={(id, at) => (pointed.value = id ? at : undefined)}
      />
    </figure>
  );
}
