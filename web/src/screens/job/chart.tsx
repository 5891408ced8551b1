// A line chart of a metric. Hovering selects the nearest curve, and dragging zooms in. Positions on the x-axis are
// called steps, as in training steps. Levels are the values on the y-axis that have a grid line.
import { useSignal } from "@preact/signals";
import type { RefObject } from "preact";
import { useId, useLayoutEffect, useRef } from "preact/hooks";
import type { MetricCurve } from "./metrics";
import { formatTick, levelsOf, type Scale, scaleOf, ticksBetween, withLogarithm } from "./scale";

export interface Line {
  id: string;
  curve: MetricCurve;
  color: string;
  /** The stroke width, in pixels. */
  weight: number;
  /** The text shown at the end of the line. */
  label?: string;
  /** The index of a point to mark with a dot. */
  dotAt?: number;
  /** Whether to mark the curve's restarts with labeled vertical lines, instead of only rings on the curve. */
  labelsRestarts?: boolean;
}

interface ChartProps {
  /** The chart's description for screen readers. */
  label: string;
  /** Later lines are drawn on top of earlier ones. */
  lines: Line[];
  scale: Scale;
  height: number;
  /** The space on the right for line labels, in pixels. */
  margin?: number;
  /** Names to show on the x-axis instead of the step numbers 0, 1, 2 and so on. */
  stepNames?: string[];
  /** Called with the line ID and index of the point nearest to the pointer. The ID is undefined if none is near. */
  onPoint?: (id: string | undefined, at: number) => void;
  /** Called with a line's ID when the user clicks the line. */
  onOpen?: (id: string) => void;
}

/** Returns an element's width in pixels, or 0 before the first layout. */
export function useWidth(element: RefObject<HTMLElement | null>): number {
  const width = useSignal(0);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([{ contentRect }]) => {
      requestAnimationFrame(() => {
        width.value = Math.floor(contentRect.width);
      });
    });
    width.value = element.current!.clientWidth;
    observer.observe(element.current!);
    return () => observer.disconnect();
  }, []);
  return width.value;
}

// The margins above and below the plot, in pixels.
const top = 16;
const bottom = 24;

/** The first and last step that a chart shows. */
type Zoom = [number, number];

const isShown = (step: number, zoom?: Zoom) => !zoom || (step >= zoom[0] && step <= zoom[1]);

const valuesIn = (lines: Line[], zoom?: Zoom) =>
  lines.map(({ curve }) => curve.values.filter((_, index) => isShown(curve.steps[index], zoom)));

/** The chart together with its zoom and log scale controls. */
export function Chart(props: ChartProps) {
  const zoom = useSignal<Zoom | undefined>(undefined);
  const wantsLogarithm = useSignal<boolean | undefined>(undefined); // undefined until the user clicks the checkbox
  const values = valuesIn(props.lines, zoom.value);
  const fitted = zoom.value ? scaleOf(values) : props.scale;
  const scale = withLogarithm(fitted, wantsLogarithm.value ?? fitted.isLogarithmic, values);

  // Ignore a zoom that leaves no line with at least two points.
  const zoomTo = (range: Zoom) => {
    const showsALine = valuesIn(props.lines, range).some(({ length }) => length > 1);
    if (showsALine) zoom.value = range;
  };

  return (
    <>
      <Drawing {...props} scale={scale} zoom={zoom.value} onZoom={zoomTo} />
      <div class="chart-tools small">
        {zoom.value ? (
          <button type="button" class="link" onClick={() => (zoom.value = undefined)}>
            Reset zoom
          </button>
        ) : (
          !props.stepNames && <span class="soft">Drag to zoom</span>
        )}
        {fitted.high > 0 && (
          <label class="check soft">
            <input
              type="checkbox"
              checked={scale.isLogarithmic}
              onChange={({ currentTarget }) => (wantsLogarithm.value = currentTarget.checked)}
            />
            Log scale
          </label>
        )}
      </div>
    </>
  );
}

