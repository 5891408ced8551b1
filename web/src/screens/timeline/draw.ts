// Draws the lanes. layout.ts decides where each block goes, and this file decides how it looks. Sizes are in pixels.
//
// A lane is one GPU's row, and a block is a rectangle on the lanes, such as a run or free time. Each person's color
// comes in three shades: "held" is a run's pale background, "load" shows utilization, and "edge" is for lines.
// A row holds all of one node's lanes. A sweep is a group of adjacent tasks from the same job array. An ink is a color.
// Runs that share a GPU each get a band, which is a part of the lane's height.
//
// Labels adapt to their space: pen.choose returns the first of several texts that fits a width, pen.shorten truncates a
// text to fit, and pen.write returns the width of what it wrote.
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
import { type Coloring, isChosen } from "./coloring";
import { type Box, boxOf, type Layout, overhang, type Row, timeAt, visibleBlocks, xOf } from "./layout";
import type { Pen, TextStyle } from "./pen";
import { clamp, day, midnightsOf, overlaps } from "./span";
import { anotherWorkspace, outageName, runName } from "./words";

export interface Scene {
  layout: Layout;
  now: number;
  /** The response that the lanes' utilization comes from. It's undefined until the first one arrives. */
  timeline: Timeline | undefined;
  /** The person or project to highlight. If it's empty, no blocks are faded. */
  only: string;
  coloring: Coloring;
}

/** The theme colors that the canvas uses. */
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
type Inks = Record<(typeof tokens)[number], string>;

/** The corner radius of a block. */
const radius = 3;

/** The opacity of blocks that don't belong to the highlighted person or project. */
const fadedOpacity = 0.18;

/** A run has to be at least this tall to have a label. */
const minLabelHeight = 12;

/** A name is only drawn if it has more than this much width. */
const minNameWidth = 28;

/** A gap this wide is assumed to fit a whole label. */
const fullLabelWidth = 120;

/** The user's own runs are outlined if they're wider than this. */
const minOutlineWidth = 6;

const decodedLoads = new WeakMap<Lane, Partial<Record<LoadSeries, string>>>();

/** Decodes one of a lane's utilization series, which has one character per time step. The result is cached. */
function loadOf(lane: Lane, series: LoadSeries): string {
  let decoded = decodedLoads.get(lane);
  if (!decoded) {
    decoded = {};
    decodedLoads.set(lane, decoded);
  }

  decoded[series] ??= atob(lane[series] ?? "");
  return decoded[series];
}

const middleOf = ({ top, bottom }: Box) => (top + bottom) / 2;
const centerOf = ({ left, right }: Box) => (left + right) / 2;
const widthOf = ({ left, right }: Box) => right - left;
const heightOf = ({ top, bottom }: Box) => bottom - top;

/** Returns the first gap between the obstacles in a box that fits a whole label, or the widest gap if none does. */
function gapForLabel(box: Box, obstacles: Box[]): Box {
  const gaps: Box[] = [];
  let { left } = box;
  for (const obstacle of obstacles.toSorted((a, b) => a.left - b.left)) {
    gaps.push({ ...box, left, right: obstacle.left });
    left = Math.max(left, obstacle.right);
  }
  gaps.push({ ...box, left });

  const wideEnough = gaps.find((gap) => widthOf(gap) > fullLabelWidth);
  return wideEnough ?? gaps.reduce((widest, gap) => (widthOf(gap) > widthOf(widest) ? gap : widest));
}

/** Returns the font size for a run's name, which grows with the number of lanes that the run covers. */
function runNameSize(lanes: number): number {
  if (lanes >= 8) return 15;
  return lanes >= 4 ? 12 : 11;
}

/** Draws the rows that lie between the y coordinates top and bottom. */
export function drawLanes(pen: Pen, scene: Scene, top: number, bottom: number) {
  const painter = new Painter(pen, scene);
  const rows = scene.layout.rows.filter((row) => row.bottom > top && row.top < bottom);

  painter.drawBackground(rows);
  for (const row of rows) painter.drawRow(row);
}

class Painter {
  private readonly inks = Object.fromEntries(tokens.map((name) => [name, token(name)])) as Inks;
  private readonly palettes = new Map<string, { load: string; held: string; edge: string }>();
  private readonly layout: Layout;
  private readonly nowX: number;

