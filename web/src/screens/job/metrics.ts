// Interprets and formats the metrics that jobs write to their training logs or to $BERTH_RESULTS/metrics.json.
import type { components } from "../../native.gen";

export type Report = components["schemas"]["MetricsReport"];
export type Metric = components["schemas"]["Metric"];
export type MetricCurve = components["schemas"]["MetricsCurve"];

/** Leaves out the ranks of a gang that have nothing to report, since usually only rank 0 logs. One always remains. */
export function withoutSilentRanks(reports: Report[]): Report[] {
  const reporting = reports.filter(({ metrics, problem }) => metrics?.length || problem);
  return reporting.length ? reporting : reports.slice(0, 1);
}

/** Formats a metric's name for display, so that "val_loss" becomes "val loss". */
export const titleOf = (name: string) => name.replaceAll("_", " ");

/** Reports whether the latest value is NaN or infinite. */
export const hasDiverged = (metric: Metric | undefined) => /^(NaN|-?Infinity)$/.test(metric?.text ?? "");

export const isNumeric = (metric: Metric) => metric.value !== undefined || hasDiverged(metric);

/** Reports whether a metric measures a job's progress rather than its quality. */
export const isProgress = (name: string) => /(^|[./])(_?steps?|global_step|iter(ation)?|epoch)$/.test(name);

/** Guesses from a metric's name whether lower values are better. */
export function isLowerBetter(name: string): boolean {
  const anywhere = /loss|error|perplex|latency|regret/i;
  const wholeWord = /(^|[^a-z])(err|ppl|r?mse|mae|mape|wer|cer|fid|nll|bp[bc]|time|seconds|cost)($|[^a-z])/i;
  return anywhere.test(name) || wholeWord.test(name);
}

/** Guesses from a metric's name how likely people are to compare runs by it. Higher is more likely. */
export function importanceOf(name: string): number {
  if (isProgress(name)) return -2;

  const bookkeeping = /(^|[^a-z])(lr|learning.rate|seed|index|time(stamp)?|runtime|seconds?|flos)($|[^a-z])/i;
  if (bookkeeping.test(name)) return -1;

  return datasetScore(name) + kindScore(name);
}

/**
 * Scores validation metrics above test metrics, and test metrics above the rest. It always outweighs kindScore. Only
 * whole words count, as in the server's package jobmetrics, so "latest_loss" isn't a test metric.
 */
function datasetScore(name: string): number {
  if (/(^|[^a-z])(val|valid|validation|eval|dev)($|[^a-z])/i.test(name)) return 6;
  if (/(^|[^a-z])test($|[^a-z])/i.test(name)) return 3;
  return 0;
}

/** Scores losses highest, followed by other well-known quality metrics such as accuracy. */
function kindScore(name: string): number {
  if (/loss/i.test(name)) return 2;
  if (/acc|score|reward|f1|auc|bleu|err|perplex|ppl|mse/i.test(name)) return 1;
  return 0;
}

/** Sorts metric names, most important first. */
export const byImportance = (names: string[]) => names.toSorted((a, b) => importanceOf(b) - importanceOf(a));

/** Formats a value with four significant digits by default, such as "2.208", "0.9021", "40,000" or "3.1e-5". */
export function formatNumber(value: number, digits = 4): string {
  const size = Math.abs(value);
  const needsExponent = size >= 1e9 || (size > 0 && size < 1e-3);
  if (needsExponent) {
    const rounded = Number(value.toPrecision(digits - 1));
    return rounded.toExponential().replace("e+", "e");
  }

  const asInteger = () => Math.round(value).toLocaleString("en-US");
  if (Number.isInteger(value) || size >= 10 ** digits) return asInteger();

  // Rounding can add a digit, as with 9999.9, and toPrecision then switches to an exponent.
  const text = value.toPrecision(digits);
  return text.includes("e+") ? asInteger() : text;
}

export const formatMetric = (metric: Metric | undefined) =>
  metric?.value !== undefined ? formatNumber(metric.value) : metric?.text || "–";
