// Plots of measurements over time. The uPlot library is downloaded when the first plot is shown.
import { useEffect, useRef } from "preact/hooks";
import type uPlot from "uplot";
import { clock } from "../format";
import { color, colorOf } from "../people";
import { isDark, token } from "../theme";

export interface Series {
  label: string;
  /** One value for each time. A null leaves a gap in the line. */
  values: (number | null)[];
  /** The user whose color to use if this is the only line, or undefined for gray. With several lines, it's ignored. */
  user?: string;
}

interface PlotProps {
  /** Describes the plot for screen readers. */
  label: string;
  /** Unix times in seconds, ascending. */
  times: number[];
  series: Series[];
  format: (value: number | null | undefined) => string;
  /** The top of the y-axis. By default, the axis adapts to the values. */
  max?: number;
  /** Whether to put the y-axis ticks at powers of two, for sizes in bytes. */
  isBinary?: boolean;
}

const height = 150;

/** The x-axis covers at least this many seconds. */
const minSpanSeconds = 300;

/** Plots the last hour of one or more series that share a unit. */
export function Plot({ label, times, series, format, max, isBinary }: PlotProps) {
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | undefined>(undefined);

  const data = [times, ...series.map(({ values }) => values)] as uPlot.AlignedData;

  // uPlot loads asynchronously, so draw reads the data through a ref to get the newest.
  const latest = useRef(data);
  latest.current = data;

  // Create the plot, and recreate it when its series, scale or theme change.
  useEffect(() => {
    const element = box.current!;
    let canceled = false;

    const draw = async () => {
      const { default: UPlot } = await import("uplot");
      if (canceled) return;

      plot.current?.destroy();
      const options = optionsOf(element, { series, format, max, isBinary });
      plot.current = new UPlot(options, latest.current, element);
    };
    void draw();

    const resizes = new ResizeObserver(() => plot.current?.setSize({ width: element.clientWidth, height }));
    resizes.observe(element);

    return () => {
      canceled = true;
      resizes.disconnect();
      plot.current?.destroy();
      plot.current = undefined;
    };
  }, [series.map((one) => one.label).join(), max, isDark.value]);

  useEffect(() => plot.current?.setData(data), [times]);

  const currentValues = series.map(({ label, values }) => `${label} ${format(values.at(-1))}`);
  const description = `${label} over the last hour. Current: ${currentValues.join(", ")}`;
  return <div class="plot" ref={box} role="img" aria-label={description} />;
}

function optionsOf(
  element: HTMLElement,
  { series, format, max, isBinary }: Omit<PlotProps, "label" | "times">,
): uPlot.Options {
  const axis = {
    stroke: token("soft"),
    grid: { stroke: token("line"), width: 1 },
    ticks: { show: false },
    font: "11px system-ui",
  };

  return {
    width: element.clientWidth,
    height,
    scales: {
      x: { range: (_, first, last) => [Math.min(first, last - minSpanSeconds), last] },
      // Leave 10% of headroom, and keep the range from being empty when all values are zero.
      y: { range: (_, __, highest) => [0, max ?? Math.max(highest * 1.1, 1e-9)] },
    },
    axes: [
      {
        ...axis,
        grid: { show: false },
        values: (_, ticks) => ticks.map((tick) => clock(tick * 1000)),
        incrs: [60, 120, 300, 600, 900, 1800], // the allowed distances between ticks, in seconds
        space: 70,
        size: 26,
      },
      {
        ...axis,
        values: (_, ticks) => ticks.map(format),
        size: 58,
        space: 36,
        incrs: isBinary ? powersOfTwo : undefined,
      },
    ],
    series: [
      { label: "Time", value: (_, time) => (time ? clock(time * 1000) : "now") },
      ...series.map(({ label, user }, position) => ({
        label,
        stroke: series.length > 1 ? colorOf(position, "edge") : color(user, "edge"),
        fill: series.length > 1 ? undefined : color(user, "held"),
        width: 1.5,
        points: { show: false },
        // The legend shows the value under the cursor, or the latest value if the cursor is elsewhere.
        value: (plot: uPlot, value: number | null, seriesIndex: number, cursorIndex: number | null) =>
          format(cursorIndex === null ? plot.data[seriesIndex].at(-1) : value),
      })),
    ],
    cursor: { drag: { x: false, y: false }, points: { size: 6 } },
  };
}

const powersOfTwo = Array.from({ length: 52 }, (_, exponent) => 2 ** exponent);