  constructor(
    private readonly pen: Pen,
    private readonly scene: Scene,
  ) {
    this.layout = scene.layout;
    this.nowX = clamp(xOf(scene.layout, scene.now), -overhang, scene.layout.width + overhang);
  }

  /** Returns the three shades of a block's color. */
  private palette(block: Block) {
    const { keyOf, colorOf } = this.scene.coloring;
    const key = keyOf(block);
    if (!this.palettes.has(key)) {
      this.palettes.set(key, { load: colorOf(key, "load"), held: colorOf(key, "held"), edge: colorOf(key, "edge") });
    }
    return this.palettes.get(key)!;
  }

  /** Calls draw, fading what it draws if a different person or project is highlighted. */
  private withFade(block: Block, draw: () => void) {
    const { only, coloring } = this.scene;
    this.pen.withOpacity(isChosen(block, only, coloring) ? 1 : fadedOpacity, draw);
  }

  /** Returns an area's box, leaving a one-pixel gap before the next block unless the box is very narrow. */
  private box(row: Row, area: Area): Box {
    const box = boxOf(this.layout, row, area);
    if (widthOf(box) <= 3) return box;
    return { ...box, left: Math.round(box.left), right: Math.round(box.right) - 1 };
  }

  /** Draws the empty lanes, in different shades for the past and the future, and a line at each midnight. */
  drawBackground(rows: Row[]) {
    const { pen, inks, layout } = this;
    for (const row of rows) {
      for (let top = row.top; top < row.bottom; top += row.pitch) {
        pen.fill({ left: 0, right: layout.width, top, bottom: top + row.laneHeight }, inks["lane-next"]);
        pen.fill({ left: 0, right: this.nowX, top, bottom: top + row.laneHeight }, inks.lane);
      }
    }

    // On phones, the node names sit between the rows, so the lines are broken there.
    const segments = layout.isNarrow ? rows : [{ top: 0, bottom: layout.height - 6 }];
    for (const midnight of midnightsOf(layout.span)) {
      const left = Math.round(xOf(layout, midnight));
      for (const { top, bottom } of segments) pen.fill({ left, right: left + 1, top, bottom }, inks["line-strong"]);
    }
  }

  drawRow(row: Row) {
    const { pen, inks } = this;
    const blocks = visibleBlocks(this.layout, row);
    const outages = blocks.filter((block) => block.kind === "outage");

    if (row.isFolded) {
      // Draw outages last, so that nothing covers them.
      const others = blocks.filter((block) => block.kind !== "outage");
      for (const block of [...others, ...outages]) this.withFade(block, () => this.drawFolded(block, row));
      return;
    }

    // The tasks of a sweep share one background and one label. The label is drawn later, on top of the tasks.
    const sweeps = row.node.sweeps.filter((sweep) => overlaps(sweep, this.layout.span));
    const sweepTasks = new Set<Block>(sweeps.flatMap(({ tasks }) => tasks));
    for (const sweep of sweeps) {
      const [task] = sweep.tasks;
      this.withFade(task, () => pen.fill(this.box(row, sweep), this.palette(task).held, radius));
    }

    for (const block of blocks) this.withFade(block, () => this.drawBlock(block, row, sweepTasks.has(block)));
    for (const sweep of sweeps) this.withFade(sweep.tasks[0], () => this.labelSweep(sweep, row));
    for (const outage of outages) this.withFade(outage, () => this.markOutage(outage, row, blocks));

    // Runs are drawn over the reservation that they use, so the reservation's outline is drawn last.
    for (const block of blocks) {
      if (block.kind !== "reserved") continue;

      const ink = isMe(ownerOf(block)) ? inks.accent : inks.ink;
      this.withFade(block, () => pen.frame(this.box(row, block), ink, 1, [4, 3]));
    }
  }

  private drawBlock(block: Block, row: Row, isInSweep: boolean) {
    const box = this.box(row, block);
    switch (block.kind) {
      case "run":
        return this.drawRun(block, row, box, isInSweep);
      case "expected":
        return this.drawExpected(block, box);
      case "reserved":
        return this.drawReserved(block, box);
      case "outage":
        return this.drawOutage(block, box);
      case "free":
        return this.drawFree(block, box);
    }
  }

