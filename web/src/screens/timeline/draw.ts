// Draws the lanes. layout.ts says where each block is; this file says how a block looks.
// A lane is the row of one GPU, with time from left to right. A block is a rectangle on the lanes, such as a run or free time. Each
// person has three shades: held (pale) fills a run, load shows how busy its GPUs are, and edge is for lines.
import { clock, count, money, span as duration, when } from "../../format";
import type { Lane, Timeline } from "../../model";
import { initials, isMe, youOr } from "../../people";
import { isDark, token } from "../../theme";
import { loadLayers, type LoadSeries, unknownLoad } from "../../utilization";
import {
  type Area,
  type Block,
  type ExpectedBlock,
  type FreeBlock,
  type OutageBlock,
  ownerOf,
  type ReservedBlock,
  type RunBlock,
  sharesLane,
  type Sweep,
} from "./blocks";
import { type Colouring, isChosen } from "./colouring";
import { type Box, boxOf, type Layout, type Row, timeAt, visibleBlocks, xOf } from "./layout";
import type { Pen, TextStyle } from "./pen";
import { clamp, midnightsOf, overlaps } from "./span";
import { anotherWorkspace, outageName, runName } from "./words";

export interface Scene {
  layout: Layout;
  now: number;
  /** The answer from which the lanes have their load; undefined while the first answer is on its way. */
  timeline: Timeline | undefined;
  /** The person or project whose blocks keep their colour; empty: all blocks do. */
  only: string;
  colouring: Colouring;
}

const tokens = [
  "ink",
  "on",
  "soft",
  "line-strong",
  "lane",
  "lane-next",
  "accent",
  "bad",
  "bad-soft",
  "good",
  "good-soft",
  "page",
  "surface",
] as const;
const radius = 3;
const loads = new WeakMap<Lane, Partial<Record<LoadSeries, string>>>();

/** Returns the load of a lane, with one character for each step. */
function loadOf(lane: Lane, series: LoadSeries): string {
  if (!loads.has(lane)) loads.set(lane, {});
  return (loads.get(lane)![series] ??= atob(lane[series] ?? ""));
}

const middleOf = ({ top, bottom }: Box) => (top + bottom) / 2;
const widthOf = ({ left, right }: Box) => right - left;

/** Returns the first part of a box between some obstacles that has room for a whole label, or else the widest part. */
function widestGap(box: Box, obstacles: Box[]): Box {
  const gaps: Box[] = [];
  let { left } = box;
  for (const obstacle of [...obstacles.toSorted((a, b) => a.left - b.left), { left: box.right, right: box.right }]) {
    gaps.push({ ...box, left, right: obstacle.left });
    left = Math.max(left, obstacle.right);
  }
  return gaps.find((gap) => widthOf(gap) > 120) ?? gaps.reduce((best, gap) => (widthOf(gap) > widthOf(best) ? gap : best));
}

/** Draws the rows between two heights. */
export function drawLanes(pen: Pen, scene: Scene, top: number, bottom: number) {
  const painter = new Painter(pen, scene);
  const rows = scene.layout.rows.filter((row) => row.bottom > top && row.top < bottom);
  painter.drawGround(rows);
  for (const row of rows) painter.drawRow(row);
}

class Painter {
  private readonly inks = Object.fromEntries(tokens.map((name) => [name, token(name)])) as Record<(typeof tokens)[number], string>;
  private readonly palettes = new Map<string, { load: string; held: string; edge: string }>();
  private readonly layout: Layout;
  private readonly nowX: number;

  constructor(
    private readonly pen: Pen,
    private readonly scene: Scene,
  ) {
    this.layout = scene.layout;
    this.nowX = clamp(xOf(scene.layout, scene.now), -4, scene.layout.width + 4);
  }

  private palette(block: Block) {
    const { keyOf, colourOf } = this.scene.colouring;
    const key = keyOf(block);
    if (!this.palettes.has(key))
      this.palettes.set(key, { load: colourOf(key, "load"), held: colourOf(key, "held"), edge: colourOf(key, "edge") });
    return this.palettes.get(key)!;
  }

  private faded(block: Block, draw: () => void) {
    this.pen.withOpacity(isChosen(block, this.scene.only, this.scene.colouring) ? 1 : 0.18, draw);
  }

