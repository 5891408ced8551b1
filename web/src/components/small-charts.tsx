// Charts that fit into a line of text.
import type { ComponentChildren } from "preact";

/** A share from 0 to 1 as a bar, with a text that says the same. */
export function Meter({ fraction, colour, children }: { fraction: number | undefined; colour?: string; children?: ComponentChildren }) {
  return (
    <span class="meter">
      <span class="track fades" aria-hidden="true">
        <i style={{ background: colour, width: `${Math.min(100, Math.max(0, 100 * (fraction ?? 0)))}%` }} />
      </span>
      {children && <span>{children}</span>}
    </span>
  );
}

interface CurveProps {
  /** From 0 to 1. */
  values: number[];
  width?: number;
  height?: number;
  colour?: string;
  fill?: string;
  weight?: number;
}

/** A small curve without axes. */
export function Curve({ values, width = 120, height = 24, colour = "currentColor", fill, weight = 1.5 }: CurveProps) {
  const shown = values.length === 1 ? [values[0], values[0]] : values;
  const y = (value: number) => height - 1 - Math.min(1, Math.max(0, value || 0)) * (height - 2);
  const points = shown.map((value, at) => `${((at / (shown.length - 1)) * width).toFixed(1)},${y(value).toFixed(1)}`).join(" ");
  return (
    <svg viewBox={`0 0 ${width} ${height}`} width={width} height={height} preserveAspectRatio="none" aria-hidden="true">
      {fill && points && <polygon points={`0,${height} ${points} ${width},${height}`} fill={fill} />}
      <polyline
        points={points}
        fill="none"
        stroke={colour}
        stroke-width={weight}
        stroke-linejoin="round"
        vector-effect="non-scaling-stroke"
      />
    </svg>
  );
}
