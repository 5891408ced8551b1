// Handles mouse, touch and keyboard input on the timeline's lanes, and shows the resulting tooltips and selections.
// A lane is one GPU's row, and a block is a rectangle on the lanes, such as a run or free time.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { announcement } from "../../components/toasts";
import { href, navigate } from "../../router";
import type { Area, Block } from "./blocks";
import { faultHref } from "./faults";
import {
  blockAt,
  type Box,
  boxOf,
  type Direction,
  laneAt,
  type Layout,
  neighbor,
  rowAt,
  rowOf,
  timeAt,
} from "./layout";
import { Floating, FocusRing, type Point, styleOf, Tip } from "./overlays";
import { canAskToReserve, QuickReserve, type ReservationDraft, draftReservation } from "./reserve";
import { clamp, type Range, rangeOf, snapped } from "./span";
import { blockHref, describe } from "./words";

export interface Handlers {
  /** Changes the time range immediately. */
  setRange: (range: Range) => void;
  /** Changes the time range during a drag or scroll. The URL is only updated once the movement pauses. */
  dragRange: (range: Range) => void;
  /** Opens a block that doesn't have its own screen. */
  onChoose: (block: Block) => void;
  /** Opens the reservation form. */
  onDraft: (draft: ReservationDraft) => void;
  onReserved: () => Promise<unknown>;
}

/** The area that the user has dragged over. A drag that starts on free time reserves it, and any other drag zooms. */
interface Selection extends Area {
  nodeId: string;
  purpose: "reserve" | "zoom";
  /** Whether the user has released the pointer. */
  isFinished?: boolean;
}

/** The block that's hovered or focused. It's stored by key, so that it can be found again after each refresh. */
interface Target {
  nodeId: string;
  key: string;
  /** Where the pointer is. It's not set if the block was reached with the keyboard. */
  point?: Point;
}

const directions: Record<string, Direction> = {
  ArrowLeft: "left",
  ArrowRight: "right",
  ArrowUp: "up",
  ArrowDown: "down",
};

/** How far the pointer has to move before a press becomes a drag, in pixels. */
const shortestDrag = 6;

/** Returns the URL of the screen that a block opens, if it has one. */
function screenOf(block: Block) {
  if (block.kind === "outage" && !block.node.isRemoved) return faultHref(block.node, block.outage);
  return blockHref(block);
}

/** Reports whether the user can start a reservation at a point, which has to be in the future and unoccupied. */
function isReservable(layout: Layout, { x, y }: Point, now: number): boolean {
  const row = rowAt(layout, y);
  if (!canAskToReserve() || !row || row.node.isRemoved) return false;

  const block = blockAt(layout, x, y);
  const isUnoccupied = !block || (block.kind === "free" && !block.slices);
  return isUnoccupied && timeAt(layout, x) > now;
}

function cursorAt(layout: Layout, point: Point, block: Block | undefined, now: number): string {
  if (isReservable(layout, point, now)) return "crosshair";

  const isClickable = block && (screenOf(block) || block.kind === "reserved");
  return isClickable ? "pointer" : "";
}

/** Returns the selection for a drag from start to end. It never leaves the node where the drag started. */
function selectionOf(layout: Layout, start: Point, end: Point, now: number): Selection | undefined {
  const row = rowAt(layout, start.y);
  if (!row) return undefined;

  const endX = clamp(end.x, 0, layout.width);
  const from = timeAt(layout, Math.min(start.x, endX));
  const to = timeAt(layout, Math.max(start.x, endX));
  const lanes = {
    nodeId: row.node.id,
    first: laneAt(row, Math.min(start.y, end.y)),
    last: laneAt(row, Math.max(start.y, end.y)),
  };
  if (!isReservable(layout, start, now)) return { ...lanes, purpose: "zoom", from, to };

  const snap = (time: number) => Math.max(now, snapped(time, layout.span));
  return { ...lanes, purpose: "reserve", from: snap(from), to: snap(to) };
}

/** Returns how many pixels a wheel event pans the timeline. Mostly vertical scrolling doesn't, unless Shift is held. */
function panDistance({ shiftKey, deltaX, deltaY }: WheelEvent): number {
  if (shiftKey) return deltaX || deltaY;
  return Math.abs(deltaX) > 2 * Math.abs(deltaY) ? deltaX : 0;
}

