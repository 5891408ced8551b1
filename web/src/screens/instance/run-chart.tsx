// Draws an instance's latest run as a horizontal band over time. It shows the wait in the queue, the load, and the
// expected start or stop. The run is divided into spans of active, idle or broken time, each labeled with its cost.
import { useSignal } from "@preact/signals";
import { useLayoutEffect, useRef } from "preact/hooks";
import { clock, day, money, span, when } from "../../format";
import { now, staleSince } from "../../live";
import type { Instance, Run } from "../../model";
import { color } from "../../people";
import { combine, loadLayers, type LoadSeries } from "../../utilization";
import type { Details } from "./details";
import { cutSpans, findTicks, type Span } from "./run-spans";

// The SVG's height and the band's position in it, in pixels.
const height = 132;
const top = 24;
const bottom = 110;
const middle = (top + bottom) / 2;

const minuteMs = 60_000;

/** The band of an unfinished run covers at least this much time. */
const minActiveMs = 5 * minuteMs;

interface RunChartProps {
  instance: Instance;
  details: Details;
}

export function RunChart({ instance, details }: RunChartProps) {
  const box = useRef<HTMLDivElement>(null);
  const width = useSignal(0);
  useLayoutEffect(() => {
    const resizeObserver = new ResizeObserver(() => (width.value = box.current?.clientWidth ?? 0));
    resizeObserver.observe(box.current!);
    return () => resizeObserver.disconnect();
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

/** The milestones of a run, in ms since the epoch. */
interface RunTimes {
  /** When the run was queued. */
  created: number;
  /** When it was assigned to a node, if it was. */
  placed: number | undefined;
  ended: number | undefined;
  /** When it ended, or else the current time, which stands still while the page is disconnected. */
  last: number;
  expectedStart: number | undefined;
  expectedStop: number | undefined;
}

function timesOf(run: Run, { queue, end }: Details): RunTimes {
  const created = timeOf(run.times?.created) ?? now.value;
  const placed = timeOf(run.times?.assigned);
  const ended = timeOf(run.times?.ended);
  const last = ended ?? Math.max(staleSince.value ?? now.value, placed ?? created);
  const times = { created, placed, ended, last, expectedStart: undefined, expectedStop: undefined };

  if (ended) return times;
  if (placed) return { ...times, expectedStop: end?.at };

  // The run is queued, and the queue may have an estimate for it.
  const expectedStart = timeOf(queue?.starts_at);
  if (!expectedStart) return times;
  return { ...times, expectedStart, expectedStop: timeOf(queue?.ends_at) };
}

/** Returns the times at the left and right edges of the band. */
function rangeOf(times: RunTimes, isWide: boolean) {
  const start = contentStart(times);
  const pastLength = Math.max(times.last - start, times.ended ? 1000 : minActiveMs);
  const length = Math.max(contentEnd(times, start, pastLength) - start, pastLength);

  // Add a margin on both sides.
  return { from: start - length * 0.04, to: start + length * (isWide ? 1.09 : 1.05) };
}

/**
 * Returns the earliest time to show, normally when the run was queued. A wait that was longer than the run would take
 * up most of the band, so it's cut to a quarter of the run's length.
 */
function contentStart({ created, placed, last }: RunTimes): number {
  if (!placed) return created;

  const waited = placed - created;
  const ran = last - placed;
  return waited > ran ? placed - ran / 4 : created;
}

/** Returns the latest time to show. The longer the past that's shown, the further the band looks ahead. */
function contentEnd({ ended, last, expectedStart, expectedStop }: RunTimes, start: number, pastLength: number): number {
  if (ended) return last;

  // Look ahead from the expected start, or else from now.
  const origin = Math.max(last, expectedStart ?? last);
  const lookahead = expectedStart ? Math.max(pastLength, origin - start) : pastLength / 2;

  // Include the expected stop if it's that near.
  if (expectedStop && expectedStop - origin <= lookahead) return Math.max(expectedStop, last);
  return origin + lookahead / 2;
}

// These sizes are in pixels.
const minWideWidth = 600;
const tickSpacing = { wide: 100, narrow: 70 };
const tickMargin = 20;

/** How many of the latest spans are read out by screen readers. */
const maxSpokenSpans = 10;

function Band({ instance, details, run, width }: RunChartProps & { run: Run; width: number }) {
  const isWide = width > minWideWidth;
  const times = timesOf(run, details);
  const { created, placed, ended, last, expectedStart, expectedStop } = times;
  const { from, to } = rangeOf(times, isWide);

  // x converts a time to a pixel position. box returns the rectangle for a period, hanging from the top of the band.
  const x = (at: number) => {
    const position = ((at - from) / (to - from)) * width;
    return Math.min(width, Math.max(0, position));
  };
  const box = (start: number, end: number, fraction = 1) => ({
    x: x(start),
    width: Math.max(0, x(end) - x(start)),
    y: top,
    height: (bottom - top) * fraction,
  });

  // These are three shades of the owner's color: for the load, for the time the run holds resources, and for outlines.
  const load = color(instance.owner, "load");
  const held = color(instance.owner, "held");
  const edge = color(instance.owner, "edge");
  const inks = { load, edge };

  const gpus = details.lanes?.gpus.length ?? 0;
  const spans = placed ? cutSpans(placed, last, run.cost_micro_usd ?? 0, details.lanes) : [];

  // Label the wait in the queue, unless the run was placed within a minute. Then label every span.
  const labels: { from: number; until: number; texts: string[] }[] = [];
  const wait = (placed ?? last) - created;
  if (wait >= minuteMs || !placed) {
    const word = placed || ended ? "queued" : "queued for";
    labels.push({ from: created, until: created + wait, texts: [`${word} ${span(wait)}`, span(wait)] });
  }
  for (const part of spans) {
    labels.push({ from: part.from, until: part.until, texts: labelsOf(part, gpus, run) });
  }
  const spoken = labels.slice(-maxSpokenSpans).map(({ texts }) => texts[0]);

  // Stripes cover the full height during a fault, and the idle GPUs' share of it otherwise.
  const renderStripes = (part: Span) => {
    if (part.isBroken) return <rect {...box(part.from, part.until)} fill="url(#life-broken)" />;
    if (part.idleGpus === 0) return false;

    const idleShare = Math.min(1, part.idleGpus / gpus);
    return <rect {...box(part.from, part.until, idleShare)} fill="url(#life-idle)" />;
  };

  const ticks = findTicks(from, to, width / (isWide ? tickSpacing.wide : tickSpacing.narrow));
  const renderTick = (at: number) => {
    const fits = x(at) > tickMargin && x(at) < width - tickMargin;
    if (!fits) return false;

    const isMidnight = clock(at) === "00:00";
    return (
      <text x={x(at)} y={height - 5} text-anchor="middle">
        {isMidnight ? day(at) : clock(at)}
      </text>
    );
  };

  const heldUntil = ended ?? Math.max(last, expectedStop ?? to);
  const startsAt = expectedStart && Math.max(last, expectedStart); // an overdue start is drawn at the current time

  // A stop that lies beyond the band's right edge is noted next to the current time instead.
  const renderStop = (at: number) => {
    if (at >= to) return <Mark x={x(last)} width={width} word="until" at={at} />;
    return <Mark x={x(at)} width={width} word={details.end?.cause === "deletion" ? "expires" : "stops"} at={at} />;
  };
  const endedWord = run.phase === "failed" || run.phase === "lost" ? "failed" : "ended";

  return (
    <svg
      width={width}
      height={height}
      role="img"
      aria-label={`Run timeline since ${when(created)}: ${spoken.join("; ")}`}
    >
      <defs>
        <Stripes id="life-idle" angle={45} color={edge} />
        <Stripes id="life-broken" angle={-45} color="var(--bad)" />
        <clipPath id="life-run">
          <rect {...box(placed ?? last, last)} />
        </clipPath>
      </defs>
      <rect {...box(from, to)} rx="6" fill="var(--lane)" />
      {placed && <rect {...box(placed, heldUntil)} fill={held} />}
      {startsAt && <rect {...box(startsAt, expectedStop || to)} rx="3" fill={held} fill-opacity="0.5" stroke={edge} />}
      {placed &&
        loadLayers.map(({ series, ink, opacity }) => (
          <path
            key={series}
            d={areaOf(loadOf(details, series), x, placed, last)}
            fill={inks[ink]}
            opacity={opacity}
            clip-path="url(#life-run)"
          />
        ))}
      {spans.map(renderStripes)}
      {labels.map((label) => (
        <SpanLabel
          {...box(label.from, label.until)}
          texts={label.texts}
          tip={`${when(label.from)} to ${when(label.until)}: ${label.texts[0]}`}
        />
      ))}
      {ticks.map(renderTick)}
      {startsAt && <Mark x={x(startsAt)} width={width} word="est. start" at={expectedStart} />}
      {placed && expectedStop && expectedStop > last && renderStop(expectedStop)}
      {ended ? <Mark x={x(ended)} width={width} word={endedWord} at={ended} /> : <Now x={x(last)} at={last} />}
    </svg>
  );
}

/** Returns the possible labels for a span, longest first. */
function labelsOf({ from, until, idleGpus, isBroken, cost }: Span, gpus: number, run: Run): string[] {
  const length = span(until - from);
  if (isBroken) return [`GPU fault ${length}, not billed`, "fault", "✕"];

  const word = activityWord(idleGpus, gpus, run);
  if (cost > 0) return [`${word} ${length}, ${money(cost)}`, money(cost)];
  return [`${word} ${length}`, length];
}

function activityWord(idleGpus: number, gpus: number, run: Run): string {
  if (idleGpus) return idleGpus < gpus ? `${idleGpus} of ${gpus} GPUs idle` : "idle";
  if (!run.times?.running) return "starting for";
  return gpus ? "active" : "ran";
}

/**
 * Returns the run's load as [time, load] pairs. It combines two sources: the metrics, which are detailed but cover
 * only the last hour, and the coarser GPU timeline (lanes). For a run without GPUs, it returns the CPU load.
 */
function loadOf({ lanes, metrics, run }: Details, layer: LoadSeries): [number, number][] {
  const { times = [], values, gpus } = metrics.value.value ?? {};
  const cores = (run?.resources.cpu_milli || 1000) / 1000;
  const series = run?.resources.gpu_count
    ? (gpus ?? []).map((gpu) => gpu.values?.utilization)
    : [values?.cpu?.map((used) => used && used / cores)];

  const recent = times.flatMap((seconds, index): [number, number][] => {
    const known = series.flatMap((samples) => samples?.[index] ?? []);
    return known.length ? [[seconds * 1000, combine[layer](known)]] : [];
  });
  const coarse = lanes?.load(layer) ?? [];
  if (!recent.length) return coarse;

  // If the metrics cover less than a quarter of the run, their detail would only be noise.
  const [recentStart] = recent[0];
  const overlap = coarse.filter(([at]) => at >= recentStart);
  if (overlap.length < coarse.length / 4) return coarse;

  const older = coarse.filter(([at]) => at < recentStart);
  return [...older, ...recent];
}

/** If the first sample is closer than this to the start of the run, the area extends back to the start. */
const maxStartGapPx = 12;

/** Returns the SVG path of the area under the load. The last value extends to until. */
function areaOf(load: [number, number][], x: (at: number) => number, from: number, until: number): string {
  if (!load.length) return "";

  const y = (value: number) => (bottom - (bottom - top) * Math.min(1, value)).toFixed(1);
  const [firstAt, firstValue] = load[0];
  const start = x(firstAt) - x(from) < maxStartGapPx ? x(from) : x(firstAt);
  const curve = load.map(([at, value]) => `L${x(at).toFixed(1)},${y(value)}`).join("");

  return `M${start},${bottom}V${y(firstValue)}${curve}H${x(until)}V${bottom}Z`;
}

const Stripes = ({ id, angle, color }: { id: string; angle: number; color: string }) => (
  <pattern id={id} width="6" height="6" patternUnits="userSpaceOnUse" patternTransform={`rotate(${angle})`}>
    <rect width="2" height="6" fill={color} opacity="0.8" />
  </pattern>
);

/** An offscreen canvas for measuring text, created on first use. */
let ruler: CanvasRenderingContext2D | undefined;

const labelPaddingPx = 18;

/** Returns the width of a label in pixels, including its padding. */
function widthOf(text: string): number {
  if (!ruler) {
    ruler = document.createElement("canvas").getContext("2d")!;
    ruler.font = `600 12px ${getComputedStyle(document.body).fontFamily}`;
  }
  return ruler.measureText(text).width + labelPaddingPx;
}

/** Shows the longest of texts that fits in a span, and adds a tooltip for the whole span. */
function SpanLabel({ x, width, texts, tip }: { x: number; width: number; texts: string[]; tip: string }) {
  // A text must leave 30% of its width to spare, so that some of the load stays visible. The shortest one is exempt.
  const fits = (text: string) => {
    const factor = text === texts.at(-1) ? 1 : 1.3;
    return widthOf(text) * factor <= width;
  };
  const text = texts.find(fits);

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

/** Shows a word above a time, to the right of x. It's hidden if either would run off the chart. */
function Mark({ x, width, word, at }: { x: number; width: number; word: string; at: number }) {
  // A mark has no background, so it's narrower than a label with the same text.
  const markWidth = 0.85 * Math.max(widthOf(word), widthOf(when(at)));
  if (x + markWidth > width) return null;

  return (
    <g transform={`translate(${x + 8},${middle})`}>
      <text y="-3">{word}</text>
      <text class="strong" y="12">
        {when(at)}
      </text>
    </g>
  );
}

/** The vertical line that marks the current time. */
const Now = ({ x, at }: { x: number; at: number }) => (
  <g fill="var(--accent)">
    <rect x={x - 0.75} y="14" width="1.5" height={bottom - 14} />
    <rect x={Math.max(0, x - 21)} width="42" height="18" rx="5" />
    <text class="now" x={Math.max(21, x)} y="13" text-anchor="middle">
      {clock(at)}
    </text>
  </g>
);