  /** Draws a block in a collapsed row, where there's no space for labels or utilization. */
  private drawFolded(block: Block, row: Row) {
    const { pen, inks } = this;
    const box = this.box(row, block);
    const { load, held } = this.palette(block);

    switch (block.kind) {
      case "free":
        pen.withOpacity(0.55, () => pen.fill(box, inks.good));
        break;
      case "reserved":
        pen.frame(box, inks.ink, 1, [3, 2]);
        break;
      case "outage": {
        const ink = block.outage.kind === "maintenance" ? inks.soft : inks.bad;
        const fitsHatching = heightOf(box) > 4;
        if (fitsHatching) {
          this.hatchOutage(box, ink);
        } else {
          pen.fill(box, ink);
        }
        break;
      }
      case "expected":
        pen.fill(box, held);
        break;
      case "run":
        // The run's past is drawn in the stronger shade, except where it was idle.
        pen.fill(box, held);
        if (box.left < this.nowX) pen.fill({ ...box, right: Math.min(box.right, this.nowX) }, load);
        for (const idle of block.idle) {
          if (overlaps(idle, this.layout.span)) pen.fill(this.box(row, idle), held);
        }
        break;
    }
  }

  private drawRun(block: RunBlock, row: Row, box: Box, isInSweep: boolean) {
    const { pen } = this;
    const { load, held, edge } = this.palette(block);
    const isSliver = widthOf(box) < 3;
    if (isSliver) {
      pen.fill(box, load);
      return;
    }

    const past = { ...box, right: Math.min(box.right, this.nowX) };
    const idles = block.idle
      .filter((idle) => overlaps(idle, this.layout.span))
      .map((idle) => ({ idle, box: boxOf(this.layout, row, { ...idle, band: block.band }) }));

    // Draw the background, and then the utilization and idle time so far.
    pen.fill(box, held, radius);
    if (widthOf(past) > 0) {
      const clipRadius = widthOf(box) > 12 ? radius : 0;
      pen.inside(box, clipRadius, () => {
        this.drawUtilization(block, row, past);
        for (const { box } of idles) {
          pen.fill(box, held);
          pen.hatch(box, edge, "rising", 6, 1.5);
        }
      });
    }

    const isThin = heightOf(box) < minLabelHeight;
    const isOutlined = isMe(ownerOf(block)) && widthOf(box) > minOutlineWidth && !isInSweep;
    if (isOutlined) pen.frame(box, this.inks.accent, isThin ? 1 : 1.5);
    if (isThin) return;

    const labeledIdles = idles.filter(({ box }) => widthOf(box) > 20);
    for (const { idle, box } of labeledIdles) {
      // An idle span on non-adjacent lanes is drawn in parts, and only the first part shows the cost.
      const isFirstPart = idle.span.gpus[0] === row.node.lanes[idle.first].index;
      this.labelIdleTime(box, idle.to - idle.from, isFirstPart ? idle.span.cost_micro_usd : 0);
    }

    if (!isInSweep) {
      const obstacles = labeledIdles.map(({ box }) => box);
      this.labelRun(block, row, box, gapForLabel(past, obstacles));
    }
  }

  /** Draws the utilization of each of a run's GPUs into past, the part of the run's box that's before now. */
  private drawUtilization(block: RunBlock, row: Row, past: Box) {
    const { pen } = this;
    const palette = this.palette(block);

    // A shared GPU's utilization can't be attributed to any one run, so the run's band is filled solid.
    if (block.band) {
      pen.fill({ ...past, bottom: past.bottom - 0.5 }, palette.load);
      return;
    }

    for (let lane = block.first; lane <= block.last; lane++) {
      const top = row.top + lane * row.pitch;
      const laneBox = { ...past, top, bottom: top + row.laneHeight };
      for (const { series, ink, opacity } of loadLayers) {
        pen.withOpacity(opacity, () => this.drawSeries(row.node.lanes[lane], series, laneBox, palette[ink]));
      }
    }
  }