  /** Returns the box of an area, with a thin gap before the next block. */
  private box(row: Row, area: Area): Box {
    const box = boxOf(this.layout, row, area);
    return widthOf(box) > 3 ? { ...box, left: Math.round(box.left), right: Math.round(box.right) - 1 } : box;
  }

  drawGround(rows: Row[]) {
    const { pen, inks, layout } = this;
    for (const row of rows) {
      for (let top = row.top; top < row.bottom; top += row.pitch) {
        pen.fill({ left: 0, right: layout.width, top, bottom: top + row.bar }, inks["lane-next"]);
        pen.fill({ left: 0, right: this.nowX, top, bottom: top + row.bar }, inks.lane);
      }
    }
    for (const midnight of midnightsOf(layout.span)) {
      const left = Math.round(xOf(layout, midnight));
      const parts = layout.isNarrow ? rows : [{ top: 0, bottom: layout.height - 6 }]; // on phones, names are between the hosts
      for (const { top, bottom } of parts) pen.fill({ left, right: left + 1, top, bottom }, inks["line-strong"]);
    }
  }

  drawRow(row: Row) {
    const blocks = visibleBlocks(this.layout, row);
    const outagesLast = (a: Block, b: Block) => Number(a.kind === "outage") - Number(b.kind === "outage");
    if (row.isFolded) return blocks.sort(outagesLast).forEach((block) => this.faded(block, () => this.drawFolded(block, row)));
    const sweeps = row.host.sweeps.filter((sweep) => overlaps(sweep, this.layout.span));
    const tasks = new Set(sweeps.flatMap(({ tasks }) => tasks));
    for (const sweep of sweeps)
      this.faded(sweep.tasks[0], () => this.pen.fill(this.box(row, sweep), this.palette(sweep.tasks[0]).held, radius));
    for (const block of blocks) {
      const box = this.box(row, block);
      this.faded(block, () => {
        if (block.kind === "run") this.drawRun(block, row, box, tasks.has(block));
        else if (block.kind === "expected") this.drawExpected(block, box);
        else if (block.kind === "reserved") this.drawReserved(block, box);
        else if (block.kind === "outage") this.drawOutage(block, box);
        else this.drawFree(block, box);
      });
    }
    for (const sweep of sweeps) this.faded(sweep.tasks[0], () => this.labelSweep(sweep, row));
    for (const block of blocks) if (block.kind === "outage") this.faded(block, () => this.markOutage(block, row, blocks));
    // The runs of its holder cover a reservation, whose outline must stay visible.
    for (const block of blocks)
      if (block.kind === "reserved")
        this.faded(block, () => this.pen.frame(this.box(row, block), isMe(ownerOf(block)) ? this.inks.accent : this.inks.ink, 1, [4, 3]));
  }

  private drawFolded(block: Block, row: Row) {
    const { pen, inks } = this;
    const box = this.box(row, block);
    const { load, held } = this.palette(block);
    if (block.kind === "free") return pen.withOpacity(0.55, () => pen.fill(box, inks.good));
    if (block.kind === "reserved") return pen.frame(box, inks.ink, 1, [3, 2]);
    if (block.kind === "outage") {
      const ink = block.outage.kind === "maintenance" ? inks.soft : inks.bad;
      return box.bottom - box.top > 4 ? pen.hatch(box, ink, "falling", 7, 1.2) : pen.fill(box, ink);
    }
    pen.fill(box, held);
    if (block.kind !== "run") return;
    if (box.left < this.nowX) pen.fill({ ...box, right: Math.min(box.right, this.nowX) }, load);
    for (const idle of block.idle) if (overlaps(idle, this.layout.span)) pen.fill(this.box(row, idle), held);
  }

