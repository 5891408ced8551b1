// A stacked area chart of a period's cumulative costs, with the budget and the forecast.
//
// A group is a person, project, workspace or GPU type, and a layer is the area drawn for it. The period is divided
// into steps, which are hours or days. Times are in milliseconds since the epoch.
import { useSignal } from "@preact/signals";
import { useLayoutEffect, useRef } from "preact/hooks";
import { LiveAmount } from "../../components/amount";
import { clock, money, roughMoney } from "../../format";
import { sumOf } from "../../lists";
import type { SpendingPeriod } from "../../model";
import { costText, limitText } from "./amount";
import { nameOf, type Period, utcDate } from "./period";
import { gridLines, type Group, stackEdges } from "./sums";

interface ChartProps {
  period: Period;
  /** The current time, according to the server. */
  present: number;
  /** The costs by group, or undefined until they have loaded. */
  groups?: Group[];
  /** The forecast and the budget. Only the current day and the current month have them. */
  outlook?: SpendingPeriod;
  /** The current spending rate, in micro-USD per hour. */
  rate: number;
  /** The ID of the group to highlight. */
  pointed?: string;
}

type Layer = Pick<Group, "id" | "name" | "cost" | "steps"> & { fill: string };

// Sizes and positions are in pixels.
const height = 250;
const topMargin = 8;
const baseline = height - 20; // the y coordinate of the time axis
const narrowWidth = 600; // narrower charts get fewer ticks
const legend = { width: 176, rowHeight: 14 };

const maxLayers = 8;

// Amounts are in micro-USD.
const cent = 10_000;
const emptyScale = 10e6; // the top of the scale when there is nothing to show

/** Returns a layer for each of the most expensive groups, and combines the rest into one. */
function layersOf(groups: Group[]): Layer[] {
  const paid = groups.filter(({ cost }) => cost > 0).map((group) => ({ ...group, fill: group.color() }));
  if (paid.length <= maxLayers) return paid;

  const largest = paid.slice(0, maxLayers - 1);
  const rest = paid.slice(maxLayers - 1);
  const others = {
    id: " others",
    name: `${rest.length} others`,
    cost: sumOf(rest, ({ cost }) => cost),
    steps: rest[0].steps.map((_, step) => sumOf(rest, (group) => group.steps[step])),
    fill: "var(--line-strong)",
  };
  return [...largest, others];
}

/** Returns the time and label of each tick on the time axis. */
function ticksOf({ unit, from, step }: Period, narrow: boolean): [number, string][] {
  if (unit === "day") {
    const hours = narrow ? [0, 6, 12, 18] : [0, 3, 6, 9, 12, 15, 18, 21];
    const times = hours.map((hour) => from + hour * step);
    return times.map((time) => [time, clock(time)]);
  }

  if (unit === "month") {
    const days = narrow ? [0, 7, 14, 21] : [0, 7, 14, 21, 28];
    const times = days.map((day) => from + day * step);
    return times.map((time) => [time, utcDate(time, { day: "numeric", month: "short" })]);
  }

  const months = narrow ? [0, 2, 4, 6, 8, 10] : [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11];
  const times = months.map((month) => new Date(from).setUTCMonth(month));
  return times.map((time) => [time, utcDate(time, { month: "short" })]);
}

/** Returns a ref to attach to an element, and that element's current width. */
function useWidth() {
  const ref = useRef<HTMLDivElement>(null);
  const width = useSignal(0);

  useLayoutEffect(() => {
    const observer = new ResizeObserver(([{ contentRect }]) => {
      width.value = contentRect.width;
    });
    observer.observe(ref.current!);
    return () => observer.disconnect();
  }, []);

  return [ref, width.value] as const;
}

/**
 * Returns the chart's scales: x and y convert a time and an amount to pixels, and highest is the amount at the top.
 * limitY is the y coordinate of the budget (limit), or undefined if there is none or it's off the chart.
 */
function scalesOf(period: Period, width: number, forecast: number, limit: number | undefined) {
  // The y-axis leaves some headroom. It excludes a budget far above the forecast, which would flatten the areas.
  const limitInScale = limit !== undefined && (limit <= 4 * forecast || forecast === 0);
  const highest = Math.max(forecast * 1.18, limitInScale ? limit * 1.07 : 0) || emptyScale;

  const duration = period.until - period.from;
  const x = (time: number) => ((Math.min(time, period.until) - period.from) / duration) * width;
  const y = (amount: number) => baseline - (amount / highest) * (baseline - topMargin);
  return { x, y, highest, limitY: limitInScale ? y(limit) : undefined };
}

