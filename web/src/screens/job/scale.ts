// Computes the ranges and ticks of the axes in metric charts.

/** The range of values that a chart shows. place maps a value to its height, from 0 (bottom) to 1 (top). */
export interface Scale {
  low: number;
  high: number;
  isLogarithmic: boolean;
  place: (value: number) => number;
}

/** A scale is logarithmic by default if its top is more than this many times its bottom. */
const maxLinearRatio = 300;

const maxTicks = 20;

/** Returns a scale that fits the curves. Curves that diverge can run off it, so they don't flatten the rest. */
export function scaleOf(curves: (number | null)[][]): Scale {
  const finite = curves.map((values) => values.filter((value) => value !== null)).filter((values) => values.length > 0);

  // Each curve's highest and lowest value. Both lists are sorted so that the most extreme value comes last.
  const highs = finite.map((values) => Math.max(...values)).sort((a, b) => a - b);
  const lows = finite.map((values) => Math.min(...values)).sort((a, b) => b - a);

  // Three quarters of the curves stay at or below usualHigh, and three quarters stay at or above usualLow. A high or
  // low that's beyond these by more than tolerance is an outlier, and the scale doesn't stretch to include it.
  const usualIndex = Math.floor((finite.length - 1) * 0.75);
  const usualHigh = highs[usualIndex];
  const usualLow = lows[usualIndex];
  const canHaveOutliers = finite.length > 2 && finite.some((values) => values.length > 1) && usualHigh > usualLow;
  const tolerance = canHaveOutliers ? 0.5 * (usualHigh - usualLow) : Infinity;

  // Always include each curve's first value. A curve that starts outside the usual range hasn't diverged.
  const starts = finite.map((values) => values[0]);
  const high = Math.max(...starts, ...highs.filter((value) => value <= usualHigh + tolerance));
  const low = Math.min(...starts, ...lows.filter((value) => value >= usualLow - tolerance));
  if (high > low) return defaultScale(low, high);

  // There are no values at all, or they're all the same.
  if (!Number.isFinite(low)) return defaultScale(0, 1);
  const padding = (Math.abs(low) || 1) / 2;
  return defaultScale(low - padding, low + padding);
}

function defaultScale(low: number, high: number): Scale {
  const isLogarithmic = low > 0 && high / low > maxLinearRatio;
  return scaleBetween(low, high, isLogarithmic);
}

/**
 * Converts a scale to linear or logarithmic, keeping its upper end. A logarithmic scale can't reach zero, so if
 * necessary its lower end is raised to the smallest positive value in curves, but no higher than half the upper end.
 */
export function withLogarithm({ low, high }: Scale, isLogarithmic: boolean, curves: (number | null)[][]): Scale {
  if (!isLogarithmic || high <= 0) return scaleBetween(low, high, false);
  if (low > 0) return scaleBetween(low, high, true);

  let lowestPositive = high / 2;
  for (const value of curves.flat()) {
    if (value !== null && value > 0) lowestPositive = Math.min(lowestPositive, value);
  }
  return scaleBetween(lowestPositive, high, true);
}

/** Returns the values at which to draw horizontal grid lines. There are about `count` of them. */
export function levelsOf({ low, high, isLogarithmic }: Scale, count: number): number[] {
  if (isLogarithmic) {
    // Prefer powers of ten. If the range is too narrow for those, try 1, 3, 10, 30 and so on.
    const powers = ticksBetween(Math.log10(low), Math.log10(high), count, 1);
    if (powers.length > 1) return powers.map((power) => 10 ** power);

    const decade = 10 ** Math.floor(Math.log10(low));
    const candidates = [1, 3, 10, 30, 100, 300].map((factor) => factor * decade);
    const inRange = candidates.filter((level) => level >= low && level <= high);
    if (inRange.length > 1) return inRange;
  }

  // A single grid line isn't enough to read the scale, so ask for twice as many in that case.
  const levels = ticksBetween(low, high, count);
  return levels.length > 1 ? levels : ticksBetween(low, high, 2 * count);
}

function scaleBetween(low: number, high: number, isLogarithmic: boolean): Scale {
  const transform = (value: number) => {
    // Zero and negative values have no logarithm, so they're clamped to one decade below the scale.
    if (isLogarithmic) return Math.log10(Math.max(value, low / 10));

    // Halving keeps the difference between two huge values from overflowing.
    return value / 2;
  };
  const place = (value: number) => (transform(value) - transform(low)) / (transform(high) - transform(low));
  return { low, high, isLogarithmic, place };
}

/** Returns a scale for a sweep's curves. It fits the whole of the best curve, even if that leaves the others far behind. */
export function sweepScaleOf(curves: (number | null)[][], best: (number | null)[] = []): Scale {
  const { low, high } = scaleOf(curves);
  return scaleOf([[low, high, ...best]]);
}

/** Returns about `count` round numbers from low to high. */
export function ticksBetween(low: number, high: number, count: number, smallestStep = 0): number[] {
  const roughStep = (high - low) / count;
  if (!Number.isFinite(roughStep) || roughStep <= 0) return [low];

  // Round the step to 1, 2, 5 or 10 times a power of ten. It may end up slightly smaller than the rough step.
  const power = 10 ** Math.floor(Math.log10(roughStep));
  const factor = [1, 2, 5, 10].find((factor) => factor * power >= roughStep * 0.8)!;
  const step = Math.max(smallestStep, power * factor);

  const first = Math.ceil(low / step);
  const last = Math.floor(high / step);
  const length = Math.min(maxTicks, last - first + 1);
  return Array.from({ length }, (_, index) => (first + index) * step);
}

/** Formats a number on an axis, such as "2.5" or "10k". */
export function formatTick(value: number): string {
  const size = Math.abs(value);
  const rounded = (part: number) => Number(part.toPrecision(6));

  const needsExponent = size >= 1e12 || (size > 0 && size < 1e-3);
  if (needsExponent) return rounded(value).toExponential().replace("e+", "e");
  if (size >= 1e9) return `${rounded(value / 1e9)}B`;
  if (size >= 1e6) return `${rounded(value / 1e6)}M`;
  if (size >= 1e4) return `${rounded(value / 1e3)}k`;
  return String(rounded(value));
}
