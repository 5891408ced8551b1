// The home screen: who has which GPU when, what is free, and what comes next. DESIGN.md explains the parts.
import { useSignal } from "@preact/signals";
import { useMemo, useRef } from "preact/hooks";
import { Problem } from "../../components/placeholders";
import { useStatus } from "../../data";
import { count, listOf } from "../../format";
import { useKey } from "../../keyboard";
import type { Node } from "../../model";
import { href, query, setQuery } from "../../router";
import { CostToday } from "../costs/today";
import { Attention } from "./attention";
import type { Block, Host } from "./blocks";
import { Chart } from "./chart";
import { colouringOf } from "./colouring";
import { defaultLength, useAllNodes, useReservations, useTimeline } from "./data";
import { FirstSteps } from "./first-steps";
import { Headline } from "./headline";
import { isLarge } from "./layout";
import { ReservationDialog, Reservations } from "./reservations";
import { mayAskToReserve, ReserveDialog, type Wish, wishFor } from "./reserve";
import { formatRange, parseRange, type Range, spanOf, zoomed } from "./span";
import { BlockTable } from "./table";
import { Tools } from "./tools";
import { Waiting, WaitingList } from "./waiting";

export function Home() {
  const { range, settled, setRange, dragRange } = useRange();
  const { resource, queue, timeline, hosts, presentNodes, freeSlices, now } = useTimeline(settled);
  const status = useStatus().value.value;
  const reservations = useReservations();
  // The GPUs and the time that the user wants to reserve. A value opens the dialog.
  const wish = useSignal<Wish | undefined>(undefined);
  const openReservation = useSignal("");
  const zoom = (direction: number) => setRange(zoomed(range, direction));
  useKey("+", () => zoom(-1));
  useKey("=", () => zoom(-1)); // the key with + on many keyboards
  useKey("-", () => zoom(1));

  const span = spanOf(range, now);
  const waiting = queue.value.value ?? [];
  const isFoldable = isLarge(hosts);
  const isFiltered = isFoldable && !!timeline && query("nodes") === "free";
  const shownNodes = useMemo(() => (isFiltered ? hosts.filter(({ free }) => free > 0) : hosts), [hosts, isFiltered]);
  const isNew =
    !!timeline &&
    !!status &&
    !Object.values({ ...status.instances, ...status.runs }).some(Boolean) &&
    !timeline.nodes.some(({ runs }) => runs.length);
  const colouring = useMemo(() => colouringOf(timeline), [timeline]);
  const isTable = query("view") === "table";
  const reservation = reservations.value.value?.find(({ id }) => id === openReservation.value);
  const refresh = () => Promise.all([resource.refresh(), reservations.refresh()]);
  const choose = (block: Block) => {
    if (block.kind === "reserved") openReservation.value = block.reservation.id;
    if (block.kind === "free" && !block.slices && mayAskToReserve()) wish.value = wishFor(block.host, block);
  };
  const buttons = (
    <Buttons
      isTable={isTable}
      onReserve={presentNodes.length > 0 && mayAskToReserve() ? () => (wish.value = wishFor(mostFree(presentNodes))) : undefined}
    />
  );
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
        <Tools range={range} setRange={setRange} now={now} hosts={hosts} isFoldable={isFoldable && !!timeline} colouring={colouring}>
          {buttons}
        </Tools>
      )}
      <Problem of={resource} />
      {isFiltered && shownNodes.length === 0 && <p class="soft block">No nodes with free GPUs</p>}
      {isTable || shownNodes.length === 0 ? (
        <>
          {timeline && shownNodes.length > 0 && (
            <BlockTable hosts={shownNodes} span={span} now={now} colouring={colouring} onChoose={choose} />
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
          colouring={colouring}
          setRange={setRange}
          dragRange={dragRange}
          onChoose={choose}
          onWish={(value) => (wish.value = value)}
          onReserved={refresh}
          below={(layout) => <Waiting queue={waiting} layout={layout} now={now} isByProject={colouring.isByProject} />}
        />
      )}
      {!resource.error.value && <Problem of={queue} />}
      <Reservations reservations={reservations.value.value ?? []} hosts={hosts} now={now} onOpen={(id) => (openReservation.value = id)} />
      {hosts.length > 0 && <div class="phone-buttons">{buttons}</div>}
      {isNew && <FirstSteps hasGpus={presentNodes.length > 0} />}
      {timeline && <Notes hosts={hosts} omitted={timeline.omitted_runs} />}
      {wish.value && <ReserveDialog wish={wish.value} hosts={presentNodes} onReserved={refresh} onClose={() => (wish.value = undefined)} />}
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

/** Keeps the range in the address. During a drag, the address and the data follow after a pause: browsers limit changes of the address. */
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
    timer.current = setTimeout(() => location.pathname === screen && setRange(range), 200);
  };
  return { range: dragged.value ?? settled, settled, setRange, dragRange };
}

function Buttons({ isTable, onReserve }: { isTable: boolean; onReserve: (() => void) | undefined }) {
  return (
    <>
      {onReserve && (
        <button type="button" class="small" title="You can also drag across a free slot on the timeline" onClick={onReserve}>
          Reserve…
        </button>
      )}
      <button type="button" class="small" onClick={() => setQuery({ view: isTable ? "" : "table" })}>
        {isTable ? "Chart view" : "Table view"}
      </button>
    </>
  );
}

const mostFree = (hosts: Host[]) => hosts.reduce((best, host) => (host.free > best.free ? host : best));

/** What the lanes don't show. */
function Notes({ hosts, omitted }: { hosts: Host[]; omitted: number | undefined }) {
  const nodes = useAllNodes().value.value ?? [];
  const hasLanes = (node: Node) => hosts.some(({ id }) => id === node.id);
  const plain = nodes.filter((node) => !hasLanes(node)).map(({ name }) => name);
  const simulated = nodes.filter((node) => hasLanes(node) && node.facts.gpu_source === "simulated").map(({ name }) => name);
  const named = (names: string[]) => (names.length > 3 ? count(names.length, "node") : listOf(names));
  return (
    <p class="small soft notes">
      {!!omitted &&
        `Too many runs in this range. Zoom in to see ${count(omitted, "shorter run")}. `}
      {plain.length > 0 && hosts.length > 0 && (
        <>
          <a href={href("nodes")}>{named(plain)}</a> {plain.length === 1 ? "has" : "have"} no GPUs.{" "}
        </>
      )}
      {simulated.length > 0 && `GPUs on ${named(simulated)} are simulated.`}
    </p>
  );
}
