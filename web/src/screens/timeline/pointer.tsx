// What the mouse, a finger and the keyboard do on the lanes, and what appears above the lanes in answer.
// A lane is the row of one GPU, with time from left to right. A block is a rectangle on the lanes, such as a run or free time.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { announcement } from "../../components/toasts";
import { href, navigate } from "../../router";
import type { Area, Block } from "./blocks";
import { faultHref } from "./faults";
import { blockAt, boxOf, type Direction, laneAt, type Layout, neighbour, rowAt, rowOf, timeAt } from "./layout";
import { Floating, FocusRing, type Point, styleOf, Tip } from "./overlays";
import { mayAskToReserve, QuickReserve, type Wish, wishFor } from "./reserve";
import { clamp, type Range, rangeOf, snapped } from "./span";
import { blockHref, describe } from "./words";

export interface Handlers {
  setRange: (range: Range) => void;
  dragRange: (range: Range) => void;
  /** Opens a block that has no screen of its own. */
  onChoose: (block: Block) => void;
  /** Opens the form for a reservation. */
  onWish: (wish: Wish) => void;
  onReserved: () => Promise<unknown>;
}

/** Lanes and a time that the user has dragged over: free time to reserve, or any other time to zoom into. */
interface Selection extends Area {
  host: string;
  purpose: "reserve" | "zoom";
  isFinished?: boolean;
}

/** A block under the pointer or with the focus of the keyboard. The block is found again in each new answer. */
interface Target {
  host: string;
  key: string;
  point?: Point;
}

const directions: Record<string, Direction> = { ArrowLeft: "left", ArrowRight: "right", ArrowUp: "up", ArrowDown: "down" };
const shortestDrag = 6; // px

const screenOf = (block: Block) =>
  block.kind === "outage" && !block.host.isRemoved ? faultHref(block.host, block.outage) : blockHref(block);

function isReservable(layout: Layout, { x, y }: Point, now: number): boolean {
  const [row, block] = [rowAt(layout, y), blockAt(layout, x, y)];
  return (
    mayAskToReserve() && !!row && !row.host.isRemoved && timeAt(layout, x) > now && (!block || (block.kind === "free" && !block.slices))
  );
}

function selectionOf(layout: Layout, start: Point, end: Point, now: number): Selection | undefined {
  const row = rowAt(layout, start.y);
  if (!row) return undefined;
  const [from, to] = [start.x, clamp(end.x, 0, layout.width)].sort((a, b) => a - b).map((x) => timeAt(layout, x));
  const [first, last] = [laneAt(row, start.y), laneAt(row, end.y)].sort((a, b) => a - b);
  const lanes = { host: row.host.id, first, last };
  if (!isReservable(layout, start, now)) return { ...lanes, purpose: "zoom", from, to };
  return { ...lanes, purpose: "reserve", from: Math.max(now, snapped(from, layout.span)), to: Math.max(now, snapped(to, layout.span)) };
}

