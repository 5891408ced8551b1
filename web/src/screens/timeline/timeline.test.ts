// Checks the span, the blocks and their places. Dates are local, so that the tests pass in each time zone.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeLanes, LaneRun, QueueEntry, Timeline } from "../../model";
import { type Block, buildNodes, type ChartNode } from "./blocks";
import { blockAt, boxOf, type Direction, isLarge, layOut, neighbor, visibleBlocks } from "./layout";
import { day, fittingLength, formatRange, hour, minute, moved, parseRange, snapped, spanOf, stepOf, ticksOf, zoomed } from "./span";

const now = new Date(2026, 11, 22, 14, 20).getTime();
const at = (hours: number) => new Date(now + hours * hour).toISOString();
const run = (name: string, gpus: number[], from: number, to?: number, more: Partial<LaneRun> = {}) =>
  ({
    name,
    run: name,
    gpus,
    from: at(from),
    ...(to === undefined ? {} : to > 0 ? { ends_by: at(to) } : { until: at(to) }),
    ...more,
  }) as LaneRun;
const waiting = (name: string, gpus: number[], from: number, to: number, array?: string) =>
  ({ name, run: name, node: "a", gpus, starts_at: at(from), ends_at: at(to), array }) as QueueEntry;

function source(id: string, more: Partial<NodeLanes> = {}, free: number[] = []): NodeLanes {
  const lanes = Array.from({ length: 8 }, (_, index) => ({ index, uuid: `${id}${index}`, load: "", free: free.includes(index) }));
  return { id, name: id, lanes, runs: [], outages: [], reservations: [], ...more } as NodeLanes;
}

const build = (nodes: NodeLanes[], queue: QueueEntry[] = [], slices?: Map<string, number>) =>
  buildNodes({ now: at(0), nodes } as Timeline, queue, slices);
const nameOf = (block: Block | undefined) => (block?.kind === "run" ? block.run.name : block?.kind);
const summary = ({ blocks }: ChartNode) =>
  blocks.map((block) => `${nameOf(block)} ${block.first}-${block.last} ${(block.from - now) / hour}..${(block.to - now) / hour}`);
const twoDays = spanOf({ length: 2 * day }, now);
const room = { width: 1172, height: 500, isFoldable: false, isOpen: () => false };

test("a range survives the address, and nonsense in the address is the default", () => {
  for (const range of [
    { length: 90 * minute, from: now },
    { length: 2 * day, from: undefined },
  ]) {
    const { range: length, from } = formatRange(range);
    assert.deepEqual(parseRange(length, from, hour), range);
  }
  assert.deepEqual(parseRange("soon", "1", hour), { length: hour, from: undefined });
  assert.deepEqual([parseRange("0m", "", hour).length, parseRange("9999d", "", hour).length], [15 * minute, 35 * day]);
});

test("zooming keeps the present or the middle, and moving there and back follows the present again", () => {
  assert.deepEqual(zoomed({ length: 2 * day }, -1), { length: day, from: undefined });
  assert.deepEqual(zoomed({ length: 5 * hour, from: now }, -1), { length: 3 * hour, from: now + hour });
  assert.equal(zoomed({ length: 30 * day }, 1).length, 30 * day);
  const earlier = moved({ length: day }, -12 * hour, now);
  assert.equal(earlier.from, now - day);
  assert.equal(moved(earlier, 12 * hour, now + minute).from, undefined);
  assert.deepEqual(spanOf({ length: 7 * day }, now), { from: now - 6 * day, to: now + day });
  assert.equal(stepOf(twoDays, 200), 900);
});

test("marks and reservations are at round local times", () => {
  assert.deepEqual(
    ticksOf(twoDays, 300).map(({ text }) => text),
    ["Tue 22", "12:00", "Wed 23", "12:00"],
  );
  const month = ticksOf(spanOf({ length: 30 * day }, now), 300);
  assert.ok(month.length >= 3 && month.length <= 5 && month.every(({ isDay }) => isDay), JSON.stringify(month));
  assert.equal(snapped(now, twoDays), now + 10 * minute);
});

test("a run is one block for each group of neighboring GPUs, and an overdue run still reaches the present", () => {
  const [node] = build([source("a", { runs: [run("wide", [0, 1, 5], -2), run("late", [7], -3, undefined, { ends_by: at(-1) })] })]);
  assert.deepEqual(summary(node), ["wide 0-1 -2..Infinity", "wide 5-5 -2..Infinity", "late 7-7 -3..0"]);
});

