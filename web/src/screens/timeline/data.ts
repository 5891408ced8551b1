// Loads the timeline's data: which runs use which GPUs over time. Events trigger a reload, but the user receives none
// from other workspaces, so the data is polled as well.
//
// A range is the user's choice of what to show, such as "two days around now". A span is the start and end time that a
// range works out to. A lane is one GPU's row on the timeline.
import { signal } from "@preact/signals";
import { useEffect, useMemo, useRef } from "preact/hooks";
import { api, bodyOf, listAll } from "../../api";
import { readDevices } from "../../data";
import { asGang } from "../../gangs";
import { groupBy, sumOf } from "../../lists";
import { eventsOf, useResource } from "../../live";
import type { Node, Reservation, Timeline } from "../../model";
import { session } from "../../session";
import { buildNodes, type ChartNode } from "./blocks";
import { day, fittingLength, hour, minute, type Range, type Span, spanOf, stepOf } from "./span";

/** The useResource options that keep the timeline's data up to date. */
const live = { polls: true, changedBy: eventsOf("run.", "instance.", "node.", "device.", "reservation.") };

/** The maximum number of queued runs that the timeline loads. */
export const maxWaiting = 200;

async function readQueue() {
  const { items } = await bodyOf(
    api.GET("/berth/v1/queue", { params: { query: { others: true, limit: maxWaiting } } }),
  );
  return items.map(asGang);
}

/** How far the server's clock is ahead of the browser's, in ms. Differences of up to a minute are ignored. */
let clockOffset = 0;
export const serverTime = () => Date.now() + clockOffset;

const maxPhoneWidth = 640;

/** Returns how much time the timeline normally shows, in ms. */
const usualLength = () => (innerWidth <= maxPhoneWidth ? 12 * hour : 2 * day);

/** When the earliest run on the timeline started, or Infinity if there are no runs. learnFrom keeps it up to date. */
const firstStart = signal(Infinity);

/** Returns how much time to show until the user picks a range. A short history is zoomed in so its runs are visible. */
export function defaultLength() {
  if (firstStart.value < Infinity) return fittingLength(serverTime() - firstStart.value, usualLength());
  return usualLength();
}

interface Responses {
  /** The timeline for the span that the user is looking at. */
  shown: Timeline;
  /** A timeline that includes the current time, for the headline. It's usually the same object as shown. */
  present: Timeline;
}

/**
 * Loads the timeline for a range. In the result, nodes holds the nodes to draw for that range, while presentNodes holds
 * the nodes that are in the cluster now, with their current runs, even if the range is in the past.
 */
export function useTimeline(range: Range) {
  const { resource, responses } = useResponses(range);
  const queue = useResource(readQueue, [], live);
  const freeSlices = useFreeSlices(responses?.present);
  const waiting = queue.value.value;

  const { nodes, presentNodes } = useMemo(() => {
    if (!responses) return { nodes: placeholderNodes(), presentNodes: [] };

    const build = (timeline: Timeline) =>
      buildNodes(timeline, waiting ?? [], freeSlices).filter(({ lanes }) => lanes.length > 0);
    const nodes = build(responses.shown);
    const present = responses.present === responses.shown ? nodes : build(responses.present);
    return { nodes, presentNodes: present.filter(({ isRemoved }) => !isRemoved) };
  }, [responses, waiting, freeSlices]);

  return {
    resource,
    queue,
    timeline: responses?.shown,
    nodes,
    presentNodes,
    freeSlices: sumOf([...(freeSlices?.values() ?? [])], (free) => free),
    now: responses ? Date.parse(responses.shown.now) : serverTime(),
  };
}

const maxPlaceholderLanes = 64;

/** Remembers each node's GPU count between visits, so the placeholder shown while loading has the right height. */
const laneCounts = {
  read() {
    const saved = localStorage.getItem("lanes") || "8";
    return saved.split(",").map((text) => Math.min(maxPlaceholderLanes, Number(text) || 1));
  },
  write({ nodes }: Timeline) {
    localStorage.setItem("lanes", nodes.map(({ lanes }) => lanes.length).join());
  },
};

/** Reads the timeline for a span, with one utilization sample every step seconds. */
async function readSpan({ from, to }: Span, step: number): Promise<Timeline> {
  const query = { from: new Date(from).toISOString(), to: new Date(to).toISOString(), step };
  return bodyOf(api.GET("/berth/v1/timeline", { params: { query } }));
}

