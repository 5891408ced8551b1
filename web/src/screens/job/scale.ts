// The ranges and the ticks of the axes in the charts of metrics.

/** The values that a chart shows, and the place of a value from 0 (bottom) to 1 (top). */
export interface Scale {
  low: number;
  high: number;
  isLogarithmic: boolean;
  place: (value: number) => number;
}

/** Returns a scale for curves. A few runs that diverge don't flatten the other runs: their values may be outside of the scale. */
export function scaleOf(curves: (number | null)[][]): Scale {
  const finite = curves.map((values) => values.filter((value) => value !== null)).filter((values) => values.length > 0);
  const highs = finite.map((values) => Math.max(...values)).sort((a, b) => a - b);
  const lows = finite.map((values) => Math.min(...values)).sort((a, b) => b - a);
  // The usual range reaches to the highs and the lows of three quarters of the curves. A value beyond it by more than reach is an outlier.
  const usual = Math.floor((finite.length - 1) * 0.75);
  const reach = finite.length > 2 && finite.some((values) => values.length > 1) ? 0.5 * (highs[usual] - lows[usual]) || Infinity : Infinity;
  // A curve that begins outside of the usual range has no outlier: the curve is only different.
  const starts = finite.map((values) => values[0]);
  let high = Math.max(...starts, ...highs.filter((value) => value <= highs[usual] + reach));
  let low = Math.min(...starts, ...lows.filter((value) => value >= lows[usual] - reach));
  if (!(high > low)) [low, high] = Number.isFinite(low) ? [low - (Math.abs(low) || 1) / 2, low + (Math.abs(low) || 1) / 2] : [0, 1];
  return scaleBetween(low, high, low > 0 && high / low > 300);
}

/** Returns a linear or logarithmic scale with the same upper end. A logarithmic one starts at a positive value. */
export function withLogarithm({ low, high }: Scale, isLogarithmic: boolean, curves: (number | null)[][]): Scale {
  if (!isLogarithmic || high <= 0) return scaleBetween(low, high, false);
  const lowest = curves.flat().reduce<number>((least, value) => (value !== null && value > 0 ? Math.min(least, value) : least), high / 2);
  return scaleBetween(low > 0 ? low : lowest, high, true);
}

/** Returns the values that get a grid line. */
export function levelsOf({ low, high, isLogarithmic }: Scale, count: number): number[] {
  const powers = isLogarithmic ? ticksBetween(Math.log10(low), Math.log10(high), count, 1) : [];
  if (powers.length > 1) return powers.map((power) => 10 ** power);
  const decade = 10 ** Math.floor(Math.log10(low));
  const steps = [1, 3, 10, 30, 100, 300].map((factor) => factor * decade).filter((level) => level >= low && level <= high);
  if (isLogarithmic && steps.length > 1) return steps;
  const levels = ticksBetween(low, high, count);
  return levels.length > 1 ? levels : ticksBetween(low, high, 2 * count); // one line alone doesn't show the scale
}

function scaleBetween(low: number, high: number, isLogarithmic: boolean): Scale {
  const map = (value: number) => (isLogarithmic ? Math.log10(Math.max(value, low / 10)) : value / 2); // halves can't overflow
  return { low, high, isLogarithmic, place: (value) => (map(value) - map(low)) / (map(high) - map(low)) };
}

/** Widens a scale, so that the scale has the values of one more curve. */
export function widenScale(scale: Scale, values: (number | null)[]): Scale {
  return scaleOf([[scale.low, scale.high, ...values]]);
}

/** Returns about `count` round numbers from low to high. */
export function ticksBetween(low: number, high: number, count: number, smallestStep = 0): number[] {
  const rough = (high - low) / count;
  if (!(rough > 0) || !Number.isFinite(rough)) return [low];
  const power = 10 ** Math.floor(Math.log10(rough));
  const step = Math.max(smallestStep, power * [1, 2, 5, 10].find((factor) => factor * power >= rough * 0.8)!);
  const first = Math.ceil(low / step);
  return Array.from({ length: Math.min(20, Math.floor(high / step) - first + 1) }, (_, at) => (first + at) * step);
}

/** Formats a number on an axis, such as "2.5" or "10 k". */
export function formatTick(value: number): string {
  const size = Math.abs(value);
  const rounded = (part: number) => Number(part.toPrecision(6));
  if (size >= 1e12 || (size > 0 && size < 1e-3)) return rounded(value).toExponential().replace("e+", "e");
  const [unit, letter] = size >= 1e9 ? [1e9, "B"] : size >= 1e6 ? [1e6, "M"] : size >= 1e4 ? [1e3, "k"] : [1, ""];
  return rounded(value / unit) + letter;
}
