// The home screen: a timeline of who has which GPU when, what's free and what's next. DESIGN.md explains the parts.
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
  const { resource, queue, timeline, hosts, presentNodes, freeSlices, now } = useTimeline(settled);
  const status = useStatus().value.value;
  const reservations = useReservations();

  // These hold what the user wants to reserve and the ID of the reservation they're viewing. Each opens a dialog.
  const draft = useSignal<ReservationDraft | undefined>(undefined);
  const openReservation = useSignal("");

  const zoom = (direction: number) => setRange(zoomed(range, direction));
  useKey("+", () => zoom(-1));
  useKey("=", () => zoom(-1)); // many keyboards have + and = on the same key
  useKey("-", () => zoom(1));

  const span = spanOf(range, now);
  const waiting = queue.value.value ?? [];
  const isFoldable = isLarge(hosts);
  const isFiltered = isFoldable && !!timeline && query("nodes") === "free";
  const shownNodes = useMemo(() => (isFiltered ? hosts.filter(({ free }) => free > 0) : hosts), [hosts, isFiltered]);
  const isNew = isNewCluster(timeline, status);
  const coloring = useMemo(() => coloringOf(timeline), [timeline]);
  const isTable = query("view") === "table";
  const reservation = reservations.value.value?.find(({ id }) => id === openReservation.value);

  const refresh = () => Promise.all([resource.refresh(), reservations.refresh()]);
  const choose = (block: Block) => {
    if (block.kind === "reserved") openReservation.value = block.reservation.id;
    if (block.kind === "free" && !block.slices && canAskToReserve()) draft.value = draftReservation(block.host, block);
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
          hosts={timeline && presentNodes}
          hasFailed={!!resource.error.value}
          queue={waiting}
          freeSlices={freeSlices}
          isNew={isNew}
          now={now}
        />
        {(timeline || resource.error.value) && <Attention hosts={presentNodes} status={status} now={now} />}
        <CostToday />
      </div>
      {hosts.length > 0 && (
        <Tools
          range={range}
          setRange={setRange}
          now={now}
          hosts={hosts}
          isFoldable={isFoldable && !!timeline}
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
            <BlockTable hosts={shownNodes} span={span} now={now} coloring={coloring} onChoose={choose} />
          )}
          <WaitingList queue={waiting} now={now} isComplete={isTable} />
        </>
      ) : (
        <Chart
          hosts={shownNodes}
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
          below={(layout) => <Waiting queue={waiting} layout={layout} now={now} isByProject={coloring.isByProject} />}
        />
      )}
      {!resource.error.value && <Problem of={queue} />}
      <Reservations
        reservations={reservations.value.value ?? []}
        hosts={hosts}
        now={now}
        onOpen={(id) => (openReservation.value = id)}
      />
      {hosts.length > 0 && <div class="phone-buttons">{buttons}</div>}
      {isNew && <FirstSteps hasGpus={presentNodes.length > 0} />}
      {timeline && <Notes hosts={hosts} omitted={timeline.omitted_runs} />}
      {draft.value && (
        <ReserveDialog
          wish={draft.value}
          hosts={presentNodes}
          onReserved={refresh}
          onClose={() => (draft.value = undefined)}
        />
      )}
      {reservation && (
        <ReservationDialog
          reservation={reservation}
          hosts={hosts}
          now={now}
          onDeleted={refresh}
          onClose={() => (openReservation.value = "")}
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
 * Keeps the time range in the URL. Browsers limit how often the URL can change, so during a drag, range follows the
 * pointer while the URL and settled, which the data is loaded for, only catch up after a pause.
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

const mostFree = (hosts: ChartNode[]) => hosts.reduce((best, host) => (host.free > best.free ? host : best));

/** Above this many, nodes are counted instead of named. */
const maxNamedNodes = 3;

function nameNodes(nodes: Node[]): string {
  if (nodes.length > maxNamedNodes) return count(nodes.length, "node");
  return listOf(nodes.map(({ name }) => name));
}

/** Footnotes about what the timeline doesn't show: omitted runs, nodes without GPUs, and simulated GPUs. */
function Notes({ hosts, omitted }: { hosts: ChartNode[]; omitted: number | undefined }) {
  const nodes = useAllNodes().value.value ?? [];
  const hasLanes = (node: Node) => hosts.some(({ id }) => id === node.id);
  const cpuOnly = nodes.filter((node) => !hasLanes(node));
  const simulated = nodes.filter((node) => hasLanes(node) && node.facts.gpu_source === "simulated");

  return (
    <p class="small soft notes">
      {!!omitted && `Too many runs in this range. Zoom in to see ${count(omitted, "shorter run")}. `}
      {cpuOnly.length > 0 && hosts.length > 0 && (
        <>
          <a href={href("nodes")}>{nameNodes(cpuOnly)}</a> {cpuOnly.length === 1 ? "has" : "have"} no GPUs.{" "}
        </>
      )}
      {simulated.length > 0 && `GPUs on ${nameNodes(simulated)} are simulated.`}
    </p>
  );
}