async function readResponses(range: Range): Promise<Responses> {
  const now = serverTime();
  const span = spanOf(range, now);

  // In a large cluster, nodes start out collapsed and don't show utilization, so fewer samples per GPU are enough.
  const isLargeCluster = sumOf(laneCounts.read(), (lanes) => lanes) > 100;
  const samplesPerGpu = isLargeCluster ? 200 : 1000;
  const step = stepOf(span, samplesPerGpu);

  // If the span is entirely in the past, make a second request for the current state, with one sample per hour.
  const [shown, present] = await Promise.all([
    readSpan({ from: Math.min(span.from, now - minute), to: span.to + minute }, step),
    span.to <= now ? readSpan({ from: now - minute, to: now + day }, 3600) : undefined,
  ]);

  learnFrom(shown, span, now);
  return { shown, present: present ?? shown };
}

/** Records what the response for a span reveals: the server's clock, the cluster's size and the age of its history. */
function learnFrom(timeline: Timeline, span: Span, now: number) {
  const offset = Date.parse(timeline.now) - Date.now();
  clockOffset = Math.abs(offset) > minute ? offset : 0;
  laneCounts.write(timeline);

  // A span that's zoomed in or panned away could miss the earliest run of the usual view.
  const coversUsualPast = span.from <= now - usualLength() / 2 && now < span.to;
  if (coversUsualPast) {
    const runs = timeline.nodes.flatMap((node) => node.runs);
    firstStart.value = runs.reduce((earliest, { from }) => Math.min(earliest, Date.parse(from)), Infinity);
  }
}

/** The latest responses are kept while the user is on another screen, so that going back shows the chart right away. */
let remembered: { user: string | undefined; responses: Responses } | undefined;

function useResponses(range: Range) {
  // One resource serves every range, so the old chart stays up until the new response arrives.
  const latest = useRef(range);
  const resource = useResource(() => readResponses(latest.current), [], live);
  useEffect(() => {
    if (latest.current === range) return; // the resource loads the initial range on its own

    latest.current = range;
    void resource.refresh();
  }, [range.length, range.from]);

  // Remembered responses are only shown to the user they were loaded for.
  const user = session.value?.user;
  if (resource.value.value) remembered = { user, responses: resource.value.value };
  return { resource, responses: remembered?.user === user ? remembered?.responses : undefined };
}

/**
 * Reports whether any of a node's GPUs might be split into MIG slices, which are smaller GPUs for separate runs. The
 * sign is a GPU that isn't free, although it has neither an outage nor a run that uses all of it.
 */
function mayHaveSlices({ lanes, runs, outages }: Timeline["nodes"][number]): boolean {
  const wholeGpuRuns = runs.filter((run) => !run.slice);
  const ongoing = [...wholeGpuRuns, ...outages].filter(({ until }) => !until);
  const isAccountedFor = (index: number) => ongoing.some(({ gpus }) => gpus.includes(index));
  return lanes.some(({ index, free }) => !free && !isAccountedFor(index));
}

/** Returns the number of free MIG slices, keyed by GPU UUID. It skips the request if no GPU can have slices. */
function useFreeSlices(present: Timeline | undefined) {
  const isNeeded = !!present?.nodes.some(mayHaveSlices);
  const read = async () => {
    const devices = isNeeded ? await readDevices() : [];
    const freeSlices = devices.filter(({ parent, state }) => parent && state === "free");
    const byGpu = groupBy(freeSlices, ({ parent }) => parent!);
    return new Map([...byGpu].map(([gpu, slices]) => [gpu, slices.length]));
  };
  return useResource(read, [isNeeded], { changedBy: live.changedBy }).value.value;
}

/** Returns nodes with empty lanes, to show until the first response arrives. */
function placeholderNodes(): ChartNode[] {
  const emptyLane = (index: number) => ({ index, type: "", rate_micro_usd_per_hour: 0, load: "" });
  return laneCounts.read().map((count, at) => {
    const lanes = Array.from({ length: count }, (_, index) => emptyLane(index));
    return { id: String(at), name: "", isRemoved: false, lanes, free: 0, blocks: [], sweeps: [] };
  });
}

export function useReservations() {
  const read = () => listAll<Reservation>((page) => api.GET("/berth/v1/reservations", { params: { query: page } }));
  return useResource(read, [], { polls: true, changedBy: eventsOf("reservation.", "run.ends_soon", "run.renewed") });
}

/** Loads every node, including those without GPUs, which don't appear on the timeline. */
export function useAllNodes() {
  const read = () => listAll<Node>((page) => api.GET("/berth/v1/nodes", { params: { query: page } }));
  return useResource(read, [], { changedBy: eventsOf("node.") });
}