  /** Draws one of a lane's utilization series as an area chart. */
  private drawSeries(lane: Lane, series: LoadSeries, box: Box, ink: string) {
    const { timeline, now } = this.scene;
    if (!timeline) return;

    const start = Date.parse(timeline.from);
    const step = timeline.step_seconds * 1000;
    const stepAt = (time: number) => Math.floor((time - start) / step);
    const firstStep = stepAt(timeAt(this.layout, box.left));
    const lastStep = stepAt(timeAt(this.layout, box.right));
    const currentStep = stepAt(now);

    // Each character's code is a percentage. Codes from unknownLoad up mean that there's no sample.
    const samples = loadOf(lane, series);
    const percentAt = (at: number) => {
      const sample = samples.charCodeAt(at); // NaN if the response doesn't cover this step
      if (sample < unknownLoad) return sample;

      // The latest steps may not have a sample yet, so they use the live reading.
      if (at >= currentStep - 1) return lane.load_now ?? 0;
      return 0;
    };

    const { context } = this.pen;
    context.fillStyle = ink;
    context.beginPath();
    context.moveTo(box.left, box.bottom);
    for (let at = firstStep; at <= lastStep; at++) {
      const x = xOf(this.layout, start + (at + 0.5) * step);
      const y = box.bottom - (percentAt(at) / 100) * heightOf(box);
      if (at === firstStep) context.lineTo(box.left, y);
      context.lineTo(clamp(x, box.left, box.right), y);
      if (at === lastStep) context.lineTo(box.right, y);
    }
    context.lineTo(box.right, box.bottom);
    context.fill();
  }

  /** Draws a small badge with the length and cost of an idle span. */
  private labelIdleTime(box: Box, time: number, cost: number | undefined) {
    const { pen, inks } = this;
    const style: TextStyle = { ink: inks.ink, isBold: true, align: "center" };
    const texts = cost ? [`idle ${duration(time)}, ${money(cost)}`, money(cost)] : [`idle ${duration(time)}`, "idle"];
    const text = pen.choose(texts, widthOf(box) - 14, style);
    if (!text) return;

    const x = centerOf(box);
    const y = middleOf(box);
    const halfWidth = pen.measure(text, style) / 2 + 5;
    pen.fill({ left: x - halfWidth, right: x + halfWidth, top: y - 7, bottom: y + 7 }, inks.surface, 4);
    pen.write(text, x, y, style);
  }

  /**
   * Labels a run with its name and, if it's still active, its end time. pastGap is the best space for the name in the
   * part of the run's box that's before now.
   */
  private labelRun(block: RunBlock, row: Row, box: Box, pastGap: Box) {
    const { pen, inks } = this;

    // The name normally goes to the left of now, but a run that just started or is idle has more space to the right.
    const future = { ...box, left: Math.max(box.left, this.nowX), right: Math.min(box.right, this.layout.width) };
    const fitsBetterInFuture = widthOf(pastGap) < 64 && widthOf(future) > Math.max(48, widthOf(pastGap));
    const labelEnd = this.label(row, block, fitsBetterInFuture ? future : pastGap, runName(block.run), block);
    if (block.run.until) return;

    const style: TextStyle = { ink: inks.soft, align: "right" };
    const text = block.to < Infinity ? `until ${when(block.to, this.scene.now)}` : "no end time";
    const maxWidth = future.right - Math.max(future.left, labelEnd) - 13;
    pen.write(pen.choose([text], maxWidth, style), future.right - 7, middleOf(box), style);
  }

  private labelSweep(sweep: Sweep, row: Row) {
    const [first] = sweep.tasks;
    const box = this.box(row, sweep);
    if (isMe(ownerOf(first)) && widthOf(box) > minOutlineWidth) this.pen.frame(box, this.inks.accent, 1.5);
    this.label(row, sweep, box, first.run.array ?? "", first);
  }

