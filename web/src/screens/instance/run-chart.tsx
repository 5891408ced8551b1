// The latest run of an instance as a horizontal band over time: the wait, the load, used and idle time with their prices, and what comes
// next.
import { useSignal } from "@preact/signals";
import { useLayoutEffect, useRef } from "preact/hooks";
import { clock, day, money, span, when } from "../../format";
import { now, staleSince } from "../../live";
import type { Instance, Run } from "../../model";
import { colour } from "../../people";
import { combine, loadLayers, type LoadSeries } from "../../utilization";
import type { Details } from "./details";
import { cutSpans, findTicks, type Span } from "./run-spans";

const [height, top, bottom] = [132, 24, 110]; // in pixels
const middle = (top + bottom) / 2;
const shortest = 5 * 60_000; // the band shows at least this time

interface RunChartProps {
  instance: Instance;
  details: Details;
}

export function RunChart({ instance, details }: RunChartProps) {
  const box = useRef<HTMLDivElement>(null);
  const width = useSignal(0);
  useLayoutEffect(() => {
    const sizes = new ResizeObserver(() => (width.value = box.current?.clientWidth ?? 0));
    sizes.observe(box.current!);
    return () => sizes.disconnect();
  }, []);
  return (
    <div class="life-band fades" ref={box} hidden={!instance.run}>
      {details.run && width.value > 0 ? (
        <Band instance={instance} details={details} run={details.run} width={width.value} />
      ) : (
        <div class="empty-lane" />
      )}
    </div>
  );
}

const timeOf = (text: string | undefined) => (text ? Date.parse(text) : undefined);

/**
 * Returns the moments of a run in ms. last is its end or the present, expected the start of a waiting run, and next the coming end.
 * The band shows the time between from and to, which includes the coming end only if that end is near.
 */
function momentsOf(run: Run, { queue, end }: Details, isWide: boolean) {
  const created = timeOf(run.times?.created) ?? now.value;
  const placed = timeOf(run.times?.assigned);
  const ended = timeOf(run.times?.ended);
  const last = ended ?? Math.max(staleSince.value ?? now.value, placed ?? created);
  const expected = placed || ended ? undefined : timeOf(queue?.starts_at);
  const next = ended ? undefined : placed ? end?.at : expected && timeOf(queue?.ends_at);
  // A long wait is cut off, because it would leave no room for the run.
  const first = placed && placed - created > last - placed ? placed - (last - placed) / 4 : created;
  const past = Math.max(last - first, ended ? 1000 : shortest);
  const ahead = Math.max(last, expected ?? last);
  const room = ended ? 0 : expected ? Math.max(past, ahead - first) : past / 2;
  const edge = next && next - ahead <= room ? Math.max(next, last) : ahead + room / 2;
  const length = Math.max(edge - first, past);
  return { created, placed, ended, last, expected, next, from: first - length * 0.04, to: first + length * (isWide ? 1.09 : 1.05) };
}

function Band({ instance, details, run, width }: RunChartProps & { run: Run; width: number }) {
  const isWide = width > 600;
  const { created, placed, ended, last, expected, next, from, to } = momentsOf(run, details, isWide);
  const x = (at: number) => Math.min(width, Math.max(0, ((at - from) / (to - from)) * width));
  const box = (start: number, end: number, fraction = 1) => ({
    x: x(start),
    width: Math.max(0, x(end) - x(start)),
    y: top,
    height: (bottom - top) * fraction,
  });
  const [load, held, edge] = (["load", "held", "edge"] as const).map((use) => colour(instance.owner, use));
  const gpus = details.lanes?.gpus.length ?? 0;
  const spans = placed ? cutSpans(placed, last, run.cost_micro_usd ?? 0, details.lanes) : [];
  const wait = (placed ?? last) - created;
  const parts = [
    ...(wait >= 60_000 || !placed
      ? [{ from: created, until: created + wait, texts: [`${placed || ended ? "queued" : "queued for"} ${span(wait)}`, span(wait)] }]
      : []),
    ...spans.map((part) => ({ ...part, texts: labelsOf(part, gpus, run) })),
  ];
  const nextWord = details.end?.cause === "deletion" ? "expires" : "stops";
  return (
    <svg
      width={width}
      height={height}
      role="img"
      aria-label={`Run timeline since ${when(created)}: ${parts
        .slice(-10)
        .map(({ texts }) => texts[0])
        .join("; ")}`}
    >
      <defs>
        <Stripes id="life-idle" angle={45} colour={edge} />
        <Stripes id="life-broken" angle={-45} colour="var(--bad)" />
        <clipPath id="life-run">
          <rect {...box(placed ?? last, last)} />
        </clipPath>
      </defs>
      <rect {...box(from, to)} rx="6" fill="var(--lane)" />
      {placed && <rect {...box(placed, ended ?? Math.max(last, next ?? to))} fill={held} />}
      {expected && <rect {...box(Math.max(last, expected), next || to)} rx="3" fill={held} fill-opacity="0.5" stroke={edge} />}
      {placed &&
        loadLayers.map(({ series, ink, opacity }) => (
          <path key={series} d={areaOf(loadOf(details, series), x, placed, last)} fill={{ load, edge }[ink]} opacity={opacity} clip-path="url(#life-run)" />
        ))}
      {spans.map(
        (part) =>
          (part.isBroken || part.idleGpus > 0) && (
            <rect
              {...box(part.from, part.until, part.isBroken ? 1 : Math.min(1, part.idleGpus / gpus))}
              fill={`url(#life-${part.isBroken ? "broken" : "idle"})`}
            />
          ),
      )}
      {parts.map((part) => (
        <SpanLabel {...box(part.from, part.until)} texts={part.texts} tip={`${when(part.from)} to ${when(part.until)}: ${part.texts[0]}`} />
      ))}
      {findTicks(from, to, width / (isWide ? 100 : 70)).map(
        (at) =>
          x(at) > 20 &&
          x(at) < width - 20 && (
            <text x={x(at)} y={height - 5} text-anchor="middle">
              {clock(at) === "00:00" ? day(at) : clock(at)}
            </text>
          ),
      )}
      {expected && <Mark x={x(Math.max(last, expected))} width={width} word="est. start" at={expected} />}
      {placed && next && next > last && (
        <Mark x={next < to ? x(next) : x(last)} width={width} word={next < to ? nextWord : "until"} at={next} />
      )}
      {ended ? (
        <Mark x={x(ended)} width={width} word={run.phase === "failed" || run.phase === "lost" ? "failed" : "ended"} at={ended} />
      ) : (
        <Now x={x(last)} at={last} />
      )}
    </svg>
  );
}