/** Positions the total's label to the left of the current time's marker, or above it if there's no space there. */
function totalPositionOf(endX: number, totalY: number, width: number) {
  if (endX < 180) return { top: `${totalY - 46}px`, left: 0 };
  return { top: `${totalY - 28}px`, right: `${width - endX + 8}px` };
}

/** Positions the legend to the right of the areas, which end at endX. Returns undefined if it doesn't fit there. */
function legendPositionOf(endX: number, totalY: number, width: number, rows: number) {
  const fits = width - endX >= legend.width + 12 && baseline - totalY >= rows * legend.rowHeight - 4;
  if (!fits) return undefined;
  return { left: `${endX + 10}px`, bottom: `${height - baseline + 2}px`, width: `${legend.width}px` };
}

export function Chart({ period, present, groups, outlook, rate, pointed }: ChartProps) {
  const [ref, width] = useWidth();
  const hoveredStep = useSignal<number | undefined>(undefined);

  const layers = layersOf(groups ?? []);
  const total = sumOf(layers, ({ cost }) => cost);
  const forecast = Math.max(total, outlook?.forecast_micro_usd ?? 0);
  const limit = outlook?.limit_micro_usd ?? undefined;
  const ongoing = present < period.until;
  const { x, y, highest, limitY } = scalesOf(period, width, forecast, limit);

  // The areas stop at the current time, or at the end of a past period.
  const end = Math.min(present, period.until);
  const endX = x(end);
  const totalY = y(total);

  // A grid line that is close to the budget line is hidden, so that their labels don't overlap.
  const crowdsLimit = (amount: number) => limitY !== undefined && Math.abs(y(amount) - limitY) < 32;

  // A layer's outline runs forward along its upper edge, and back along the upper edge of the layer below it.
  const edges = stackEdges(layers);
  const pointsOf = (edge: number[]) =>
    edge.map((amount, step) => {
      const time = Math.min(end, period.from + step * period.step);
      return `${x(time).toFixed(1)},${y(amount).toFixed(1)}`;
    });
  const outlineOf = (index: number) => {
    const upper = edges[index];
    const lower = index > 0 ? edges[index - 1] : upper.map(() => 0);
    return [...pointsOf(upper), ...pointsOf(lower).reverse()].join(" ");
  };

  const hover = (event: PointerEvent) => {
    const fraction = (event.clientX - ref.current!.getBoundingClientRect().left) / width;
    const step = Math.floor((fraction * (period.until - period.from)) / period.step);
    const stepCount = layers[0]?.steps.length ?? 0;
    hoveredStep.value = step >= 0 && step < stepCount ? step : undefined;
  };

  const ticks = ticksOf(period, width < narrowWidth).filter(([time]) => time < period.until);

  const ofLimit = limit === undefined ? "" : ` of ${limitText(limit)}`;
  const atEnd = outlook ? `, forecast ${roughMoney(forecast)}` : "";
  const summary = `${money(total)}${ofLimit}${atEnd}`;
  const label = `Costs for ${nameOf(period, present)}: ${summary}. See the table below for a breakdown.`;

  return (
    <div class="costs-chart fades" ref={ref}>
      <svg
        width={width}
        height={height}
        role="img"
        aria-label={groups ? label : "Loading"}
        onPointerMove={hover}
        onPointerLeave={() => (hoveredStep.value = undefined)}
      >
        {groups &&
          gridLines(highest).map((amount) => (
            <GridLine key={amount} y={y(amount)} amount={amount} hidden={crowdsLimit(amount)} />
          ))}
        {layers.map(({ id, fill }, index) => (
          <polygon
            key={id}
            class={pointed !== undefined && pointed !== id ? "faded" : undefined}
            fill={fill}
            points={outlineOf(index)}
          />
        ))}
        <line x2="100%" y1={baseline} y2={baseline} stroke="var(--line-strong)" />
        {limit !== undefined && groups && <BudgetLine y={limitY} limit={limit} />}
        {groups && outlook && forecast > total && (
          <ForecastLine
            from={[endX, totalY]}
            bend={outlook.used_up_at ? x(Date.parse(outlook.used_up_at)) : width}
            to={[width, y(forecast)]}
            amount={forecast}
            limitY={limitY}
          />
        )}
        {groups && ongoing && (
          <rect x={endX - 0.75} y={totalY - 26} width="1.5" height={baseline - totalY + 26} fill="var(--accent)" />
        )}
        {ticks.map(([time, text]) => (
          <text key={time} x={x(time)} y={height - 4}>
            {text}
          </text>
        ))}
      </svg>
      {groups && (total > 0 || ongoing) && (
        <b class="costs-now" style={totalPositionOf(endX, totalY, width)}>
          {ongoing ? <LiveAmount micro={total} perHour={rate} /> : money(total)} {ongoing ? "so far" : "total"}
        </b>
      )}
      <Legend layers={layers} position={legendPositionOf(endX, totalY, width, layers.length)} />
      {hoveredStep.value !== undefined && (
        <Tip
          period={period}
          layers={layers}
          step={hoveredStep.value}
          x={x(period.from + (hoveredStep.value + 0.5) * period.step)}
          width={width}
        />
      )}
    </div>
  );
}

