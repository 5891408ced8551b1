import assert from "node:assert/strict";
import { test } from "node:test";
import { period, positionOf, scaleFor } from "./timeline";

const at = (day: number, hour: number) => new Date(2026, 11, day, hour);

test("the timeline is as short as the reservations allow", () => {
  const scale = scaleFor(at(28, 12).getTime(), at(29, 9).getTime());
  assert.deepEqual(scale.ticks.map(({ text }) => text), ["16:00", "20:00", "Tue 29", "04:00", "08:00"]);
  assert.deepEqual([at(28, 9), at(29, 0), at(31, 0)].map((time) => positionOf(scale, time.toISOString())), [0, 0.5, 1]);
});

test("a period names its second day only if there is one", () => {
  assert.equal(period(at(31, 9).toISOString(), at(31, 13).toISOString()), "Thu, Dec 31, 09:00 – 13:00");
  assert.equal(period(at(30, 22).toISOString(), at(31, 0).toISOString()), "Wed, Dec 30, 22:00 – Thu, Dec 31, 00:00");
});