export function Pointer({
  layout,
  now,
  children,
  setRange,
  dragRange,
  onChoose,
  onWish,
  onReserved,
}: Handlers & { layout: Layout; now: number; children: ComponentChildren }) {
  const target = useSignal<Target | undefined>(undefined);
  const selection = useSignal<Selection | undefined>(undefined);
  const field = useRef<HTMLDivElement>(null);
  const pressed = useRef<Point | undefined>(undefined);
  const isClick = useRef(true); // false after a drag, and after a press that only closed something

  const targetRow = target.value && rowOf(layout, target.value.host);
  const block = targetRow?.host.blocks.find(({ key }) => key === target.value!.key);
  const pointOf = ({ clientX, clientY }: MouseEvent): Point => {
    const { left, top } = field.current!.getBoundingClientRect();
    return { x: clientX - left, y: clientY - top };
  };
  const open = (chosen: Block, inNewTab = false) => {
    const address = screenOf(chosen);
    if (!address) onChoose(chosen);
    else if (inNewTab) window.open(address);
    else navigate(address.slice(href("").length));
  };
  const press = (event: PointerEvent) => {
    isClick.current = !selection.value;
    selection.value = undefined;
    if (event.button !== 0 || event.pointerType === "touch") return; // a finger scrolls
    pressed.current = pointOf(event);
    field.current!.setPointerCapture(event.pointerId);
  };
  const move = (event: PointerEvent) => {
    const [point, start] = [pointOf(event), pressed.current];
    if (start && (selection.value || Math.abs(point.x - start.x) >= shortestDrag)) {
      isClick.current = false;
      target.value = undefined;
      selection.value = selectionOf(layout, start, point, now);
    } else if (!selection.value && event.pointerType !== "touch") {
      const found = blockAt(layout, point.x, point.y);
      target.value = found && { host: found.host.id, key: found.key, point };
      field.current!.style.cursor = isReservable(layout, point, now)
        ? "crosshair"
        : found && (screenOf(found) || found.kind === "reserved")
          ? "pointer"
          : "";
    }
  };
  const release = () => {
    const chosen = pressed.current && selection.value;
    pressed.current = undefined;
    if (!chosen) return;
    selection.value = chosen.purpose === "reserve" && chosen.to > chosen.from ? { ...chosen, isFinished: true } : undefined;
    if (chosen.purpose === "zoom") setRange(rangeOf(chosen));
  };
  const click = (event: MouseEvent) => {
    if (!isClick.current) return;
    const point = pointOf(event);
    const [found, row] = [blockAt(layout, point.x, point.y), rowAt(layout, point.y)];
    target.value = found && { host: found.host.id, key: found.key, point }; // a finger has no other way to the tooltip
    if (found) return open(found, event.ctrlKey || event.metaKey);
    if (!row || !isReservable(layout, point, now)) return;
    const lane = laneAt(row, point.y);
    onWish(wishFor(row.host, { first: lane, last: lane, from: snapped(timeAt(layout, point.x), layout.span), to: Infinity }));
  };
  const onKey = (event: KeyboardEvent) => {
    if (event.altKey || event.ctrlKey || event.metaKey) return; // Alt and an arrow is Back
    if (event.key === "Enter" && block) {
      open(block);
    } else if (event.key === "Escape") {
      target.value = selection.value = pressed.current = undefined;
    } else if (directions[event.key]) {
      const next = neighbour(layout, block, directions[event.key], now);
      target.value = next && { host: next.host.id, key: next.key };
      if (next) announcement.value = Object.values(describe(next, now)).flat().filter(Boolean).join(", ");
    } else {
      return;
    }
    event.preventDefault();
  };
  const wheel = (event: WheelEvent) => {
    const pixels = event.shiftKey ? event.deltaX || event.deltaY : Math.abs(event.deltaX) > 2 * Math.abs(event.deltaY) ? event.deltaX : 0;
    if (!pixels) return;
    event.preventDefault();
    dragRange({ length: layout.span.to - layout.span.from, from: timeAt(layout, pixels) });
  };

  const box = block && boxOf(layout, targetRow!, block);
  const point = target.value?.point;
  return (
    <div class="field-of-lanes">
      <div
        ref={field}
        class="surface"
        role="application"
        tabIndex={0}
        aria-label="GPU timeline. Use the arrow keys to move between runs and Enter to open one. For a text version, switch to table view."
        onPointerDown={press}
        onPointerMove={move}
        onPointerUp={release}
        onPointerCancel={() => (selection.value = pressed.current = undefined)}
        onPointerLeave={(event) => point && event.pointerType !== "touch" && (target.value = undefined)}
        onBlur={() => (target.value = undefined)}
        onClick={click}
        onKeyDown={onKey}
        onWheel={wheel}
      >
        {children}
      </div>
      {box && !point && <FocusRing key={block.key} box={box} />}
      {box && (
        <Floating
          at={point ? { x: point.x + 12, y: point.y + 16 } : { x: Math.max(0, box.left), y: box.bottom + 8 }}
          above={point ? point.y - 8 : box.top - 8}
        >
          <Tip block={block} now={now} />
        </Floating>
      )}
      {selection.value && (
        <Selected
          layout={layout}
          selection={selection.value}
          onWish={onWish}
          onReserved={onReserved}
          onClose={() => (selection.value = undefined)}
        />
      )}
    </div>
  );
}

function Selected({
  layout,
  selection,
  onWish,
  onReserved,
  onClose,
}: Pick<Handlers, "onWish" | "onReserved"> & { layout: Layout; selection: Selection; onClose: () => void }) {
  useEffect(() => {
    const closeOnEscape = ({ key }: KeyboardEvent) => key === "Escape" && onClose();
    const closeOutside = ({ target }: Event) => (target as Element).closest(".field-of-lanes") || onClose();
    addEventListener("keydown", closeOnEscape);
    addEventListener("pointerdown", closeOutside);
    return () => {
      removeEventListener("keydown", closeOnEscape);
      removeEventListener("pointerdown", closeOutside);
    };
  }, []);
  const row = rowOf(layout, selection.host);
  if (!row) return null;
  const box = boxOf(layout, row, selection);
  if (selection.purpose === "zoom") return <div class="pick zoom" style={styleOf({ ...box, top: 0, bottom: layout.height - 8 })} />;
  const wish = wishFor(row.host, selection, Infinity);
  const change = () => {
    onClose();
    onWish(wish);
  };
  const isBeside = box.right + 300 < layout.width;
  return (
    <>
      <div class="pick" style={styleOf(box)} />
      <Floating
        at={isBeside ? { x: box.right + 10, y: box.top - 8 } : { x: box.left, y: box.bottom + 8 }}
        above={isBeside ? box.bottom : box.top - 8}
        isLive={selection.isFinished}
      >
        <QuickReserve wish={wish} isFinished={!!selection.isFinished} onChange={change} onReserved={() => onReserved().then(onClose)} />
      </Floating>
    </>
  );
}
