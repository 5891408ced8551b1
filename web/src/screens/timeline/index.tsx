// The home screen: a timeline of who has which GPU when, what's free and what's next.
//
// A block is a rectangle on the timeline, such as a run, a reservation or free time. nodes holds the nodes for the time
// range being viewed, and presentNodes holds the nodes as they are right now.
import { useSignal } from "@preact/signals";
import { useMemo, useRef } from "preact/hooks";
import { Problem } from "../../components/placeholders";
import { useStatus } from "../../data";
import { count, listOf } from "../../format";
import { useKey } from "../../keyboard";
import type { Node, Overview, Timeline } from "../../model";
import { href, query, setQuery } from "../../router";
import { CostToday } from "../costs/today";
import { Attention } from "./attention";
import type { Block, ChartNode } from "./blocks";
import { Chart } from "./chart";
import { coloringOf } from "./coloring";
import { defaultLength, useAllNodes, useReservations, useTimeline } from "./data";
import { FirstSteps } from "./first-steps";
import { Headline } from "./headline";
import { isLarge } from "./layout";
import { ReservationDialog, Reservations } from "./reservations";
import { canAskToReserve, ReserveDialog, type ReservationDraft, draftReservation } from "./reserve";
import { formatRange, parseRange, type Range, spanOf, zoomed } from "./span";
import { BlockTable } from "./table";
import { Tools } from "./tools";
import { Waiting, WaitingList } from "./waiting";

export function Home() {
  const { range, settled, setRange, dragRange } = useRange();
  const { resource, queue, timeline, nodes, presentNodes, freeSlices, now } = useTimeline(settled);
  const status = useStatus().value.value;
  const reservations = useReservations();

  // Setting either of these opens a dialog: one for making a reservation, and one for viewing an existing one.
  const draft = useSignal<ReservationDraft | undefined>(undefined);
  const openReservationId = useSignal("");

  const zoomIn = () => setRange(zoomed(range, -1));
  const zoomOut = () => setRange(zoomed(range, 1));
  useKey("+", zoomIn);
  useKey("=", zoomIn); // many keyboards have + and = on the same key
  useKey("-", zoomOut);

  const span = spanOf(range, now);
  const waiting = queue.value.value ?? [];

  // In a large cluster, nodes can be folded into thin lines, and filtered down to those with free GPUs.
  const isFoldable = isLarge(nodes);
  const canFilter = isFoldable && !!timeline;
  const isFiltered = canFilter && query("nodes") === "free";
  const shownNodes = useMemo(() => (isFiltered ? nodes.filter(({ free }) => free > 0) : nodes), [nodes, isFiltered]);

  const isNew = isNewCluster(timeline, status);
  const coloring = useMemo(() => coloringOf(timeline), [timeline]);
  const isTable = query("view") === "table";
  const reservation = reservations.value.value?.find(({ id }) => id === openReservationId.value);

  const refresh = () => Promise.all([resource.refresh(), reservations.refresh()]);

  // Handles a click on a block that has no screen of its own. Free MIG slices can't be reserved, only whole GPUs.
  const choose = (block: Block) => {
    if (block.kind === "reserved") openReservationId.value = block.reservation.id;
    if (block.kind === "free" && !block.slices && canAskToReserve()) draft.value = draftReservation(block.node, block);
  };

  const canReserve = presentNodes.length > 0 && canAskToReserve();
  const reserve = () => {
    draft.value = draftReservation(mostFree(presentNodes));
  };
  const buttons = <Buttons isTable={isTable} onReserve={canReserve ? reserve : undefined} />;

  return (
    <div class="home">
      <div class="brief">
        <Headline
          nodes={timeline && presentNodes}
          hasFailed={!!resource.error.value}
          queue={waiting}
          freeSlices={freeSlices}
          isNew={isNew}
          now={now}
        />
        {(timeline || resource.error.value) && <Attention nodes={presentNodes} status={status} now={now} />}
        <CostToday />
      </div>
      {nodes.length > 0 && (
        <Tools
          range={range}
          setRange={setRange}
          now={now}
          nodes={nodes}
          isFoldable={canFilter}
          coloring={coloring}
        >
          {buttons}
        </Tools>
      )}
      <Problem of={resource} />
      {isFiltered && shownNodes.length === 0 && <p class="soft block">No nodes with free GPUs</p>}
      {isTable || shownNodes.length === 0 ? (
        <>
          {timeline && shownNodes.length > 0 && (
            <BlockTable nodes={shownNodes} span={span} now={now} coloring={coloring} onChoose={choose} />
          )}
          <WaitingList queue={waiting} now={now} isComplete={isTable} />
        </>
      ) : (
        <Chart
          nodes={shownNodes}
          timeline={timeline}
          span={span}
          now={now}
          isFoldable={isFoldable}
          only={query("only")}
          coloring={coloring}
          setRange={setRange}
          dragRange={dragRange}
          onChoose={choose}
          onDraft={(value) => (draft.value = value)}
          onReserved={refresh}
          renderFooter={(layout) => (
            <Waiting queue={waiting} layout={layout} now={now} isByProject={coloring.isByProject} />
          )}
        />
      )}
      {!resource.error.value && <Problem of={queue} />}
      <Reservations
        reservations={reservations.value.value ?? []}
        nodes={nodes}
        now={now}
        onOpen={(id) => (openReservationId.value = id)}
      />
      {nodes.length > 0 && <div class="phone-buttons">{buttons}</div>}
      {isNew && <FirstSteps hasGpus={presentNodes.length > 0} />}
      {timeline && <Notes nodes={nodes} omitted={timeline.omitted_runs} />}
      {draft.value && (
        <ReserveDialog
          draft={draft.value}
          nodes={presentNodes}
          onReserved={refresh}
          onClose={() => (draft.value = undefined)}
        />
      )}
      {reservation && (
        <ReservationDialog
          reservation={reservation}
          nodes={nodes}
          now={now}
          onDeleted={refresh}
          onClose={() => (openReservationId.value = "")}
        />
      )}
    </div>
  );
}