// These distances are in pixels.
const minDrag = 8; // a shorter drag is a click
const maxHoverDistance = 40;
const levelSpacing = 60;
const stepSpacing = { named: 70, numbered: 120 };
const labelSize = { width: 90, height: 13 };
const labelCharacterWidth = 6.6;
const labelGap = 9;
const restartLabelWidth = 70;

/** Outliers are drawn at most this many chart heights away. */
const maxOvershoot = 5;
const maxStepNameLength = 12;

/** Returns the first and last step on the x-axis of a chart that isn't zoomed. */
function fullRange(lines: Line[], stepNames: string[] | undefined): Zoom {
  if (stepNames) return [-0.5, stepNames.length - 0.5];

  const first = Math.min(...lines.map(({ curve }) => curve.steps[0]));
  const last = Math.max(...lines.map(({ curve }) => curve.steps.at(-1)!));
  const startsNearZero = first > 0 && first < last / 10;
  return [startsNearZero ? 0 : first, last];
}

/** Aligns the label of a step so that it doesn't run off either side of the chart. */
function anchorAt(x: number, width: number) {
  if (x < 16) return "start";
  if (x > width - 20) return "end";
  return "middle";
}

/** A line that shows its label, and the point that the label belongs to, in pixels. */
interface Label {
  line: Line;
  x: number;
  y: number;
}

/** Picks the labels to show. Where two would overlap, the later line wins. endOf returns a curve's last point. */
function placeLabels(lines: Line[], endOf: (curve: MetricCurve) => number[] | undefined): Label[] {
  const placed: Label[] = [];
  for (const line of lines.toReversed()) {
    const end = line.label && endOf(line.curve);
    if (!end) continue;

    const [x, y] = end;
    const overlaps = (other: Label) =>
      Math.abs(other.x - x) < labelSize.width && Math.abs(other.y - y) < labelSize.height;
    if (!placed.some(overlaps)) placed.push({ line, x, y });
  }
  return placed;
}

/** Draws a dot with its label on the right. A label that doesn't fit there goes above and to the left. */
function drawLabel({ line: { id, color, label }, x, y }: Label, chartWidth: number) {
  const isLeft = x + labelGap + labelCharacterWidth * label!.length > chartWidth;
  return (
    <g key={id}>
      <circle cx={x} cy={y} r="3.5" fill={color} />
      <text
        x={isLeft ? x - labelGap : x + labelGap}
        y={Math.max(11, y + (isLeft ? -6 : 4))}
        text-anchor={isLeft ? "end" : "start"}
        class="end"
        style={{ fill: color }}
      >
        {label}
      </text>
    </g>
  );
}

/** Returns the point at which a curve continues after a restart. Downsampling may have dropped the exact one. */
function restartIndex({ steps }: MetricCurve, restart: number): number {
  const index = steps.findIndex((step) => step >= restart);
  return index < 0 ? steps.length - 1 : index;
}

/** Draws a labeled vertical line at each restart. positions has their x coordinates, in ascending order. */
function drawRestartLines(positions: number[], chartWidth: number, height: number) {
  // Restarts that are close together share a label.
  const groups: number[][] = [];
  for (const x of positions) {
    const group = groups.at(-1);
    if (group && x - group[0] < restartLabelWidth) group.push(x);
    else groups.push([x]);
  }

  return groups.map((group) => {
    const isLeft = group[0] + restartLabelWidth > chartWidth;
    return (
      <g key={group[0]} class="restart">
        {[...new Set(group)].map((x) => (
          <line key={x} x1={x} x2={x} y2={height - bottom} stroke="var(--soft)" stroke-dasharray="3 3" />
        ))}
        <text x={group[0] + (isLeft ? -4 : 4)} y={9} text-anchor={isLeft ? "end" : "start"}>
          {group.length > 1 ? `${group.length} restarts` : "restart"}
        </text>
      </g>
    );
  });
}

/** Returns the steps that get a tick on the x-axis. Named steps start at 0, and have no ticks between them. */
function stepTicks([first, last]: Zoom, plotWidth: number, areNamed: boolean) {
  if (areNamed) return ticksBetween(Math.max(first, 0), last, Math.max(2, plotWidth / stepSpacing.named), 1);

  const hasWholeSteps = last - first >= 1;
  return ticksBetween(first, last, Math.max(2, plotWidth / stepSpacing.numbered), hasWholeSteps ? 1 : 0);
}