  /**
   * Writes a name and its owner, and returns the x coordinate where the label ends.
   * Each line is centered in a lane, so that it never straddles the gap between two lanes.
   */
  private label(row: Row, area: Area, box: Box, name: string, block: RunBlock): number {
    const { pen } = this;
    const owner = ownerOf(block);
    const lanes = area.last - area.first + 1;
    const left = Math.max(0, box.left);
    const maxWidth = box.right - left - 12;
    const yOf = (lane: number) => (block.band ? middleOf(box) : box.top + lane * row.pitch + row.laneHeight / 2);

    const plain: TextStyle = {
      ink: block.run.hidden ? this.inks.ink : this.inks.on,
      halo: isDark.value ? this.palette(block).held : undefined,
    };
    const nameStyle = { ...plain, size: runNameSize(lanes), isBold: !block.run.hidden };
    const shortName = maxWidth > minNameWidth ? pen.shorten(name, maxWidth, nameStyle) : "";

    // If the name doesn't fit, fall back to the owner's initials.
    if (!shortName) {
      const x = left + 4;
      const style = { ...plain, size: 10, isBold: true };
      const text = pen.choose([owner && initials(owner)], maxWidth + 7, style);
      const width = pen.write(text, x, yOf(0), style);
      return x + width;
    }

    // A tall block has space for a second line, with the owner and the number of GPUs.
    const who = owner && youOr(owner);
    if (lanes >= 4) {
      const x = left + 9;
      const nameLane = Math.floor(lanes / 2) - 1;
      const detailStyle = { ...plain, size: lanes >= 8 ? 13 : 11 };
      const gpus = count(Math.max(lanes, block.run.gpus.length), "GPU");
      const detail = pen.choose(who ? [`${who}, ${gpus}`, who] : [gpus], maxWidth, detailStyle);

      const detailWidth = pen.write(detail, x, yOf(nameLane + 1), detailStyle);
      const nameWidth = pen.write(shortName, x, yOf(nameLane), nameStyle);
      return x + Math.max(detailWidth, nameWidth);
    }

    // Otherwise, the owner follows the name on the same line.
    const nameX = left + 7;
    const nameWidth = pen.write(shortName, nameX, yOf(0), nameStyle);
    const nameEnd = nameX + nameWidth;

    const ownerX = nameEnd + 5;
    const ownerText = pen.choose([who], box.right - nameEnd - 9, plain);
    const ownerWidth = pen.write(ownerText, ownerX, yOf(0), plain);
    return ownerX + ownerWidth;
  }

  /** Draws a queued run at the time and place where it's expected to run. */
  private drawExpected(block: ExpectedBlock, box: Box) {
    const { pen, inks } = this;
    const { entry } = block;
    const owner = ownerOf(block);
    const { load, edge } = this.palette(block);

    // Draw an outlined card with a stripe in the owner's color along its left edge.
    const card = { ...box, left: Math.min(box.right - 1, box.left + 1) };
    pen.fill(card, inks.surface, radius);
    pen.inside(card, radius, () => pen.fill({ ...card, right: card.left + 4 }, load));
    pen.frame(card, isMe(owner) ? inks.accent : edge, isMe(owner) ? 1.5 : 1);

    const start = `around ${when(block.from, this.scene.now)}`;
    const details = owner ? [`${youOr(owner)}, ${start}`, start] : [start];
    const visibleName = block.count > 1 ? entry.array! : entry.name;
    const nameFits = this.writeLines(card, entry.hidden ? anotherWorkspace : visibleName, details);
    if (nameFits) return;

    const style: TextStyle = { ink: inks.soft, size: 10, align: "center" };
    const ownerInitials = pen.choose([owner && initials(owner)], widthOf(card) - 4, style);
    pen.write(ownerInitials, centerOf(card), middleOf(box), style);
  }

  private drawReserved({ reservation, from, to }: ReservedBlock, box: Box) {
    const { pen, inks } = this;
    pen.fill(box, inks.page, radius);
    pen.withOpacity(0.5, () => pen.fill(box, inks.lane, radius));

    const end = to - from < day ? clock(to) : when(to, this.scene.now);
    const period = `${clock(from)} to ${end}`;
    const details = reservation.user ? [`${youOr(reservation.user)}, ${period}`, period] : [period];
    this.writeLines(box, reservation.name, details);
  }

