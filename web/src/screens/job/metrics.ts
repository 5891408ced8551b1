// What jobs write to $BERTH_RESULTS/metrics.json: names, values and curves, and how people read them.
import type { components } from "../../native.gen";

export type Report = components["schemas"]["MetricsReport"];
export type Metric = components["schemas"]["Metric"];
export type MetricCurve = components["schemas"]["MetricsCurve"];

/** Returns a key as words, such as "val loss". */
export const titleOf = (name: string) => name.replaceAll("_", " ");

/** Whether the last value is NaN or infinite. */
export const hasDiverged = (metric: Metric | undefined) => /^(NaN|-?Infinity)$/.test(metric?.text ?? "");

export const isNumeric = (metric: Metric) => metric.value !== undefined || hasDiverged(metric);

/** Whether a key says how far a job has come, and not how good the job is. */
export const isProgress = (name: string) => /(^|\.)(_?steps?|global_step|iter(ation)?|epoch)$/.test(name);

/** Guesses from its name whether a lower value of a metric is better. */
export const isLowerBetter = (name: string) =>
  /loss|error|perplex|latency|regret|(^|[^a-z])(err|ppl|r?mse|mae|mape|wer|cer|fid|nll|bp[bc]|time|seconds|cost)($|[^a-z])/i.test(name);

/** Returns how likely a metric is the one that decides between runs. Higher is more likely. */
export function importanceOf(name: string): number {
  if (isProgress(name)) return -2;
  if (/(^|[^a-z])(lr|learning.rate|seed|index|time(stamp)?|runtime|seconds)($|[^a-z])/i.test(name)) return -1;
  const kind = /loss/i.test(name) ? 2 : /acc|score|reward|f1|auc|bleu|err|perplex|ppl|mse/i.test(name) ? 1 : 0;
  return kind + (/(^|[^a-z])(val|valid|validation|eval|dev)($|[^a-z])/i.test(name) ? 6 : /test/i.test(name) ? 3 : 0);
}

/** Returns names, the most important name first. */
export const byImportance = (names: string[]) => names.toSorted((a, b) => importanceOf(b) - importanceOf(a));

/** Formats a value with four digits that count, such as "2.208", "0.9021", "40,000" or "3.1e-5". */
export function formatNumber(value: number, digits = 4): string {
  const size = Math.abs(value);
  if (size >= 1e9 || (size > 0 && size < 1e-3))
    return Number(value.toPrecision(digits - 1))
      .toExponential()
      .replace("e+", "e");
  if (Number.isInteger(value) || size >= 10 ** digits) return Math.round(value).toLocaleString("en-US");
  return value.toPrecision(digits).replace(/^(.*)e\+.*$/, () => Math.round(value).toLocaleString("en-US"));
}

export const formatMetric = (metric: Metric | undefined) =>
  metric?.value !== undefined ? formatNumber(metric.value) : metric?.text || "–";