/** Returns the texts for a span, the longest first. */
function labelsOf({ from, until, idleGpus, isBroken, cost }: Span, gpus: number, run: Run): string[] {
  const length = span(until - from);
  if (isBroken) return [`GPU fault ${length}, not billed`, "fault", "✕"];
  const idleWord = idleGpus < gpus ? `${idleGpus} of ${gpus} GPUs idle` : "idle";
  const busyWord = gpus ? "active" : "ran";
  const word = idleGpus ? idleWord : run.times?.running ? busyWord : "starting for";
  return cost > 0 ? [`${word} ${length}, ${money(cost)}`, money(cost)] : [`${word} ${length}`, length];
}

/** Returns the load by time. The measurements of the last hour are finer than the timeline; a run without GPUs shows its cores. */
function loadOf({ lanes, metrics, run }: Details, layer: LoadSeries): [number, number][] {
  const { times = [], values, gpus } = metrics.value.value ?? {};
  const cores = (run?.resources.cpu_milli || 1000) / 1000;
  const series = run?.resources.gpu_count
    ? (gpus ?? []).map((gpu) => gpu.values?.utilization)
    : [values?.cpu?.map((used) => used && used / cores)];
  const recent = times.flatMap((seconds, at): [number, number][] => {
    const known = series.flatMap((one) => one?.[at] ?? []);
    return known.length ? [[seconds * 1000, combine[layer](known)]] : [];
  });
  const coarse = lanes?.load(layer) ?? [];
  // In a long run, the detail would be noise.
  const coversQuarter = recent.length > 0 && coarse.filter(([at]) => at >= recent[0][0]).length * 4 >= coarse.length;
  return coversQuarter ? [...coarse.filter(([at]) => at < recent[0][0]), ...recent] : coarse;
}

/** Returns the outline of the load. The last value continues to the end, and the first value back to a near start. */
function areaOf(load: [number, number][], x: (at: number) => number, from: number, until: number): string {
  if (!load.length) return "";
  const y = (value: number) => (bottom - (bottom - top) * Math.min(1, value)).toFixed(1);
  const start = x(load[0][0]) - x(from) < 12 ? x(from) : x(load[0][0]);
  return `M${start},${bottom}V${y(load[0][1])}${load.map(([at, value]) => `L${x(at).toFixed(1)},${y(value)}`).join("")}H${x(until)}V${bottom}Z`;
}

const Stripes = ({ id, angle, colour }: { id: string; angle: number; colour: string }) => (
  <pattern id={id} width="6" height="6" patternUnits="userSpaceOnUse" patternTransform={`rotate(${angle})`}>
    <rect width="2" height="6" fill={colour} opacity="0.8" />
  </pattern>
);

let ruler: CanvasRenderingContext2D | undefined;

/** Returns the width of a label for a text, in pixels. */
function widthOf(text: string): number {
  ruler ??= Object.assign(document.createElement("canvas").getContext("2d")!, {
    font: `600 12px ${getComputedStyle(document.body).fontFamily}`,
  });
  return ruler.measureText(text).width + 18;
}

/** The longest text that fits into a span, and a tooltip for the whole span. */
function SpanLabel({ x, width, texts, tip }: { x: number; width: number; texts: string[]; tip: string }) {
  const text = texts.find((text) => widthOf(text) * (text === texts.at(-1) ? 1 : 1.3) <= width); // a long text leaves some of the load visible
  return (
    <g>
      <title>{tip}</title>
      <rect x={x} y={top} width={width} height={bottom - top} fill="transparent" />
      {text && (
        <g transform={`translate(${x + width / 2},${middle})`}>
          <rect x={-widthOf(text) / 2} y="-11" width={widthOf(text)} height="22" rx="6" fill="var(--surface)" />
          <text class="strong plate" text-anchor="middle" y="4">
            {text}
          </text>
        </g>
      )}
    </g>
  );
}

/** A word and a time to the right of a place, if both fit. */
function Mark({ x, width, word, at }: { x: number; width: number; word: string; at: number }) {
  if (x + 0.85 * Math.max(widthOf(word), widthOf(when(at))) > width) return null;
  return (
    <g transform={`translate(${x + 8},${middle})`}>
      <text y="-3">{word}</text>
      <text class="strong" y="12">
        {when(at)}
      </text>
    </g>
  );
}

const Now = ({ x, at }: { x: number; at: number }) => (
  <g fill="var(--accent)">
    <rect x={x - 0.75} y="14" width="1.5" height={bottom - 14} />
    <rect x={Math.max(0, x - 21)} width="42" height="18" rx="5" />
    <text class="now" x={Math.max(21, x)} y="13" text-anchor="middle">
      {clock(at)}
    </text>
  </g>
);