/** Reports whether nothing has run on the cluster yet. It's false while the data is loading. */
function isNewCluster(timeline: Timeline | undefined, status: Overview | undefined): boolean {
  if (!timeline || !status) return false;

  const counts = Object.values({ ...status.instances, ...status.runs });
  return !counts.some(Boolean) && !timeline.nodes.some(({ runs }) => runs.length);
}

/** How long a drag has to pause before the URL is updated, in ms. */
const settleDelay = 200;

/**
 * Keeps the time range in the URL. It returns two ranges, because browsers limit how often the URL can change. range is
 * the one to draw, and follows the pointer during a drag. settled is the one in the URL and the one to load data for,
 * and only catches up once the drag pauses.
 */
function useRange() {
  const dragged = useSignal<Range | undefined>(undefined);
  const timer = useRef(0);
  const settled = parseRange(query("range"), query("from"), defaultLength());

  const setRange = (range: Range) => {
    clearTimeout(timer.current);
    setQuery(formatRange(range));
    dragged.value = undefined;
  };

  const dragRange = (range: Range) => {
    const screen = location.pathname;
    dragged.value = range;

    clearTimeout(timer.current);
    timer.current = setTimeout(() => {
      // The user may have moved on to another screen by now.
      if (location.pathname === screen) setRange(range);
    }, settleDelay);
  };

  return { range: dragged.value ?? settled, settled, setRange, dragRange };
}

function Buttons({ isTable, onReserve }: { isTable: boolean; onReserve: (() => void) | undefined }) {
  return (
    <>
      {onReserve && (
        <button
          type="button"
          class="small"
          title="You can also drag across a free slot on the timeline"
          onClick={onReserve}
        >
          Reserve…
        </button>
      )}
      <button type="button" class="small" onClick={() => setQuery({ view: isTable ? "" : "table" })}>
        {isTable ? "Chart view" : "Table view"}
      </button>
    </>
  );
}

const mostFree = (nodes: ChartNode[]) => nodes.reduce((best, node) => (node.free > best.free ? node : best));

/** Above this many, nodes are counted instead of named. */
const maxNamedNodes = 3;

function nameNodes(nodes: Node[]): string {
  if (nodes.length > maxNamedNodes) return count(nodes.length, "node");
  return listOf(nodes.map(({ name }) => name));
}

/** Footnotes about what the timeline doesn't show: omitted runs, nodes without GPUs, and simulated GPUs. */
function Notes({ nodes, omitted }: { nodes: ChartNode[]; omitted: number | undefined }) {
  const allNodes = useAllNodes().value.value ?? [];
  const hasLanes = (node: Node) => nodes.some(({ id }) => id === node.id);
  const cpuOnly = allNodes.filter((node) => !hasLanes(node));
  const simulated = allNodes.filter((node) => hasLanes(node) && node.facts.gpu_source === "simulated");

  return (
    <p class="small soft notes">
      {!!omitted && `Too many runs in this range. Zoom in to see ${count(omitted, "shorter run")}. `}
      {cpuOnly.length > 0 && nodes.length > 0 && (
        <>
          <a href={href("nodes")}>{nameNodes(cpuOnly)}</a> {cpuOnly.length === 1 ? "has" : "have"} no GPUs.{" "}
        </>
      )}
      {simulated.length > 0 && `GPUs on ${nameNodes(simulated)} are simulated.`}
    </p>
  );
}
