// How the timeline API encodes GPU utilization over time, and how the two utilization charts draw it.

/** A series is base64 with one byte per step. The byte is a percentage, or this value if the load is unknown. */
export const unknownLoad = 255;

/** The areas to draw, back to front. A mean alone would hide a short burst or stall. */
export const loadLayers = [
  { series: "load_max", ink: "load", opacity: 0.3 },
  { series: "load", ink: "load", opacity: 1 },
  { series: "load_min", ink: "edge", opacity: 0.16 },
] as const;

export type LoadSeries = (typeof loadLayers)[number]["series"];

/** Combines the values of several GPUs at one time. */
export const combine: Record<LoadSeries, (values: number[]) => number> = {
  load_max: (values) => Math.max(...values),
  load: (values) => values.reduce((sum, value) => sum + value) / values.length,
  load_min: (values) => Math.min(...values),
};
