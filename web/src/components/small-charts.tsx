// Charts that fit into a line of text.
import type { ComponentChildren } from "preact";

const clamp = (value: number, max: number) => Math.min(max, Math.max(0, value));

interface MeterProps {
  fraction: number | undefined;
  color?: string;
  children?: ComponentChildren;
}

/** Shows a fraction from 0 to 1 as a bar. The children give the same value as text. */
export function Meter({ fraction, color, children }: MeterProps) {
  const percent = clamp(100 * (fraction ?? 0), 100);
  return (
    <span class="meter">
      <span class="track fades" aria-hidden="true">
        <i style={{ background: color, width: `${percent}%` }} />
      </span>
      {children && <span>{children}</span>}
    </span>
  );
}

interface CurveProps {
  /** The values to draw, each from 0 to 1. */
  values: number[];
  width?: number;
  height?: number;
  color?: string;
  fill?: string;
  weight?: number;
}

/** A sparkline: a small curve without axes. */
export function Curve({ values, width = 120, height = 24, color = "currentColor", fill, weight = 1.5 }: CurveProps) {
  // A line needs two points, so a single value is drawn as a flat line.
  const shown = values.length === 1 ? [values[0], values[0]] : values;

  // y leaves a one-pixel margin at the top and bottom.
  const x = (index: number) => (index / (shown.length - 1)) * width;
  const y = (value: number) => height - 1 - clamp(value || 0, 1) * (height - 2);
  const points = shown.map((value, index) => `${x(index).toFixed(1)},${y(value).toFixed(1)}`).join(" ");

  return (
    <svg viewBox={`0 0 ${width} ${height}`} width={width} height={height} preserveAspectRatio="none" aria-hidden="true">
      {fill && points && <polygon points={`0,${height} ${points} ${width},${height}`} fill={fill} />}
      <polyline
        points={points}
        fill="none"
        stroke={color}
        stroke-width={weight}
        stroke-linejoin="round"
        vector-effect="non-scaling-stroke"
      />
    </svg>
  );
}