function GridLine({ y, amount, hidden }: { y: number; amount: number; hidden: boolean }) {
  if (hidden || amount < cent) return null;

  return (
    <>
      <line x2="100%" y1={y} y2={y} stroke="var(--line)" />
      <text y={y - 4}>{limitText(amount)}</text>
    </>
  );
}

/** Draws the budget and its label. If y is undefined, the budget is above the chart and only gets a label. */
function BudgetLine({ y, limit }: { y?: number; limit: number }) {
  let labelY = 12;
  if (y !== undefined) {
    // The label goes below the line, unless it would run into the time axis.
    labelY = y > baseline - 20 ? y - 6 : y + 14;
  }

  return (
    <>
      {y !== undefined && <line x2="100%" y1={y} y2={y} stroke="var(--ink)" stroke-width="1.2" />}
      <text class="strong" y={labelY}>
        Budget {limitText(limit)}
        {y === undefined && " (off the chart)"}
      </text>
    </>
  );
}

type Point = [x: number, y: number];

interface ForecastLineProps {
  from: Point;
  /** The x coordinate at which the budget runs out. The line is flat from there on. */
  bend: number;
  to: Point;
  amount: number;
  /** The y coordinate of the budget line, if it's within the chart. */
  limitY?: number;
}

/** Draws a dashed line from the current total to the forecast. */
function ForecastLine({ from, bend, to, amount, limitY }: ForecastLineProps) {
  const [fromX, fromY] = from;
  const [toX, toY] = to;

  // The label goes above the line. Near the end of the period, it must clear the label of the total too.
  let labelY = toY - 8;
  if (toX - fromX < 100) labelY = Math.min(labelY, fromY - 34);

  // If the budget line would cross the label, move the label above that line.
  if (limitY !== undefined && labelY > limitY - 4 && labelY < limitY + 12) labelY = limitY - 6;

  return (
    <>
      <polyline
        points={`${from} ${Math.max(fromX, bend)},${toY} ${to}`}
        fill="none"
        stroke="var(--ink)"
        stroke-width="1.6"
        stroke-dasharray="4 4"
      />
      <text class="strong" x={toX} y={Math.max(10, labelY)} text-anchor="end">
        about {roughMoney(amount)}
      </text>
    </>
  );
}

/** Lists the layers and their costs, at the given position within the chart or else below it. */
function Legend({ layers, position }: { layers: Layer[]; position?: Record<string, string> }) {
  const total = sumOf(layers, ({ cost }) => cost);
  return (
    <ul class={position ? "costs-legend inside" : "costs-legend"} style={position} aria-hidden="true">
      {layers.map(({ id, name, cost, fill }) => (
        <li key={id}>
          <i style={{ background: fill }} />
          <span>{name}</span>
          <span class="soft">{costText(cost, total)}</span>
        </li>
      ))}
    </ul>
  );
}

interface TipProps {
  period: Period;
  layers: Layer[];
  step: number;
  x: number;
  width: number;
}

/** A tooltip with the costs of one hour or day. It opens toward the middle of the chart. */
function Tip({ period, layers, step, x, width }: TipProps) {
  const from = period.from + step * period.step;
  const title =
    period.unit === "day"
      ? `${clock(from)} to ${clock(from + period.step)}`
      : utcDate(from, { weekday: "short", day: "numeric", month: "short" });

  const paid = layers.map((layer) => ({ ...layer, cost: layer.steps[step] ?? 0 })).filter(({ cost }) => cost > 0);
  const total = sumOf(paid, ({ cost }) => cost);
  const side = x < width / 2 ? { left: `${x + 14}px` } : { right: `${width - x + 14}px` };

  return (
    <div class="tip" style={{ top: "24px", ...side }}>
      <b>
        {title}: {money(total)}
      </b>
      <Legend layers={paid} position={{ position: "static" }} />
    </div>
  );
}
