// The costs of a period as stacked areas that add up over time, with the budget and the forecast.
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
  present: number;
  /** Undefined until the costs are read. */
  groups?: Group[];
  outlook?: SpendingPeriod;
  /** By how much the costs grow now, in micro-USD an hour. */
  rate: number;
  /** The id of the group that stands out. */
  pointed?: string;
}

type Layer = Pick<Group, "id" | "name" | "cost" | "steps"> & { fill: string };

const height = 250;
const bottom = height - 20;
const mostLayers = 8;
const legend = { width: 176, row: 14 };

/** Returns the largest groups, and the rest as one layer. */
function layersOf(groups: Group[]): Layer[] {
  const paid = groups.filter(({ cost }) => cost > 0).map((group) => ({ ...group, fill: group.colour() }));
  if (paid.length <= mostLayers) return paid;
  const rest = paid.splice(mostLayers - 1);
  const steps = rest[0].steps.map((_, at) => sumOf(rest, (group) => group.steps[at]));
  return [
    ...paid,
    { id: " others", name: `${rest.length} others`, cost: sumOf(rest, ({ cost }) => cost), steps, fill: "var(--line-strong)" },
  ];
}

/** Returns the times and the texts of the time axis. */
function ticksOf({ unit, from, step }: Period, isNarrow: boolean): [number, string][] {
  if (unit === "day")
    return (isNarrow ? [0, 6, 12, 18] : [0, 3, 6, 9, 12, 15, 18, 21]).map((hours) => [from + hours * step, clock(from + hours * step)]);
  if (unit === "month")
    return [0, 7, 14, 21, ...(isNarrow ? [] : [28])].map((days) => [
      from + days * step,
      utcDate(from + days * step, { day: "numeric", month: "short" }),
    ]);
  const months = Array.from({ length: 12 }, (_, month) => new Date(from).setUTCMonth(month));
  return months.filter((_, month) => !isNarrow || month % 2 === 0).map((at) => [at, utcDate(at, { month: "short" })]);
}

function useWidth() {
  const ref = useRef<HTMLDivElement>(null);
  const width = useSignal(0);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([{ contentRect }]) => (width.value = contentRect.width));
    observer.observe(ref.current!);
    return () => observer.disconnect();
  }, []);
  return [ref, width.value] as const;
}

export function Chart({ period, present, groups, outlook, rate, pointed }: ChartProps) {
  const [ref, width] = useWidth();
  const hovered = useSignal<number | undefined>(undefined);
  const layers = layersOf(groups ?? []);
  const total = sumOf(layers, ({ cost }) => cost);
  const forecast = Math.max(total, outlook?.forecast_micro_usd ?? 0);
  const limit = outlook?.limit_micro_usd ?? undefined;
  const isLimitNear = limit !== undefined && (limit <= 4 * forecast || forecast === 0); // a far budget would flatten the areas
  const highest = Math.max(forecast * 1.18, isLimitNear ? limit * 1.07 : 0) || 10e6;
  const end = Math.min(present, period.until);
  const x = (at: number) => ((Math.min(at, period.until) - period.from) / (period.until - period.from)) * width;
  const y = (amount: number) => bottom - (amount / highest) * (bottom - 8);
  const edges = stackEdges(layers);
  const line = (edge: number[]) =>
    edge.map((amount, at) => `${x(Math.min(end, period.from + at * period.step)).toFixed(1)},${y(amount).toFixed(1)}`);
  const isLegendInside = width - x(end) >= legend.width + 12 && bottom - y(total) >= layers.length * legend.row - 4;
  const hover = (event: PointerEvent) => {
    const at = Math.floor(
      (((event.clientX - ref.current!.getBoundingClientRect().left) / width) * (period.until - period.from)) / period.step,
    );
    hovered.value = at >= 0 && at < (layers[0]?.steps.length ?? 0) ? at : undefined;
  };
  const ofLimit = limit === undefined ? "" : ` of ${limitText(limit)}`;
  const atEnd = outlook ? `, forecast ${roughMoney(forecast)}` : "";
  const label = `Costs for ${nameOf(period, present)}: ${money(total)}${ofLimit}${atEnd}. See the table below for a breakdown.`;
  return (
    <div class="costs-chart fades" ref={ref}>
      <svg
        width={width}
        height={height}
        role="img"
        aria-label={groups ? label : "Loading"}
        onPointerMove={hover}
        onPointerLeave={() => (hovered.value = undefined)}
      >
        {groups &&
          gridLines(highest).map((amount) => (
            <GridLine key={amount} y={y(amount)} amount={amount} isHidden={isLimitNear && Math.abs(y(amount) - y(limit)) < 32} />
          ))}
        {layers.map(({ id, fill }, at) => (
          <polygon
            key={id}
            class={pointed !== undefined && pointed !== id ? "faded" : undefined}
            fill={fill}
            points={[...line(edges[at]), ...line(edges[at - 1] ?? edges[0].map(() => 0)).reverse()].join(" ")}
          />
        ))}
        <line x2="100%" y1={bottom} y2={bottom} stroke="var(--line-strong)" />
        {limit !== undefined && groups && <BudgetLine y={isLimitNear ? y(limit) : undefined} limit={limit} />}
        {groups && outlook && forecast > total && (
          <ForecastLine
            from={[x(end), y(total)]}
            bend={outlook.used_up_at ? x(Date.parse(outlook.used_up_at)) : width}
            to={[width, y(forecast)]}
            amount={forecast}
            limitY={isLimitNear ? y(limit) : undefined}
          />
        )}
        {groups && present < period.until && (
          <rect x={x(end) - 0.75} y={y(total) - 26} width="1.5" height={bottom - y(total) + 26} fill="var(--accent)" />
        )}
        {ticksOf(period, width < 600).map(
          ([at, text]) =>
            at < period.until && (
              <text key={at} x={x(at)} y={height - 4}>
                {text}
              </text>
            ),
        )}
      </svg>
      {groups && (total > 0 || present < period.until) && (
        <b
          class="costs-now"
          style={x(end) < 180 ? { top: `${y(total) - 46}px`, left: 0 } : { top: `${y(total) - 28}px`, right: `${width - x(end) + 8}px` }}
        >
          {present < period.until ? <LiveAmount micro={total} perHour={rate} /> : money(total)}{" "}
          {present < period.until ? "so far" : "total"}
        </b>
      )}
      <Legend
        layers={layers}
        place={isLegendInside ? { left: `${x(end) + 10}px`, bottom: `${height - bottom + 2}px`, width: `${legend.width}px` } : undefined}
      />
      {hovered.value !== undefined && (
        <Tip period={period} layers={layers} at={hovered.value} x={x(period.from + (hovered.value + 0.5) * period.step)} width={width} />
      )}
    </div>
  );
}

