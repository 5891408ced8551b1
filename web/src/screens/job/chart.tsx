// Curves of a metric, with axes. The pointer selects the nearest curve, and dragging zooms in.
import { useSignal } from "@preact/signals";
import type { RefObject } from "preact";
import { useId, useLayoutEffect, useRef } from "preact/hooks";
import type { MetricCurve } from "./metrics";
import { formatTick, levelsOf, type Scale, scaleOf, ticksBetween, withLogarithm } from "./scale";

export interface Line {
  id: string;
  curve: MetricCurve;
  colour: string;
  weight: number;
  /** A text at the end of the line. */
  label?: string;
  /** The index of a point that gets a dot. */
  dotAt?: number;
}

interface ChartProps {
  /** What screen readers say. */
  label: string;
  /** Later lines cover earlier lines. */
  lines: Line[];
  scale: Scale;
  height: number;
  /** Room at the right for the labels of lines, in pixels. */
  margin?: number;
  /** Texts for the steps 0, 1, 2, …, instead of numbers. */
  stepNames?: string[];
  /** Gets the line and the index of the point that is nearest to the pointer. */
  onPoint?: (id: string | undefined, at: number) => void;
  onOpen?: (id: string) => void;
}

/** Returns the width of an element in pixels; 0 before the first layout. */
export function useWidth(element: RefObject<HTMLElement | null>): number {
  const width = useSignal(0);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([{ contentRect }]) => requestAnimationFrame(() => (width.value = Math.floor(contentRect.width))));
    width.value = element.current!.clientWidth;
    observer.observe(element.current!);
    return () => observer.disconnect();
  }, []);
  return width.value;
}

const top = 16;
const bottom = 24;

/** The first and the last step that a chart shows. */
type Zoom = [number, number];

const isShown = (step: number, zoom?: Zoom) => !zoom || (step >= zoom[0] && step <= zoom[1]);

const valuesIn = (lines: Line[], zoom?: Zoom) => lines.map(({ curve }) => curve.values.filter((_, at) => isShown(curve.steps[at], zoom)));

