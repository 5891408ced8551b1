// Plots of measurements over time. uPlot is loaded with the first plot.
import { useEffect, useRef } from "preact/hooks";
import type uPlot from "uplot";
import { clock } from "../format";
import { colour, colourOf } from "../people";
import { isDark, token } from "../theme";

export interface Series {
  label: string;
  /** One value for each time. A missing value is a gap in the line. */
  values: (number | null)[];
  /** The user whose colour the line has. By default, a single line is grey, and several lines have the colours of the palette. */
  user?: string;
}

interface PlotProps {
  /** Says what the plot shows, for screen readers. */
  label: string;
  /** Unix times in seconds, ascending. */
  times: number[];
  series: Series[];
  format: (value: number | null | undefined) => string;
  /** The upper end of the scale; by default, the scale follows the values. */
  max?: number;
  /** Puts the marks of the scale at powers of two, for sizes in bytes. */
  isBinary?: boolean;
}

const height = 150;
const shortest = 300; // the plot shows at least these seconds

/** Shows one or several quantities with the same unit during the last hour. */
export function Plot({ label, times, series, format, max, isBinary }: PlotProps) {
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | undefined>(undefined);
  const data = [times, ...series.map(({ values }) => values)] as uPlot.AlignedData;
  const latest = useRef(data);
  latest.current = data;

  useEffect(() => {
    const element = box.current!;
    let isGone = false;
    const draw = async () => {
      const { default: UPlot } = await import("uplot");
      if (isGone) return;
      plot.current?.destroy();
      plot.current = new UPlot(optionsOf(element, { series, format, max, isBinary }), latest.current, element);
    };
    void draw();
    const resizes = new ResizeObserver(() => plot.current?.setSize({ width: element.clientWidth, height }));
    resizes.observe(element);
    return () => {
      isGone = true;
      resizes.disconnect();
      plot.current?.destroy();
      plot.current = undefined;
    };
  }, [series.map((one) => one.label).join(), max, isDark.value]);

  useEffect(() => plot.current?.setData(data), [times]);

  const now = series.map(({ label, values }) => `${label} ${format(values.at(-1))}`);
  return <div class="plot" ref={box} role="img" aria-label={`${label} over the last hour. Current: ${now.join(", ")}`} />;
}

function optionsOf(element: HTMLElement, { series, format, max, isBinary }: Omit<PlotProps, "label" | "times">): uPlot.Options {
  const axis = { stroke: token("soft"), grid: { stroke: token("line"), width: 1 }, ticks: { show: false }, font: "11px system-ui" };
  return {
    width: element.clientWidth,
    height,
    scales: {
      x: { range: (_, first, last) => [Math.min(first, last - shortest), last] },
      y: { range: (_, __, highest) => [0, max ?? Math.max(highest * 1.1, 1e-9)] },
    },
    axes: [
      {
        ...axis,
        grid: { show: false },
        values: (_, ticks) => ticks.map((tick) => clock(tick * 1000)),
        incrs: [60, 120, 300, 600, 900, 1800],
        space: 70,
        size: 26,
      },
      { ...axis, values: (_, ticks) => ticks.map(format), size: 58, space: 36, incrs: isBinary ? powersOfTwo : undefined },
    ],
    series: [
      { label: "Time", value: (_, time) => (time ? clock(time * 1000) : "now") },
      ...series.map(({ label, user }, at) => ({
        label,
        stroke: series.length > 1 ? colourOf(at, "edge") : colour(user, "edge"),
        fill: series.length > 1 ? undefined : colour(user, "held"),
        width: 1.5,
        points: { show: false },
        value: (plot: uPlot, value: number | null, which: number, index: number | null) =>
          format(index === null ? plot.data[which].at(-1) : value),
      })),
    ],
    cursor: { drag: { x: false, y: false }, points: { size: 6 } },
  };
}

const powersOfTwo = Array.from({ length: 52 }, (_, exponent) => 2 ** exponent);
