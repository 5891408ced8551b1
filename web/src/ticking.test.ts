// Checks amounts that grow between two answers of the server.
import assert from "node:assert/strict";
import { test } from "node:test";
import { advance } from "./ticking";

const perHour = 3_600_000; // one micro-USD a millisecond

test("an amount grows, and waits for a server that is a little behind", () => {
  const first = advance(undefined, { micro: 500, perHour }, 1000);
  const later = advance(first, { micro: 500, perHour }, 11_000);
  assert.deepEqual([first.shown, later.shown], [500, 10_500]);
  const corrected = advance(later, { micro: 8500, perHour }, 11_000);
  assert.equal(corrected.shown, 10_500);
  assert.equal(advance(corrected, { micro: 8500, perHour }, 14_000).shown, 11_500);
});

test("a new day and the end of a run show the server's amount", () => {
  const old = advance(undefined, { micro: 9_000_000, perHour }, 0);
  assert.equal(advance(old, { micro: 40, perHour }, 1000).shown, 40);
  assert.equal(advance(old, { micro: 8_999_000, perHour: 0 }, 1000).shown, 8_999_000);
});