export function Chart(props: ChartProps) {
  const zoom = useSignal<Zoom | undefined>(undefined);
  const wantsLogarithm = useSignal<boolean | undefined>(undefined);
  const values = valuesIn(props.lines, zoom.value);
  const fitted = zoom.value ? scaleOf(values) : props.scale;
  const scale = withLogarithm(fitted, wantsLogarithm.value ?? fitted.isLogarithmic, values);
  const zoomTo = (range: Zoom) => {
    if (valuesIn(props.lines, range).some(({ length }) => length > 1)) zoom.value = range;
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

/** A shorter drag, in pixels, is a click. */
const shortestDrag = 8;

function Drawing(props: ChartProps & { zoom?: Zoom; onZoom: (zoom: Zoom) => void }) {
  const { label, lines, scale, height, margin = 4, stepNames, onPoint, onOpen, zoom, onZoom } = props;
  const drag = useSignal<[number, number] | undefined>(undefined); // from and to, in pixels
  const clip = useId();
  const box = useRef<HTMLDivElement>(null);
  const width = useWidth(box);
  const right = Math.max(1, width - margin);
  let [first, last] = stepNames
    ? [-0.5, stepNames.length - 0.5]
    : [Math.min(...lines.map(({ curve }) => curve.steps[0])), Math.max(...lines.map(({ curve }) => curve.steps.at(-1)!))];
  if (first > 0 && first < last / 10) first = 0;
  if (zoom) [first, last] = zoom;
  const x = (step: number) => ((step - first) / (last - first || 1)) * right;
  const y = (value: number) => top + (1 - Math.max(-5, Math.min(5, scale.place(value) || 0))) * (height - top - bottom - 8);
  const pointsOf = ({ steps, values }: MetricCurve) =>
    values.map((value, at) => (value === null || !isShown(steps[at], zoom) ? undefined : [x(steps[at]), y(value)]));

  const nearest = ({ clientX, clientY }: MouseEvent) => {
    const { left, top } = box.current!.getBoundingClientRect();
    let found = { id: undefined as string | undefined, at: 0, distance: lines.length === 1 ? Infinity : 40 };
    for (const { id, curve } of lines) {
      pointsOf(curve).forEach((point, at) => {
        const distance = point ? Math.hypot(point[0] + left - clientX, lines.length === 1 ? 0 : point[1] + top - clientY) : Infinity;
        if (distance <= found.distance) found = { id, at, distance };
      });
    }
    return found;
  };
  const pixelOf = ({ clientX }: MouseEvent) => Math.max(0, Math.min(right, clientX - box.current!.getBoundingClientRect().left));
  const point = (event: MouseEvent) => {
    const { id, at } = nearest(event);
    onPoint?.(id, at);
    if (drag.value) drag.value = [drag.value[0], pixelOf(event)];
  };
  const press = (event: PointerEvent) => {
    point(event);
    if (event.button !== 0) return;
    (event.currentTarget as Element).setPointerCapture(event.pointerId);
    drag.value = [pixelOf(event), pixelOf(event)];
  };
  const dragged = drag.value?.toSorted((a, b) => a - b);
  const release = (event: PointerEvent) => {
    if (!drag.value) return;
    const [from, to] = [drag.value[0], pixelOf(event)].sort((a, b) => a - b);
    const stepAt = (pixel: number) => first + (pixel / right) * (last - first);
    const { id } = nearest(event);
    drag.value = undefined;
    if (to - from >= shortestDrag && !stepNames) onZoom([stepAt(from), stepAt(to)]);
    else if (id && matchMedia("(hover: hover)").matches) onOpen?.(id); // a finger first has to see which line it has hit
  };

  const levels = levelsOf(scale, Math.max(3, Math.round(height / 60)));
  const marks = ticksBetween(
    Math.max(first, stepNames ? 0 : first),
    last,
    Math.max(2, right / (stepNames ? 70 : 120)),
    stepNames || last - first >= 1 ? 1 : 0,
  );
  const endOf = (curve: MetricCurve) => {
    const end = pointsOf(curve).findLast(Boolean);
    return end && [end[0], Math.max(2, Math.min(height - bottom, end[1]))];
  };
  const taken: number[][] = []; // places of labels; the label of a later line wins
  const labelled = lines.toReversed().filter(({ label, curve }) => {
    const end = label && endOf(curve);
    if (!end || taken.some(([x, y]) => Math.abs(x - end[0]) < 90 && Math.abs(y - end[1]) < 13)) return false;
    taken.push(end);
    return true;
  });
  return (
    <div ref={box} class="metric-chart fades" style={{ height: `${height}px` }}>
      {width > 0 && (
        <svg
          width={width}
          height={height}
          role="img"
          aria-label={label}
          onPointerMove={point}
          onPointerDown={press}
          onPointerUp={release}
          onPointerCancel={() => (drag.value = undefined)}
          onPointerLeave={({ pointerType }) => pointerType === "mouse" && onPoint?.(undefined, 0)}
        >
          {/* An outlier leaves the chart. Drawn along the edge, it would look like a plateau. */}
          <clipPath id={clip}>
            <rect x={-8} width={width + 16} height={height - bottom} />
          </clipPath>
          {dragged && !stepNames && <rect x={dragged[0]} width={dragged[1] - dragged[0]} height={height - bottom} fill="var(--line)" />}
          {levels.map((level) => (
            <line key={level} x2={right} y1={y(level)} y2={y(level)} stroke="var(--line)" />
          ))}
          {marks.map((step) => (
            <text key={step} x={x(step)} y={height - 4} text-anchor={x(step) < 16 ? "start" : x(step) > width - 20 ? "end" : "middle"}>
              {stepNames ? stepNames[step]?.slice(0, 12) : formatTick(step)}
            </text>
          ))}
          {lines.map(({ id, curve, colour, weight }) => (
            <path
              key={id}
              d={pathOf(pointsOf(curve))}
              clip-path={`url(#${clip})`}
              fill="none"
              stroke={colour}
              stroke-width={curve.steps.length === 1 ? 5 + 2 * weight : weight}
              stroke-linejoin="round"
              stroke-linecap="round"
            />
          ))}
          {levels.map((level) => (
            <text key={level} x={right} y={y(level) - 4} text-anchor="end" class="level">
              {formatTick(level)}
            </text>
          ))}
          {lines.map(({ id, curve, colour, dotAt }) => {
            const dot = dotAt !== undefined && pointsOf(curve)[dotAt];
            return dot && <circle key={id} cx={dot[0]} cy={dot[1]} r="3" fill={colour} />;
          })}
          {labelled.map(({ id, curve, colour, label }) => {
            const [endX, endY] = endOf(curve)!;
            const isLeft = endX + 9 + 6.6 * label!.length > width;
            return (
              <g key={id}>
                <circle cx={endX} cy={endY} r="3.5" fill={colour} />
                <text
                  x={endX + (isLeft ? -9 : 9)}
                  y={Math.max(11, endY + (isLeft ? -6 : 4))}
                  text-anchor={isLeft ? "end" : "start"}
                  class="end"
                  style={{ fill: colour }}
                >
                  {label}
                </text>
              </g>
            );
          })}
        </svg>
      )}
    </div>
  );
}

/** Returns a path through points. A missing point is a gap, and a point between gaps is a dot. */
export const pathOf = (points: (number[] | undefined)[]) =>
  points
    .map((point, at) =>
      point ? `${points[at - 1] ? "L" : "M"}${point[0].toFixed(1)} ${point[1].toFixed(1)}${points[at - 1] ? "" : "h0"}` : "",
    )
    .join("");
