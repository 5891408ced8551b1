// What the timeline reads. Other workspaces cause no events that the user may read, so everything is also polled.
import { signal } from "@preact/signals";
import { useEffect, useMemo, useRef } from "preact/hooks";
import { api, bodyOf, listAll } from "../../api";
import { readDevices } from "../../data";
import { asGang } from "../../gangs";
import { groupBy } from "../../lists";
import { eventsOf, useResource } from "../../live";
import type { Node, Reservation, Timeline } from "../../model";
import { session } from "../../session";
import { buildNodes, type Host } from "./blocks";
import { day, fittingLength, hour, minute, type Range, type Span, spanOf, stepOf } from "./span";

const live = { polls: true, changedBy: eventsOf("run.", "instance.", "node.", "device.", "reservation.") };

/** The number of waiting runs that the timeline reads. */
export const mostWaiting = 200;

const readQueue = async () =>
  (await bodyOf(api.GET("/berth/v1/queue", { params: { query: { others: true, limit: mostWaiting } } }))).items.map(asGang);

const usualLength = () => (innerWidth <= 640 ? 12 * hour : 2 * day);

/** The start of the first run in the latest answer that had the whole past of the usual length; Infinity: there was no run. */
const firstStart = signal(Infinity);

/** Returns the length of the timeline until the user chooses one. A short history gets a short length, so that its runs can be seen. */
export const defaultLength = () => (firstStart.value < Infinity ? fittingLength(serverTime() - firstStart.value, usualLength()) : usualLength());

export function useTimeline(range: Range) {
  const { resource, answers } = useAnswers(range);
  const queue = useResource(readQueue, [], live);
  const freeSlices = useFreeSlices(answers?.present);
  const waiting = queue.value.value;
  const { hosts, presentNodes } = useMemo(() => {
    if (!answers) return { hosts: emptyNodes(), presentNodes: [] };
    const build = (timeline: Timeline) => buildNodes(timeline, waiting ?? [], freeSlices).filter(({ lanes }) => lanes.length > 0);
    const hosts = build(answers.shown);
    return {
      hosts,
      presentNodes: (answers.present === answers.shown ? hosts : build(answers.present)).filter(({ isRemoved }) => !isRemoved),
    };
  }, [answers, waiting, freeSlices]);
  return {
    resource,
    queue,
    timeline: answers?.shown,
    hosts,
    presentNodes,
    freeSlices: [...(freeSlices?.values() ?? [])].reduce((sum, free) => sum + free, 0),
    now: answers ? Date.parse(answers.shown.now) : serverTime(),
  };
}

/** The answer for the chosen span, and an answer with the present for the sentences. Mostly these are the same answer. */
interface Answers {
  shown: Timeline;
  present: Timeline;
}

/** By how many ms the server's clock is ahead of the browser's clock. */
let clockOffset = 0;
export const serverTime = () => Date.now() + clockOffset;

/** The number of GPUs of each host at the last visit. The empty lanes of the first moment then have the right heights. */
const laneCounts = {
  read: () => (localStorage.getItem("lanes") || "8").split(",").map((text) => Math.min(64, Number(text) || 1)),
  write: ({ nodes }: Timeline) => localStorage.setItem("lanes", nodes.map(({ lanes }) => lanes.length).join()),
};

async function readSpan({ from, to }: Span, step: number): Promise<Timeline> {
  const query = { from: new Date(from).toISOString(), to: new Date(to).toISOString(), step };
  return bodyOf(api.GET("/berth/v1/timeline", { params: { query } }));
}

async function readAnswers(range: Range): Promise<Answers> {
  const now = serverTime();
  const span = spanOf(range, now);
  // Folded hosts show no load, so a large cluster gets fewer values for each GPU.
  const step = stepOf(span, laneCounts.read().reduce((sum, lanes) => sum + lanes) > 100 ? 200 : 1000);
  const [shown, present] = await Promise.all([
    readSpan({ from: Math.min(span.from, now - minute), to: span.to + minute }, step),
    span.to <= now ? readSpan({ from: now - minute, to: now + 24 * 60 * minute }, 3600) : undefined,
  ]);
  const offset = Date.parse(shown.now) - Date.now();
  clockOffset = Math.abs(offset) > minute ? offset : 0;
  laneCounts.write(shown);
  if (span.from <= now - usualLength() / 2 && now < span.to)
    firstStart.value = shown.nodes.flatMap(({ runs }) => runs).reduce((first, { from }) => Math.min(first, Date.parse(from)), Infinity);
  return { shown, present: present ?? shown };
}

/** The latest answers stay while the user looks at another screen, so that Back shows the picture at once. */
let remembered: { user: string | undefined; answers: Answers } | undefined;

function useAnswers(range: Range) {
  const latest = useRef(range);
  // One resource serves all ranges: the old picture stays until the new answer arrives.
  const resource = useResource(() => readAnswers(latest.current), [], live);
  useEffect(() => {
    if (latest.current === range) return; // the resource reads the first range by itself
    latest.current = range;
    void resource.refresh();
  }, [range.length, range.from]);
  const user = session.value?.user;
  if (resource.value.value) remembered = { user, answers: resource.value.value };
  return { resource, answers: remembered?.user === user ? remembered?.answers : undefined };
}

/** Reads the number of free MIG slices of each GPU, but only in a cluster that may have slices. */
function useFreeSlices(present: Timeline | undefined) {
  // A GPU may have slices if it isn't free although it has neither an outage nor a run on the whole GPU.
  const isNeeded = !!present?.nodes.some(({ lanes, runs, outages }) =>
    lanes.some(
      ({ index, free }) =>
        !free && ![...runs.filter((run) => !run.slice), ...outages].some(({ gpus, until }) => !until && gpus.includes(index)),
    ),
  );
  const read = async () => {
    const slices = isNeeded ? (await readDevices()).filter(({ parent, state }) => parent && state === "free") : [];
    return new Map([...groupBy(slices, ({ parent }) => parent!)].map(([gpu, free]) => [gpu, free.length]));
  };
  return useResource(read, [isNeeded], { changedBy: live.changedBy }).value.value;
}

const emptyNodes = (): Host[] =>
  laneCounts.read().map((count, at) => {
    const lanes = Array.from({ length: count }, (_, index) => ({ index, type: "", rate_micro_usd_per_hour: 0, load: "" }));
    return { id: String(at), name: "", isRemoved: false, lanes, free: 0, blocks: [], sweeps: [] };
  });

export const useReservations = () =>
  useResource(() => listAll<Reservation>((page) => api.GET("/berth/v1/reservations", { params: { query: page } })), [], {
    polls: true,
    changedBy: eventsOf("reservation.", "run.ends_soon", "run.renewed"),
  });

/** Reads all hosts, also the hosts without GPUs, which have no lanes. */
export const useAllNodes = () =>
  useResource(() => listAll<Node>((page) => api.GET("/berth/v1/nodes", { params: { query: page } })), [], { changedBy: eventsOf("node.") });