test("free GPUs are free until the next reservation or expected run", () => {
  const reservations = [{ id: "r", name: "course", gpus: [2, 3], from: at(5), until: at(6) }];
  const [node] = build([source("a", { reservations }, [0, 1, 2, 3, 4])], [waiting("next", [4], 2, 3)], new Map([["a6", 3]]));
  assert.deepEqual(summary(node), [
    "free 0-1 0..Infinity",
    "free 2-3 0..5",
    "free 4-4 0..2",
    "free 6-6 0..Infinity",
    "reserved 2-3 5..6",
    "expected 4-4 2..3",
  ]);
  assert.equal(node.free, 5);
});

test("runs that share a GPU don't cover each other, and use the band of an ended run again", () => {
  const fraction = (name: string, from: number, to: number, milli: number) => run(name, [0], from, to, { fraction_milli: milli });
  const [node] = build([
    source("a", { runs: [fraction("a", -5, -2, 250), fraction("b", -4, 1, 500), fraction("c", -3, 1, 250), fraction("d", -1, 1, 250)] }),
  ]);
  assert.deepEqual(
    node.blocks.map((block) => block.kind === "run" && block.band),
    [
      [0, 0.25],
      [0.25, 0.75],
      [0.75, 1],
      [0, 0.25],
    ],
  );
});

test("the members of an array share a label, but not across the run of somebody else", () => {
  const task = (gpu: number, from: number, to: number) => run(`m${gpu}${from}`, [gpu], from, to, { array: "sweep" });
  const runs = [
    task(0, -4, -3),
    task(1, -4, -2),
    task(3, -4, -3),
    task(0, -3, -2),
    run("other", [3], -3, -2.95),
    task(3, -2.9, -2),
  ];
  const [node] = build(
    [source("a", { runs })],
    [waiting("x", [0], 1, 2, "sweep"), waiting("y", [0], 2, 3, "sweep"), waiting("z", [0], 3, 4)],
  );
  assert.deepEqual(
    node.sweeps.map(({ first, last, tasks }) => [first, last, tasks.length]),
    [[0, 1, 3]],
  );
  assert.deepEqual(
    summary(node).filter((text) => text.startsWith("expected")),
    ["expected 0-0 1..3", "expected 0-0 3..4"],
  );
});

test("few GPUs get high lanes, and the nodes of a large cluster are folded", () => {
  const nodes = (count: number) => build(Array.from({ length: count }, (_, id) => source(String(id))));
  assert.deepEqual(
    [1, 2, 6].map((count) => layOut(nodes(count), twoDays, room).rows[0].laneHeight),
    [40, 28, 20],
  );
  assert.deepEqual([isLarge(nodes(6)), isLarge(nodes(7))], [false, true]);
  const { rows } = layOut(nodes(50), twoDays, { ...room, isFoldable: true, isOpen: ({ id }) => id === "1" });
  assert.deepEqual(
    rows.slice(0, 3).map(({ laneHeight }) => laneHeight),
    [2, 20, 2],
  );
  assert.ok(rows.every((row, index) => index === 0 || row.top > rows[index - 1].bottom));
});

test("the pointer finds a block, also a block that is thinner than a pixel", () => {
  const layout = layOut(build([source("a", { runs: [run("long", [0, 1], -12, 12), run("short", [2], -12, -11.999)] })]), twoDays, room);
  assert.deepEqual(boxOf(layout, layout.rows[0], layout.rows[0].node.blocks[0]), { left: 250, right: 750, top: 0, bottom: 82 });
  assert.deepEqual(
    [
      [251, 41],
      [249, 41],
      [252, 90],
      [260, 90],
    ].map(([x, y]) => nameOf(blockAt(layout, x, y))),
    ["long", undefined, "short", undefined],
  );
});

test("arrow keys reach each block, and stay at the edges", () => {
  const runs = [run("old", [0], -30, -20), run("wide", [0, 1], -10, 2), run("low", [1], -30, -22), run("gone", [2], -40, -30)];
  const layout = layOut(
    build([source("a", { runs }), source("b", { runs: [run("far", [7], -1)] })], [waiting("next", [1], 3, 4)]),
    twoDays,
    room,
  );
  let current: Block | undefined;
  const walk = (...directions: Direction[]) =>
    directions.map((direction) => nameOf((current = neighbor(layout, current, direction, now))));
  assert.deepEqual(walk("left", "right", "right", "down", "down"), ["wide", "expected", "expected", "far", "far"]);
  current = undefined;
  assert.deepEqual(walk("up", "left", "down", "up"), ["wide", "old", "low", "old"]);
  assert.equal(visibleBlocks(layout, layout.rows[0]).length, 4);
});

test("a short history gets the shortest length that shows all of it", () => {
  const lengths = [0, 7.5 * minute, 7.5 * minute + 1, 5 * hour, 13 * hour, 90 * day].map((age) => fittingLength(age, 2 * day));
  assert.deepEqual(lengths, [15 * minute, 15 * minute, hour, 12 * hour, 2 * day, 2 * day]);
  assert.equal(fittingLength(day, 12 * hour), 12 * hour);
});