  private drawRun(block: RunBlock, row: Row, box: Box, isInSweep: boolean) {
    const { pen } = this;
    const { load, held, edge } = this.palette(block);
    const past = { ...box, right: Math.min(box.right, this.nowX) };
    const idles = block.idle
      .filter((idle) => overlaps(idle, this.layout.span))
      .map((idle) => ({ idle, box: boxOf(this.layout, row, { ...idle, band: block.band }) }));
    if (widthOf(box) < 3) return pen.fill(box, load);
    pen.fill(box, held, radius);
    const drawInside = () => {
      if (block.band)
        pen.fill({ ...past, bottom: past.bottom - 0.5 }, load); // the load of a shared GPU doesn't say whose load it is
      else
        for (let lane = block.first; lane <= block.last; lane++)
          this.drawLoad(
            row.host.lanes[lane],
            { ...past, top: row.top + lane * row.pitch, bottom: row.top + lane * row.pitch + row.bar },
            { load, edge },
          );
      for (const { box } of idles) {
        pen.fill(box, held);
        pen.hatch(box, edge, "rising", 6, 1.5);
      }
    };
    if (widthOf(past) > 0) pen.inside(box, widthOf(box) > 12 ? radius : 0, drawInside);
    if (isMe(ownerOf(block)) && widthOf(box) > 6 && !isInSweep) pen.frame(box, this.inks.accent, box.bottom - box.top < 12 ? 1 : 1.5);
    if (box.bottom - box.top < 12) return;
    const wide = idles.filter(({ box }) => widthOf(box) > 20);
    // The price of a span on lanes that aren't neighbours is written once.
    for (const { idle, box } of wide)
      this.labelIdleTime(box, idle.to - idle.from, idle.span.gpus[0] === row.host.lanes[idle.first].index ? idle.span.cost_micro_usd : 0);
    if (!isInSweep)
      this.labelRun(
        block,
        row,
        box,
        widestGap(
          past,
          wide.map(({ box }) => box),
        ),
      );
  }

  private drawLoad(lane: Lane, box: Box, inks: { load: string; edge: string }) {
    const { context } = this.pen;
    const alpha = context.globalAlpha;
    for (const { series, ink, opacity } of loadLayers) {
      context.globalAlpha = alpha * opacity;
      this.drawSeries(lane, series, box, inks[ink]);
    }
    context.globalAlpha = alpha;
  }

  /** Draws a lane's utilization as the height of an area. */
  private drawSeries(lane: Lane, series: LoadSeries, box: Box, ink: string) {
    const { timeline } = this.scene;
    if (!timeline) return;
    const { context } = this.pen;
    const [start, step, values] = [Date.parse(timeline.from), timeline.step_seconds * 1000, loadOf(lane, series)];
    const [first, last] = [box.left, box.right].map((x) => Math.floor((timeAt(this.layout, x) - start) / step));
    const present = Math.floor((this.scene.now - start) / step);
    context.fillStyle = ink;
    context.beginPath();
    context.moveTo(box.left, box.bottom);
    for (let at = first; at <= last; at++) {
      const value = values.charCodeAt(at); // NaN outside of the answer
      const percent = value < unknownLoad ? value : at >= present - 1 ? (lane.load_now ?? 0) : 0;
      const y = box.bottom - (percent / 100) * (box.bottom - box.top);
      if (at === first) context.lineTo(box.left, y);
      context.lineTo(clamp(xOf(this.layout, start + (at + 0.5) * step), box.left, box.right), y);
      if (at === last) context.lineTo(box.right, y);
    }
    context.lineTo(box.right, box.bottom);
    context.fill();
  }

  /** Writes the price of idle time on a small plate. */
  private labelIdleTime(box: Box, time: number, cost: number | undefined) {
    const { pen, inks } = this;
    const style: TextStyle = { ink: inks.ink, isBold: true, align: "center" };
    const texts = cost ? [`idle ${duration(time)}, ${money(cost)}`, money(cost)] : [`idle ${duration(time)}`, "idle"];
    const text = pen.choose(texts, widthOf(box) - 14, style);
    if (!text) return;
    const [x, y, half] = [(box.left + box.right) / 2, middleOf(box), pen.measure(text, style) / 2 + 5];
    pen.fill({ left: x - half, right: x + half, top: y - 7, bottom: y + 7 }, inks.surface, 4);
    pen.write(text, x, y, style);
  }