  /**
   * Writes a name and the first of the details that fits. The detail goes below the name in a tall box, and next to it
   * otherwise. Returns false if not even the name fits.
   */
  private writeLines(box: Box, name: string, details: string[]): boolean {
    const { pen, inks } = this;
    const left = Math.max(0, box.left) + 9;
    const y = middleOf(box);
    const maxWidth = Math.min(box.right, this.layout.width) - left - 4;
    if (maxWidth <= minNameWidth) return false;

    const fitsTwoLines = heightOf(box) >= 40;
    const isLarge = heightOf(box) > 100 && maxWidth > fullLabelWidth;
    const normalSize = fitsTwoLines ? 12 : 11;
    const size = isLarge ? 14 : normalSize;

    const nameStyle = { ink: inks.ink, size, isBold: true };
    const shortName = pen.shorten(name, maxWidth, nameStyle);
    if (!shortName) return false;

    const belowStyle = { ink: inks.ink, size: size - 1 };
    const below = fitsTwoLines ? pen.choose(details, maxWidth, belowStyle) : undefined;
    if (below) {
      pen.write(shortName, left, y - size * 0.62, nameStyle);
      pen.write(below, left, y + size * 0.68, belowStyle);
      return true;
    }

    const gap = 6;
    const besideStyle = { ink: inks.soft };
    const nameWidth = pen.write(shortName, left, y, nameStyle);
    const beside = pen.choose(details, maxWidth - nameWidth - gap, besideStyle);
    pen.write(beside, left + nameWidth + gap, y, besideStyle);
    return true;
  }

  private hatchOutage(box: Box, ink: string) {
    this.pen.hatch(box, ink, "falling", 7, 1.2);
  }

  /** Draws an outage's background. markOutage draws the rest. */
  private drawOutage({ outage }: OutageBlock, box: Box) {
    const { pen, inks } = this;
    const isPlanned = outage.kind === "maintenance";
    pen.fill(box, isPlanned ? inks.lane : inks["bad-soft"], radius);
    if (isPlanned) pen.withOpacity(0.18, () => this.hatchOutage(box, inks.soft));
  }

  /** Draws the parts of an outage that go on top of any runs still holding its GPUs: the hatching and the label. */
  private markOutage(block: OutageBlock, row: Row, blocks: Block[]) {
    const { pen, inks } = this;
    const box = this.box(row, block);
    const isPlanned = block.outage.kind === "maintenance";
    if (!isPlanned) {
      pen.withOpacity(0.18, () => this.hatchOutage(box, inks.bad));
      pen.fill({ ...box, right: Math.min(box.right, box.left + 2.5) }, inks.bad);
    }

    // The label goes in a gap between the other blocks. If they cover the outage, it goes on a badge in the center.
    const visible = { ...box, left: Math.max(0, box.left), right: Math.min(box.right, this.layout.width) };
    const obstacles = blocks
      .filter((other) => other.kind !== "outage" && sharesLane(other, block) && overlaps(other, block))
      .map((other) => this.box(row, other));
    const gap = gapForLabel(visible, obstacles);
    const isCovered = widthOf(gap) < Math.min(fullLabelWidth, widthOf(visible) - 4);
    const maxWidth = widthOf(isCovered ? visible : gap) - 14;
    if (maxWidth < 8) return;

    const style = { ink: isPlanned ? inks.soft : inks.bad, isBold: true };
    const iconWidth = isPlanned ? 0 : 14;
    const text = pen.shorten(outageName(block.outage), maxWidth - iconWidth, style);
    const width = iconWidth + pen.measure(text, style);
    const left = isCovered ? visible.left + (widthOf(visible) - width) / 2 : gap.left + 10;
    const y = middleOf(box);

    if (isCovered) pen.fill({ left: left - 5, right: left + width + 5, top: y - 8, bottom: y + 8 }, inks.surface, 4);
    if (!isPlanned) pen.cross(left, y, inks.bad);
    pen.write(text, left + iconWidth, y, style);
  }

  private drawFree({ first, last, to, slices }: FreeBlock, box: Box) {
    const { pen, inks } = this;
    const inset = { ...box, left: box.left + 2, right: Math.max(box.left + 3, box.right - 1) };
    pen.fill(inset, inks["good-soft"], radius);
    pen.withOpacity(0.5, () => pen.frame(inset, inks.good));

    // List the possible labels from longest to shortest.
    const gpus = last - first + 1;
    const free = slices ? `${count(slices, "slice")} free` : `${count(gpus, "GPU")} free`;
    const texts = [free, `${slices ?? gpus} free`];
    if (to < Infinity) texts.unshift(`${free} until ${when(to, this.scene.now)}`);

    const style = { ink: inks.good, size: 12, isBold: true };
    const left = Math.max(0, inset.left) + 9;
    const maxWidth = Math.min(inset.right, this.layout.width) - left - 5;
    pen.write(pen.choose(texts, maxWidth, style), left, middleOf(box), style);
  }
}
