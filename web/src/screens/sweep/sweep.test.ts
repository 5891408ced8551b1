import assert from "node:assert/strict";
import { test } from "node:test";
import type { Instance } from "../../model";
import { commandOf, joinValues, lineOf, splitValues } from "../job/command";
import { byImportance, formatNumber, isLowerBetter, isProgress, type Report, withoutSilentRanks } from "../job/metrics";
import { scaleOf, sweepScaleOf } from "../job/scale";
import { layoutOf } from "./layout";
import { bestOf, forecastOf, rankingOf, runsOf, titleOfBest, type SweepRun } from "./runs";

const hour = 3_600_000;

const run = (number: number, fields: Partial<SweepRun>) =>
  ({
    number,
    kind: "done",
    values: {},
    task: { status: fields.kind === "waiting" ? "PENDING" : "", latest_run: { rate_micro_usd_per_hour: 10 } } as Instance,
    ...fields,
  }) as SweepRun;

test("the metric that decides, and its direction", () => {
  assert.deepEqual(byImportance(["step", "lr", "train_loss", "val/acc", "eval_loss"]), [
    "eval_loss",
    "val/acc",
    "train_loss",
    "lr",
    "step",
  ]);
  assert.deepEqual(["val_loss", "wer", "power", "accuracy"].map(isLowerBetter), [true, true, false, false]);
  assert.deepEqual(
    [2.20849, 40000, 0.00003126, 9999.7, 0].map((value) => formatNumber(value)),
    ["2.208", "40,000", "3.13e-5", "10,000", "0"],
  );
});

test("a failed task isn't the best, and a task that diverges doesn't flatten the others", () => {
  assert.equal(bestOf([run(0, { kind: "failed", value: 1, merit: 1 }), run(1, { value: 2, merit: 0.5 }), run(2, {})])?.number, 1);
  assert.equal(
    scaleOf([
      [4, 2],
      [4, 3],
      [4, 2.5],
      [4, 1e6],
    ]).high,
    4,
  );
});

test("a task that's far better than the others isn't cut off", () => {
  const best = [109, 500];
  assert.equal(sweepScaleOf([best, [46, 21], [41, 55]], best).high, 500);
});

test("each framework's held-out loss decides, and its speed never does", () => {
  const first = (...names: string[]) => byImportance(names)[0];
  assert.equal(first("train/loss", "eval/runtime", "eval/samples_per_second", "eval/loss"), "eval/loss");
  assert.equal(first("eval/samples_per_second", "eval_steps_per_second", "train/loss"), "train/loss");
  assert.equal(first("train/epoch_loss", "evaluation_loss_vs_iterations", "validation/epoch_loss"), "validation/epoch_loss");
  assert.equal(first("latest_loss", "test/acc"), "test/acc");
  assert.equal(first("train_loss", "fastest_lap"), "train_loss");
  assert.ok(isProgress("train/epoch"));
});

test("a preempted task keeps its place while it waits", () => {
  const tasks = ["RUNNING", "PENDING"].map((status, at) => ({ id: `t${at}`, name: `grid_${at}`, status }) as Instance);
  const reports = [2, 1].map((value, at) => ({ instance: `t${at}`, metrics: [{ name: "loss", value }] }) as Report);
  const goal = { name: "loss", isLowerBetter: true };
  const runs = runsOf(tasks, reports, goal, 0, ({ status }) => [status === "PENDING" ? "waiting" : "running", status]);
  assert.equal(bestOf(runs)?.number, 1);
});

test("waiting tasks follow the running ones", () => {
  const runs = [
    run(0, { time: hour }),
    run(1, { kind: "running", time: hour / 2 }),
    run(2, { kind: "running", time: 0 }),
    ...[3, 4, 5].map((number) => run(number, { kind: "waiting" })),
  ];
  assert.deepEqual(forecastOf(runs), { time: 2.5 * hour, cost: 45 });
});

test("the grid has each task once, whatever the number of parameters", () => {
  const parameters = ["a", "b", "c"].map((name) => ({ name, values: ["0", "1"] }));
  const runs = Array.from({ length: 8 }, (_, at) => run(at, { values: { a: `${at >> 2}`, b: `${(at >> 1) & 1}`, c: `${at & 1}` } }));
  assert.deepEqual(
    layoutOf(runs, parameters, "c", "").cells.map((cell) => cell.map(({ number }) => number)),
    [
      [0, 2],
      [1, 3],
      [4, 6],
      [5, 7],
    ],
  );
  const many = layoutOf(
    Array.from({ length: 10_000 }, (_, at) => run(at, {})),
    [],
    "",
    "",
  ).cells;
  assert.ok(many.length <= 1000 && many.flat().length === 10_000);
});

test("an edited command keeps its meaning", () => {
  for (const command of [
    ["python", "t.py", "--lr={lr}", "it's", "a b", "", "$HOME"],
    ["sh", "-c", "a | b"],
  ])
    assert.deepEqual(commandOf(lineOf(command), command), command);
  for (const line of ["a | b", "echo $X", "X=1 a", "a\nb", "ls *.py"])
    assert.deepEqual(commandOf(line, ["a"]), ["/.berth/helper", "sh", "-c", line]);
  assert.deepEqual(splitValues(joinValues(["1,2", "3"])), ["1,2", "3"]);
  assert.deepEqual(splitValues(", [64,64], sad :(, 1..5,"), ["", "[64,64]", "sad :(", "1..5"]);
});

test("no task is called the best while the metrics of another task are missing", () => {
  assert.equal(titleOfBest([{}, {}], false), "Best");
  assert.equal(titleOfBest([{}, { isMissing: true }], false), "Best (excluding 1 task with unreadable metrics)");
});

test("a comparison has no rows for the ranks of a gang that log nothing", () => {
  const namesIn = (...reports: Partial<Report>[]) => withoutSilentRanks(reports as Report[]).map(({ name }) => name);
  assert.deepEqual(namesIn({ name: "ddp-0" }, { name: "ddp-1", metrics: [{ name: "loss", value: 1 }] }), ["ddp-1"]);
  assert.deepEqual(namesIn({ name: "ddp-0" }, { name: "ddp-1" }), ["ddp-0"]);
});

test("a sweep isn't ranked by one of its folds unless the user chooses it", () => {
  const report = (...metrics: [name: string, shared_name?: string][]) =>
    ({ metrics: metrics.map(([name, shared_name]) => ({ name, shared_name, value: 1 })) }) as Report;
  const choices = ["run1/val_loss", "run2/val_loss"];
  const folds = report(["run1/val_loss", "val_loss"], ["run2/val_loss", "val_loss"], ["lr"]);
  const firstFold = report(["val_loss"]);

  assert.deepEqual(rankingOf([firstFold, folds], "val_loss"), { names: [...choices, "lr"], name: "", choices });
  assert.equal(rankingOf([folds], "run2/val_loss").name, "run2/val_loss");

  const oneFile = report(["val_loss", "val_loss"], ["run1/val_loss", "val_loss"], ["run2/val_loss", "val_loss"]);
  assert.deepEqual(rankingOf([oneFile], "").choices, choices);

  const withMean = report(["run1/val_loss", "val_loss"], ["run2/val_loss", "val_loss"], ["val_loss"]);
  assert.equal(rankingOf([folds, withMean], "").name, "val_loss");

  const keras = report(["train/loss", "loss"], ["validation/loss", "loss"]);
  assert.equal(rankingOf([keras], "").name, "validation/loss");
});