/** Positions the tooltip next to the pointer, or under the block's box if there is no pointer. */
function tooltipPosition(box: Box, point: Point | undefined) {
  if (point) return { at: { x: point.x + 12, y: point.y + 16 }, above: point.y - 8 };
  return { at: { x: Math.max(0, box.left), y: box.bottom + 8 }, above: box.top - 8 };
}

interface PointerProps extends Handlers {
  layout: Layout;
  now: number;
  children: ComponentChildren;
}

/**
 * Wraps the lanes, and turns input on them into tooltips, selections and navigation. A mouse gesture has four steps:
 *
 * 1. press records the starting point in pressedAt, and dismisses any earlier selection.
 * 2. move keeps selection up to date, once the pointer is shortestDrag to the left or right of the starting point.
 * 3. release clears pressedAt. It zooms to the selection, or keeps it for the user to confirm as a reservation.
 * 4. click opens whatever is under the pointer. The browser also fires it after a drag, and after a press that
 *    dismissed a selection, so those two set ignoresClick.
 *
 * Outside of a gesture, move and the arrow keys set target, the block that has the tooltip.
 */
export function Pointer({ layout, now, children, setRange, dragRange, onChoose, onDraft, onReserved }: PointerProps) {
  const target = useSignal<Target | undefined>(undefined);
  const selection = useSignal<Selection | undefined>(undefined);
  const surface = useRef<HTMLDivElement>(null);
  const pressedAt = useRef<Point | undefined>(undefined);
  const ignoresClick = useRef(false);

  const targetRow = target.value && rowOf(layout, target.value.nodeId);
  const block = targetRow?.node.blocks.find(({ key }) => key === target.value!.key);

  const pointOf = ({ clientX, clientY }: MouseEvent): Point => {
    const { left, top } = surface.current!.getBoundingClientRect();
    return { x: clientX - left, y: clientY - top };
  };

  const open = (chosen: Block, inNewTab = false) => {
    const url = screenOf(chosen);
    if (!url) {
      onChoose(chosen);
    } else if (inNewTab) {
      window.open(url);
    } else {
      const basePath = href("");
      navigate(url.slice(basePath.length));
    }
  };

  const cancelDrag = () => {
    pressedAt.current = undefined;
    selection.value = undefined;
  };

  const press = (event: PointerEvent) => {
    ignoresClick.current = !!selection.value;
    selection.value = undefined;
    if (event.button !== 0 || event.pointerType === "touch") return; // dragging with a finger scrolls the page

    pressedAt.current = pointOf(event);
    surface.current!.setPointerCapture(event.pointerId);
  };

  const move = (event: PointerEvent) => {
    const point = pointOf(event);
    const start = pressedAt.current;
    const isDragging = start && (selection.value || Math.abs(point.x - start.x) >= shortestDrag);
    if (isDragging) {
      ignoresClick.current = true;
      target.value = undefined;
      selection.value = selectionOf(layout, start, point, now);
      return;
    }

    // Hovering does nothing while a selection is waiting to be confirmed, or on a touch screen.
    if (selection.value || event.pointerType === "touch") return;

    const hovered = blockAt(layout, point.x, point.y);
    target.value = hovered && { nodeId: hovered.node.id, key: hovered.key, point };
    surface.current!.style.cursor = cursorAt(layout, point, hovered, now);
  };

  const release = () => {
    const dragged = pressedAt.current ? selection.value : undefined;
    pressedAt.current = undefined;
    if (!dragged) return;

    // An area to reserve stays selected, so that the user can confirm it.
    const staysSelected = dragged.purpose === "reserve" && dragged.to > dragged.from;
    selection.value = staysSelected ? { ...dragged, isFinished: true } : undefined;
    if (dragged.purpose === "zoom") setRange(rangeOf(dragged));
  };

  const click = (event: MouseEvent) => {
    if (ignoresClick.current) return;

    // Touch screens can't hover, so a tap is the only way to get the tooltip there.
    const point = pointOf(event);
    const clicked = blockAt(layout, point.x, point.y);
    target.value = clicked && { nodeId: clicked.node.id, key: clicked.key, point };
    if (clicked) {
      open(clicked, event.ctrlKey || event.metaKey);
      return;
    }

    // Clicking an empty spot in the future offers to reserve that GPU.
    const row = rowAt(layout, point.y);
    if (!row || !isReservable(layout, point, now)) return;

    const lane = laneAt(row, point.y);
    const from = snapped(timeAt(layout, point.x), layout.span);
    onDraft(draftReservation(row.node, { first: lane, last: lane, from, to: Infinity }));
  };

  const onKey = (event: KeyboardEvent) => {
    if (event.altKey || event.ctrlKey || event.metaKey) return; // leave shortcuts such as Alt+Left to the browser

    if (event.key === "Enter" && block) {
      open(block);
    } else if (event.key === "Escape") {
      cancelDrag();
      target.value = undefined;
    } else if (directions[event.key]) {
      const next = neighbor(layout, block, directions[event.key], now);
      target.value = next && { nodeId: next.node.id, key: next.key };
      if (next) announce(next, now);
    } else {
      return;
    }
    event.preventDefault();
  };

  const wheel = (event: WheelEvent) => {
    const pixels = panDistance(event);
    if (!pixels) return;

    event.preventDefault();
    dragRange({ length: layout.span.to - layout.span.from, from: timeAt(layout, pixels) });
  };

  const box = block && boxOf(layout, targetRow!, block);
  const targetPoint = target.value?.point;

  // Leaving hides a tooltip that came from hovering, but not one from the keyboard or a tap.
  const leave = (event: PointerEvent) => {
    if (targetPoint && event.pointerType !== "touch") target.value = undefined;
  };

  return (
    <div class="field-of-lanes">
      <div
        ref={surface}
        class="surface"
        role="application"
        tabIndex={0}
        aria-label="GPU timeline. Use the arrow keys to move between runs and Enter to open one. For a text version, switch to table view."
        onPointerDown={press}
        onPointerMove={move}
        onPointerUp={release}
        onPointerCancel={cancelDrag}
        onPointerLeave={leave}
        onBlur={() => (target.value = undefined)}
        onClick={click}
        onKeyDown={onKey}
        onWheel={wheel}
      >
        {children}
      </div>
      {box && !targetPoint && <FocusRing key={block.key} box={box} />}
      {box && (
        <Floating {...tooltipPosition(box, targetPoint)}>
          <Tip block={block} now={now} />
        </Floating>
      )}
      {selection.value && (
        <Selected
          layout={layout}
          selection={selection.value}
          onDraft={onDraft}
          onReserved={onReserved}
          onClose={() => (selection.value = undefined)}
        />
      )}
    </div>
  );
}

