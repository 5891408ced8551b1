// Shows a single job's results: its metrics, their curves and its result files.
import { useSignal } from "@preact/signals";
import { HelpLink } from "../../components/help-link";
import { Skeleton, Problem } from "../../components/placeholders";
import { Section } from "../../components/sections";
import { bytes, count } from "../../format";
import type { Instance } from "../../model";
import { color } from "../../people";
import { href } from "../../router";
import { Chart } from "./chart";
import { isLive, readMetrics, useMetrics } from "./data";
import { Gallery } from "./gallery";
import { formatMetric, formatNumber, hasDiverged, importanceOf, type Metric, type Report, titleOf } from "./metrics";
import { ResumeLink } from "./resume-link";
import { scaleOf } from "./scale";

/** How many curves, values and files are shown until the user clicks "Show all". */
const collapsedLimits = { curves: 3, values: 8, files: 6 };

/** The server stops counting result files at this number. */
const maxFileCount = 1000;

/**
 * Picks what to show of a report. The most important metrics that have a curve get a chart (withCurves), and the rest
 * are listed as plain values. Unless showsAll is set, each list is cut to collapsedLimits. hasMore says whether that
 * left anything out.
 */
function selectResults(report: Report | undefined, showsAll: boolean) {
  const limits = showsAll ? undefined : collapsedLimits;
  const metrics = (report?.metrics ?? []).toSorted((a, b) => importanceOf(b.name) - importanceOf(a.name));
  const withCurves = metrics.filter(({ curve }) => curve).slice(0, limits?.curves);
  const values = metrics.filter((metric) => !withCurves.includes(metric)).slice(0, limits?.values);
  const files = (report?.files ?? []).slice(0, limits?.files);

  const hasMoreCurves = values.some(({ curve }) => curve);
  const hasMoreValues = withCurves.length + values.length < metrics.length;
  const hasMoreFiles = files.length < (report?.files?.length ?? 0);
  return { metrics, withCurves, values, files, hasMore: hasMoreCurves || hasMoreValues || hasMoreFiles };
}

export function JobResults({ job }: { job: Instance }) {
  const resource = useMetrics(job, () => readMetrics(job.id, "*"));
  const showsAll = useSignal(false);

  // A report lists the job's metrics and result files.
  const isLoaded = !!resource.value.value;
  const report: Report | undefined = resource.value.value?.[0];

  // A job can have a volume but no report, for example after a transfer to another owner.
  const hasOnlyVolume = isLoaded && !report && !!job.volume;
  const isAwaitingReport = !isLoaded && !!job.latest_run?.started_at;
  const hasSomethingToShow = !!report || hasOnlyVolume || isAwaitingReport;
  if (!hasSomethingToShow) return null;

  const { metrics, withCurves, values, files, hasMore } = selectResults(report, showsAll.value);
  const unlisted = (report?.file_count ?? 0) - files.length;

  const hasEarlierRuns = (job.latest_run?.attempt ?? 0) > 1;
  const canDownload = hasOnlyVolume || !!report?.file_count || hasEarlierRuns;
  const hasNoMetrics = report && !metrics.length && !report.problem;

  const buttons = (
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
      {canDownload && (
        <a class="button small" href={`/berth/v1/instances/${job.id}/results`} download={`${job.name}-results.tar`}>
          Download results
        </a>
      )}
    </>
  );

  return (
    <Section title="Results" class="job-results" end={buttons}>
      <Problem of={resource} />
      {hasOnlyVolume && <p class="soft">Any results from earlier runs will be listed here after the next start.</p>}
      {!isLoaded && !resource.error.value && <Skeleton width="60%" />}
      {report?.problem && <p class="warn">{asSentence(report.problem)}</p>}
      {report?.started_over_after && (
        <p class="warn">
          Training started over after {report.started_over_after}. <ResumeLink />
        </p>
      )}
      {hasNoMetrics && (
        <p class="soft">
          {isLive(job) ? "No metrics yet" : "No metrics"}. Log them with TensorBoard, or write lines like{" "}
          <code>{`{"step": 100, "loss": 0.31}`}</code> to{" "}
          <code>$BERTH_RESULTS/metrics.json</code> to chart them here. <HelpLink to="users/metrics" />
        </p>
      )}
      {withCurves.length > 0 && (
        <div class="metric-curves">
          {withCurves.map((metric) => (
            <MetricWithCurve
              key={metric.name}
              metric={metric}
              ink={isLive(job) ? color(job.owner, "edge") : "var(--ink)"}
            />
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
      {report && <Gallery job={job} report={report} />}
      {files.length > 0 && (
        <ul class="result-files" aria-label="Result files">
          {files.map(({ name, size_bytes, directory }) => (
            <li key={name}>
              <code>{directory ? `${name}/` : name}</code> {!directory && <small>{bytes(size_bytes)}</small>}
            </li>
          ))}
          {unlisted > 0 && (
            <li class="soft">
              and {report?.file_count === maxFileCount ? "many more" : count(unlisted, "more", "more")}
            </li>
          )}
        </ul>
      )}
    </Section>
  );
}

/** Adds a period and capitalizes the first word, unless it's a file name. */
const asSentence = (text: string) => `${text.replace(/^\w(?=\w* )/, (letter) => letter.toUpperCase())}.`;

/** A chart of one metric. The caption shows the value under the pointer, or otherwise the latest value. */
function MetricWithCurve({ metric, ink }: { metric: Metric; ink: string }) {
  const curve = metric.curve!;
  const hoveredIndex = useSignal<number | undefined>(undefined);
  const at = hoveredIndex.value ?? curve.steps.length - 1;
  const value = curve.values[at];

  return (
    <figure>
      <figcaption>
        <small title={metric.name}>{titleOf(metric.name)}</small>
        <strong class={hasDiverged(metric) && hoveredIndex.value === undefined ? "bad" : undefined}>
          {hoveredIndex.value === undefined ? formatMetric(metric) : formatNumber(value ?? NaN)}
        </strong>{" "}
        <small>
          at {titleOf(curve.axis ?? "entry").trim()} {formatNumber(curve.steps[at] ?? 0)}
        </small>
      </figcaption>
      <Chart
        label={`${metric.name} chart`}
        lines={[{ id: metric.name, curve, color: ink, weight: 1.6, dotAt: at, labelsRestarts: true }]}
        scale={scaleOf([curve.values])}
        height={130}
        onPoint={(id, at) => (hoveredIndex.value = id ? at : undefined)}
      />
    </figure>
  );
}
