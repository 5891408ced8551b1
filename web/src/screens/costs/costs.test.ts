// Checks the calculations of the screen about money.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Device, Instance, Sample } from "../../model";
import { amountText, parseAmount } from "./amount";
import { csvCell, csvLines } from "./csv";
import { findIdleRuns } from "./idle";
import { dayOf, nameOf, periodAt, stepsUntil } from "./period";
import { gridLines, stackEdges, sumRows } from "./sums";

const newYear = Date.parse("2027-01-01T00:30:00Z");

test("a comma never multiplies an amount by mistake", () => {
  const amounts = { "2,50": 2_500_000, "0,125": 125_000, "12,000.50": 12_000_500_000, "1.000,50": undefined, "1,2,3": undefined };
  for (const [text, micro] of Object.entries(amounts)) assert.equal(parseAmount(text), micro, text);
});

test("amounts are exact", () => {
  const amounts = { "12.50": 12_500_000, "$1,000": 1e9, "0.000001": 1, " 7. ": 7e6, "0": 0, "4.35": 4_350_000 };
  for (const [text, micro] of Object.entries(amounts)) assert.equal(parseAmount(text), micro, text);
  for (const text of ["", "abc", "-1", "1e3", "1.2.3", "0.0000001", "12 €"]) assert.equal(parseAmount(text), undefined, text);
  assert.equal(amountText(12_500_000), "12.5");
  assert.equal(amountText(null), "");
});

test("periods are whole days of UTC", () => {
  const december = periodAt("month", periodAt("month", newYear).from - 1);
  assert.deepEqual([dayOf(december.from), dayOf(december.until)], ["2026-12-01", "2027-01-01"]);
  assert.deepEqual([stepsUntil(december, newYear), stepsUntil(periodAt("day", newYear), newYear)], [31, 1]);
  assert.deepEqual(
    [december, periodAt("month", newYear), periodAt("day", newYear), periodAt("year", newYear)].map((period) => nameOf(period, newYear)),
    ["December 2026", "January", "Today", "2027"],
  );
});

test("the areas of the chart add up over time and over people", () => {
  const rows = [1, 2].flatMap((cost) =>
    ["2027-01-01", "2027-01-03"].map((day) => ({ user: `u${cost}`, day, spent_micro_usd: cost, charged_ms: 0, gpu_ms: 0, runs: 1 })),
  );
  const sums = sumRows(rows, (row) => row.user ?? "", periodAt("month", newYear), 3);
  assert.deepEqual(
    sums.map(({ id, cost }) => [id, cost]),
    [
      ["u2", 4],
      ["u1", 2],
    ],
  );
  assert.deepEqual(stackEdges(sums), [
    [0, 2, 2, 4],
    [0, 3, 3, 6],
  ]);
  assert.deepEqual(gridLines(32_000), [10_000, 20_000, 30_000]);
});

test("idle GPUs cost their part of the run, after the first minute", () => {
  const instance = { cost_rate_micro_usd_per_hour: 12e6, latest_run: { id: "r", resources: { gpu_count: 4 } } } as Instance;
  const minutes = [61, 11, 0.9];
  const devices = minutes.map((uuid) => ({ uuid: String(uuid), holders: [{ run: "of another workspace" }, { run: "r" }] }) as Device);
  const samples = new Map(minutes.map((ago) => [String(ago), { idle_since: new Date(newYear - ago * 60_000).toISOString() } as Sample]));
  assert.deepEqual(findIdleRuns([instance], devices, samples, newYear), [
    { instance, gpus: 2, since: newYear - 61 * 60_000, cost: 3.5e6, rate: 6e6 },
  ]);
});

test("spreadsheets don't run names as formulas", () => {
  assert.equal(csvCell('=HYPERLINK("http://x")'), `"'=HYPERLINK(""http://x"")"`);
  assert.equal(csvCell("a,b"), '"a,b"');
  assert.equal(csvCell(-5), "-5");
  assert.equal(csvCell(undefined), "");
  assert.equal(
    csvLines(['{"day":"2027-01-01","user":"@anna","amount_micro_usd":5,"final":true}']),
    ",,,'@anna,,,,2027-01-01,,,5,,,true,,,,0,0,\n",
  );
});