/** Reads a block's description to screen reader users. */
function announce(block: Block, now: number) {
  const parts = Object.values(describe(block, now)).flat();
  announcement.value = parts.filter(Boolean).join(", ");
}

interface SelectedProps extends Pick<Handlers, "onDraft" | "onReserved"> {
  layout: Layout;
  selection: Selection;
  onClose: () => void;
}

/** The width that the reservation panel needs to fit next to the selection, in pixels. */
const panelWidth = 300;

/** Highlights the selection. If it's an area to reserve, it also shows a panel for confirming the reservation. */
function Selected({ layout, selection, onDraft, onReserved, onClose }: SelectedProps) {
  useEffect(() => {
    const closeOnEscape = ({ key }: KeyboardEvent) => {
      if (key === "Escape") onClose();
    };
    const closeOutside = ({ target }: Event) => {
      if (!(target as Element).closest(".field-of-lanes")) onClose();
    };

    addEventListener("keydown", closeOnEscape);
    addEventListener("pointerdown", closeOutside);
    return () => {
      removeEventListener("keydown", closeOnEscape);
      removeEventListener("pointerdown", closeOutside);
    };
  }, []);

  const row = rowOf(layout, selection.nodeId);
  if (!row) return null;

  const box = boxOf(layout, row, selection);
  if (selection.purpose === "zoom") {
    return <div class="pick zoom" style={styleOf({ ...box, top: 0, bottom: layout.height - 8 })} />;
  }

  const maxLength = Infinity; // the user chose the length by dragging
  const draft = draftReservation(row.node, selection, maxLength);
  const openForm = () => {
    onClose();
    onDraft(draft);
  };

  const isBeside = box.right + panelWidth < layout.width;
  return (
    <>
      <div class="pick" style={styleOf(box)} />
      <Floating
        at={isBeside ? { x: box.right + 10, y: box.top - 8 } : { x: box.left, y: box.bottom + 8 }}
        above={isBeside ? box.bottom : box.top - 8}
        isInteractive={selection.isFinished}
      >
        <QuickReserve
          draft={draft}
          isFinished={!!selection.isFinished}
          onChange={openForm}
          onReserved={() => onReserved().then(onClose)}
        />
      </Floating>
    </>
  );
}