const GridLine = ({ y, amount, isHidden }: { y: number; amount: number; isHidden: boolean }) =>
  isHidden || amount < 10_000 ? null : (
    <>
      <line x2="100%" y1={y} y2={y} stroke="var(--line)" />
      <text y={y - 4}>{limitText(amount)}</text>
    </>
  );

/** The budget. Without y, the budget is above the picture. */
const BudgetLine = ({ y, limit }: { y?: number; limit: number }) => (
  <>
    {y !== undefined && <line x2="100%" y1={y} y2={y} stroke="var(--ink)" stroke-width="1.2" />}
    <text class="strong" y={y === undefined ? 12 : y > bottom - 20 ? y - 6 : y + 14}>
      Budget {limitText(limit)}
      {y === undefined && " (off the chart)"}
    </text>
  </>
);

type Point = [x: number, y: number];

/** The way from the present costs to the forecast. The line is flat after bend, where the budget is used up. */
function ForecastLine({ from, bend, to, amount, limitY }: { from: Point; bend: number; to: Point; amount: number; limitY?: number }) {
  const aboveLine = to[0] - from[0] < 100 ? Math.min(to[1] - 8, from[1] - 34) : to[1] - 8; // near the end, also above the present sum
  const textY = limitY !== undefined && aboveLine > limitY - 4 && aboveLine < limitY + 12 ? limitY - 6 : aboveLine;
  return (
    <>
      <polyline
        points={`${from} ${Math.max(from[0], bend)},${to[1]} ${to}`}
        fill="none"
        stroke="var(--ink)"
        stroke-width="1.6"
        stroke-dasharray="4 4"
      />
      <text class="strong" x={to[0]} y={Math.max(10, textY)} text-anchor="end">
        about {roughMoney(amount)}
      </text>
    </>
  );
}

/** The names of the layers: at a place in the picture, or else below the picture. */
const Legend = ({ layers, place }: { layers: Layer[]; place?: Record<string, string> }) => (
  <ul class={place ? "costs-legend inside" : "costs-legend"} style={place} aria-hidden="true">
    {layers.map(({ id, name, cost, fill }) => (
      <li key={id}>
        <i style={{ background: fill }} />
        <span>{name}</span>
        <span class="soft">
          {costText(
            cost,
            sumOf(layers, (layer) => layer.cost),
          )}
        </span>
      </li>
    ))}
  </ul>
);

/** What one step has cost. */
function Tip({ period, layers, at, x, width }: { period: Period; layers: Layer[]; at: number; x: number; width: number }) {
  const from = period.from + at * period.step;
  const paid = layers.map((layer) => ({ ...layer, cost: layer.steps[at] ?? 0 })).filter(({ cost }) => cost > 0);
  return (
    <div class="tip" style={{ top: "24px", ...(x < width / 2 ? { left: `${x + 14}px` } : { right: `${width - x + 14}px` }) }}>
      <b>
        {period.unit === "day"
          ? `${clock(from)} to ${clock(from + period.step)}`
          : utcDate(from, { weekday: "short", day: "numeric", month: "short" })}
        : {money(sumOf(paid, ({ cost }) => cost))}
      </b>
      <Legend layers={paid} place={{ position: "static" }} />
    </div>
  );
}
