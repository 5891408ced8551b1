// How the timeline API encodes GPU utilization (load) over time, and how the two utilization charts draw it.
//
// A series is a base64 string with one byte per time interval. Each byte is a percentage.

/** The byte for an interval in which the load is unknown. */
export const unknownLoad = 255;

/**
 * The areas to draw, back to front: the maximum, mean and minimum of each interval. The mean alone would hide a
 * short burst or stall. ink selects a shade of the owner's color.
 */
export const loadLayers = [
  { series: "load_max", ink: "load", opacity: 0.3 },
  { series: "load", ink: "load", opacity: 1 },
  { series: "load_min", ink: "edge", opacity: 0.16 },
] as const;

export type LoadSeries = (typeof loadLayers)[number]["series"];

/** For each series, the function that combines the values of several GPUs in one interval. */
export const combine: Record<LoadSeries, (values: number[]) => number> = {
  load_max: (values) => Math.max(...values),
  load: (values) => values.reduce((sum, value) => sum + value) / values.length,
  load_min: (values) => Math.min(...values),
};