  /** Writes the name of a run into a part of its past. A run that has just begun or idles has more room in its future. */
  private labelRun(block: RunBlock, row: Row, box: Box, past: Box) {
    const { pen, inks } = this;
    const future = { ...box, left: Math.max(box.left, this.nowX), right: Math.min(box.right, this.layout.width) };
    const isInFuture = widthOf(past) < 64 && widthOf(future) > Math.max(48, widthOf(past));
    const labelEnd = this.label(row, block, isInFuture ? future : past, runName(block.run), block);
    if (block.run.until) return;
    const style: TextStyle = { ink: inks.soft, align: "right" };
    const text = block.to < Infinity ? `until ${when(block.to, this.scene.now)}` : "no end time";
    pen.write(pen.choose([text], future.right - Math.max(future.left, labelEnd) - 13, style), future.right - 7, middleOf(box), style);
  }

  private labelSweep(sweep: Sweep, row: Row) {
    const [first] = sweep.tasks;
    const box = this.box(row, sweep);
    if (isMe(ownerOf(first)) && widthOf(box) > 6) this.pen.frame(box, this.inks.accent, 1.5);
    this.label(row, sweep, box, first.run.array ?? "", first);
  }

  /** Writes a name and its owner into the middle of a lane, never across the gap between lanes. Returns where the label ends. */
  private label(row: Row, area: Area, box: Box, name: string, block: RunBlock): number {
    const { pen } = this;
    const [owner, lanes, left] = [ownerOf(block), area.last - area.first + 1, Math.max(0, box.left)];
    const plain: TextStyle = {
      ink: block.run.hidden ? this.inks.ink : this.inks.on,
      halo: isDark.value ? this.palette(block).held : undefined,
    };
    const size = lanes >= 8 ? 15 : lanes >= 4 ? 12 : 11;
    const bold = { ...plain, size, isBold: !block.run.hidden };
    const middle = (lane: number) => (block.band ? middleOf(box) : box.top + lane * row.pitch + row.bar / 2);
    const room = box.right - left - 12;
    const shown = room > 28 ? pen.shorten(name, room, bold) : "";
    if (!shown) {
      const small = { ...plain, size: 10, isBold: true };
      return left + 4 + pen.write(pen.choose([owner && initials(owner)], room + 7, small), left + 4, middle(0), small);
    }
    const who = owner && youOr(owner);
    if (lanes >= 4) {
      const [lane, second] = [Math.floor(lanes / 2) - 1, { ...plain, size: lanes >= 8 ? 13 : 11 }];
      const gpus = count(Math.max(lanes, block.run.gpus.length), "GPU");
      const below = pen.write(pen.choose(who ? [`${who}, ${gpus}`, who] : [gpus], room, second), left + 9, middle(lane + 1), second);
      return left + 9 + Math.max(below, pen.write(shown, left + 9, middle(lane), bold));
    }
    const end = left + 7 + pen.write(shown, left + 7, middle(0), bold);
    return end + 5 + pen.write(pen.choose([who], box.right - end - 9, plain), end + 5, middle(0), plain);
  }

  private drawExpected(block: ExpectedBlock, box: Box) {
    const { pen, inks } = this;
    const { entry } = block;
    const owner = ownerOf(block);
    const { load, edge } = this.palette(block);
    const framed = { ...box, left: Math.min(box.right - 1, box.left + 1) };
    pen.fill(framed, inks.surface, radius);
    pen.inside(framed, radius, () => pen.fill({ ...framed, right: framed.left + 4 }, load));
    pen.frame(framed, isMe(owner) ? inks.accent : edge, isMe(owner) ? 1.5 : 1);
    const start = `around ${when(block.from, this.scene.now)}`;
    const name = entry.hidden ? anotherWorkspace : block.count > 1 ? entry.array! : entry.name;
    if (this.writeLines(framed, name, owner ? [`${youOr(owner)}, ${start}`, start] : [start])) return;
    const style: TextStyle = { ink: inks.soft, size: 10, align: "center" };
    pen.write(pen.choose([owner && initials(owner)], widthOf(framed) - 4, style), (framed.left + framed.right) / 2, middleOf(box), style);
  }

  private drawReserved({ reservation, from, to }: ReservedBlock, box: Box) {
    this.pen.fill(box, this.inks.page, radius);
    this.pen.withOpacity(0.5, () => this.pen.fill(box, this.inks.lane, radius));
    const period = `${clock(from)} to ${to - from < 86_400_000 ? clock(to) : when(to, this.scene.now)}`;
    this.writeLines(box, reservation.name, [reservation.user ? `${youOr(reservation.user)}, ${period}` : "", period]);
  }