/** The SVG itself, which also handles hovering, clicking and dragging. */
function Drawing(props: ChartProps & { zoom?: Zoom; onZoom: (zoom: Zoom) => void }) {
  const { label, lines, scale, height, margin = 4, stepNames, onPoint, onOpen, zoom, onZoom } = props;
  const drag = useSignal<[number, number] | undefined>(undefined); // the drag's starting and current x, in pixels
  const clip = useId();
  const box = useRef<HTMLDivElement>(null);
  const width = useWidth(box);

  // x and y convert steps and values to pixels.
  const right = Math.max(1, width - margin);
  const plotHeight = height - top - bottom - 8;
  const [first, last] = zoom ?? fullRange(lines, stepNames);
  const x = (step: number) => ((step - first) / (last - first || 1)) * right;
  const y = (value: number) => {
    const place = scale.place(value) || 0; // 0 is the bottom of the plot, and 1 is the top
    const clamped = Math.max(-maxOvershoot, Math.min(maxOvershoot, place));
    return top + (1 - clamped) * plotHeight;
  };
  const pointsOf = ({ steps, values }: MetricCurve) =>
    values.map((value, index) => {
      if (value === null || !isShown(steps[index], zoom)) return undefined;
      return [x(steps[index]), y(value)];
    });

  // Finds the point nearest to the pointer. If the chart has a single line, only the horizontal distance counts, and
  // there's no maximum distance.
  const nearest = ({ clientX, clientY }: MouseEvent) => {
    const origin = box.current!.getBoundingClientRect();
    const isSingle = lines.length === 1;
    const distanceTo = (point: number[] | undefined) => {
      if (!point) return Infinity;
      const dx = point[0] + origin.left - clientX;
      const dy = isSingle ? 0 : point[1] + origin.top - clientY;
      return Math.hypot(dx, dy);
    };

    let found = { id: undefined as string | undefined, at: 0, distance: isSingle ? Infinity : maxHoverDistance };
    for (const { id, curve } of lines) {
      for (const [at, point] of pointsOf(curve).entries()) {
        const distance = distanceTo(point);
        if (distance <= found.distance) found = { id, at, distance };
      }
    }
    return found;
  };

  const pixelOf = ({ clientX }: MouseEvent) => {
    const offset = clientX - box.current!.getBoundingClientRect().left;
    return Math.max(0, Math.min(right, offset));
  };

  const move = (event: MouseEvent) => {
    const { id, at } = nearest(event);
    onPoint?.(id, at);
    if (drag.value) drag.value = [drag.value[0], pixelOf(event)];
  };

  const press = (event: PointerEvent) => {
    move(event);
    const isPrimaryButton = event.button === 0;
    if (!isPrimaryButton) return;

    (event.currentTarget as Element).setPointerCapture(event.pointerId);
    drag.value = [pixelOf(event), pixelOf(event)];
  };

  // Ends a drag. A long one zooms in, and a short one is a click that opens the nearest line.
  const release = (event: PointerEvent) => {
    if (!drag.value) return;

    const [from, to] = [drag.value[0], pixelOf(event)].sort((a, b) => a - b);
    const { id } = nearest(event);
    drag.value = undefined;

    if (to - from >= minDrag && !stepNames) {
      const stepAt = (pixel: number) => first + (pixel / right) * (last - first);
      onZoom([stepAt(from), stepAt(to)]);
      return;
    }

    // On a touch screen, a tap only selects a line, because the user first needs to see which one they hit.
    if (id && matchMedia("(hover: hover)").matches) onOpen?.(id);
  };

  const leave = ({ pointerType }: PointerEvent) => {
    if (pointerType === "mouse") onPoint?.(undefined, 0);
  };

  // Work out what to draw: the dragged range, the grid lines, the x-axis ticks and the line labels.
  const dragged = drag.value?.toSorted((a, b) => a - b);
  const levels = levelsOf(scale, Math.max(3, Math.round(height / levelSpacing)));
  const ticks = stepTicks([first, last], right, !!stepNames);

  // A label goes at the line's last visible point, moved into the chart if that point is an outlier.
  const endOf = (curve: MetricCurve) => {
    const end = pointsOf(curve).findLast(Boolean);
    if (!end) return undefined;

    const [endX, endY] = end;
    return [endX, Math.max(2, Math.min(height - bottom, endY))];
  };
  const labels = placeLabels(lines, endOf);

  const restartsOf = ({ restarts }: MetricCurve) => (restarts ?? []).filter((step) => isShown(step, zoom));
  const labeledRestarts = lines.flatMap(({ curve, labelsRestarts }) => (labelsRestarts ? restartsOf(curve) : []));
  const ringsOf = (curve: MetricCurve) =>
    restartsOf(curve).flatMap((step) => {
      const value = curve.values[restartIndex(curve, step)];
      return value === null ? [] : [[x(curve.steps[restartIndex(curve, step)]), y(value)]];
    });

  return (
    <div ref={box} class="metric-chart fades" style={{ height: `${height}px` }}>
      {width > 0 && (
        <svg
          width={width}
          height={height}
          role="img"
          aria-label={label}
          onPointerMove={move}
          onPointerDown={press}
          onPointerUp={release}
          onPointerCancel={() => (drag.value = undefined)}
          onPointerLeave={leave}
        >
          {/* Let outliers run off the chart. If they were pinned to its edge, they would look like a plateau. */}
          <clipPath id={clip}>
            <rect x={-8} width={width + 16} height={height - bottom} />
          </clipPath>
          {dragged && !stepNames && (
            <rect x={dragged[0]} width={dragged[1] - dragged[0]} height={height - bottom} fill="var(--line)" />
          )}
          {levels.map((level) => (
            <line key={level} x2={right} y1={y(level)} y2={y(level)} stroke="var(--line)" />
          ))}
          {ticks.map((step) => (
            <text key={step} x={x(step)} y={height - 4} text-anchor={anchorAt(x(step), width)}>
              {stepNames ? stepNames[step]?.slice(0, maxStepNameLength) : formatTick(step)}
            </text>
          ))}
          {drawRestartLines(labeledRestarts.map(x), right, height)}
          {lines.map(({ id, curve, color, weight }) => (
            <path
              key={id}
              d={pathOf(pointsOf(curve))}
              clip-path={`url(#${clip})`}
              fill="none"
              stroke={color}
              stroke-width={curve.steps.length === 1 ? 5 + 2 * weight : weight}
              stroke-linejoin="round"
              stroke-linecap="round"
            />
          ))}
          {lines.flatMap(({ id, curve, color }) =>
            ringsOf(curve).map(([cx, cy], at) => (
              <circle
                key={`${id} ${at}`}
                class="restart-ring"
                cx={cx}
                cy={cy}
                r="3"
                stroke={color}
                clip-path={`url(#${clip})`}
              />
            )),
          )}
          {levels.map((level) => (
            <text key={level} x={right} y={y(level) - 4} text-anchor="end" class="level">
              {formatTick(level)}
            </text>
          ))}
          {lines.map(({ id, curve, color, dotAt }) => {
            const dot = dotAt !== undefined && pointsOf(curve)[dotAt];
            return dot && <circle key={id} cx={dot[0]} cy={dot[1]} r="3" fill={color} />;
          })}
          {labels.map((placed) => drawLabel(placed, width))}
        </svg>
      )}
    </div>
  );
}

/** Returns an SVG path through the points. A missing point leaves a gap, and a point between two gaps becomes a dot. */
export function pathOf(points: (number[] | undefined)[]): string {
  const segments = points.map((point, index) => {
    if (!point) return "";

    const position = `${point[0].toFixed(1)} ${point[1].toFixed(1)}`;
    const continuesLine = points[index - 1];

    // "h0" draws a line of zero length, whose round caps form the dot.
    return continuesLine ? `L${position}` : `M${position}h0`;
  });
  return segments.join("");
}