  /** Writes a name, and the first of the details that has room: below the name in a high box, else beside the name. */
  private writeLines(box: Box, name: string, details: string[]): boolean {
    const { pen, inks } = this;
    const [left, y, height] = [Math.max(0, box.left) + 9, middleOf(box), box.bottom - box.top];
    const room = Math.min(box.right, this.layout.width) - left - 4;
    const size = height > 100 && room > 120 ? 14 : height >= 40 ? 12 : 11;
    const bold = { ink: inks.ink, size, isBold: true };
    const shown = room > 28 && pen.shorten(name, room, bold);
    if (!shown) return false;
    const below = { ink: inks.ink, size: size - 1 };
    const detail = height >= 40 && pen.choose(details, room, below);
    const width = pen.write(shown, left, detail ? y - size * 0.62 : y, bold);
    if (detail) pen.write(detail, left, y + size * 0.68, below);
    else pen.write(pen.choose(details, room - width - 6, { ink: inks.soft }), left + width + 6, y, { ink: inks.soft });
    return true;
  }

  private drawOutage({ outage }: OutageBlock, box: Box) {
    const { pen, inks } = this;
    const isPlanned = outage.kind === "maintenance";
    pen.fill(box, isPlanned ? inks.lane : inks["bad-soft"], radius);
    if (isPlanned) pen.withOpacity(0.18, () => pen.hatch(box, inks.soft, "falling", 7, 1.2));
  }

  /** Draws the parts of an outage that lie above the runs which still hold its GPUs. */
  private markOutage(block: OutageBlock, row: Row, blocks: Block[]) {
    const { pen, inks } = this;
    const box = this.box(row, block);
    const isPlanned = block.outage.kind === "maintenance";
    const style = { ink: isPlanned ? inks.soft : inks.bad, isBold: true };
    if (!isPlanned) {
      pen.withOpacity(0.18, () => pen.hatch(box, inks.bad, "falling", 7, 1.2));
      pen.fill({ ...box, right: Math.min(box.right, box.left + 2.5) }, inks.bad);
    }
    const visible = { ...box, left: Math.max(0, box.left), right: Math.min(box.right, this.layout.width) };
    const others = blocks
      .filter((other) => other.kind !== "outage" && sharesLane(other, block) && overlaps(other, block))
      .map((other) => this.box(row, other));
    const gap = widestGap(visible, others);
    const isCovered = widthOf(gap) < Math.min(120, widthOf(visible) - 4);
    const sign = isPlanned ? 0 : 14;
    const room = widthOf(isCovered ? visible : gap) - 14;
    if (room < 8) return;
    const text = pen.shorten(outageName(block.outage), room - sign, style);
    const width = sign + pen.measure(text, style);
    const [left, y] = [isCovered ? visible.left + (widthOf(visible) - width) / 2 : gap.left + 10, middleOf(box)];
    if (isCovered) pen.fill({ left: left - 5, right: left + width + 5, top: y - 8, bottom: y + 8 }, inks.surface, 4);
    if (sign) pen.cross(left, y, inks.bad);
    pen.write(text, left + sign, y, style);
  }

  private drawFree({ first, last, to, slices }: FreeBlock, box: Box) {
    const { pen, inks } = this;
    const field = { ...box, left: box.left + 2, right: Math.max(box.left + 3, box.right - 1) };
    pen.fill(field, inks["good-soft"], radius);
    pen.withOpacity(0.5, () => pen.frame(field, inks.good));
    const style = { ink: inks.good, size: 12, isBold: true };
    const free = `${slices ? count(slices, "slice") : count(last - first + 1, "GPU")} free`;
    const texts = [to < Infinity ? `${free} until ${when(to, this.scene.now)}` : "", free, `${slices ?? last - first + 1} free`];
    const left = Math.max(0, field.left) + 9;
    pen.write(pen.choose(texts, Math.min(field.right, this.layout.width) - left - 5, style), left, middleOf(box), style);
  }
}
