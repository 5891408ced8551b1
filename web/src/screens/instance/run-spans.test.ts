import assert from "node:assert/strict";
import { test } from "node:test";
import type { Instance, Run } from "../../model";
import { findEnd, postpone } from "./end";
import { cutSpans, findLanes } from "./run-spans";

const hour = 3_600_000;
const time = (hours: number) => new Date(hours * hour).toISOString();

function lanesWith(idle: object[], outages: object[] = []) {
  const lanes = [
    { index: 0, load: btoa("\x64\xff\xff"), load_max: btoa("\x64\xff\xff") },
    { index: 1, load: btoa("\x00\x32"), load_max: btoa("\x00\x50") },
    { index: 2, load: btoa("\x01") },
  ];
  return findLanes(
    { from: time(0), step_seconds: 3600, nodes: [{ lanes, runs: [{ run: "r", gpus: [0, 1], idle }], outages }] } as never,
    "r",
  )!;
}

test("the load is the mean of the known loads of the run's GPUs", () => {
  assert.deepEqual(lanesWith([]).load("load"), [
    [0.5 * hour, 0.5],
    [1.5 * hour, 0.5],
  ]);
});

test("a run is idle since its last GPU became idle, and each span has its price", () => {
  const first = { gpus: [0], from: time(2), cost_micro_usd: 4 };
  assert.equal(lanesWith([first]).idleSince, undefined);
  const lanes = lanesWith(
    [first, { gpus: [1], from: time(5), cost_micro_usd: 1 }],
    [
      { kind: "broken", gpus: [1], from: time(0), until: time(1) },
      { kind: "broken", gpus: [2], from: time(0) },
    ],
  );
  assert.equal(lanes.idleSince, 5 * hour);
  assert.deepEqual(
    cutSpans(0, 6 * hour, 10, lanes).map(({ until, idleGpus, isBroken, cost }) => [until / hour, idleGpus, isBroken, cost]),
    [
      [1, 0, true, 0],
      [2, 0, false, 2],
      [5, 1, false, 3],
      [6, 2, false, 2],
    ],
  );
});

const instance = { ends_at: time(12), ends_reason: "max_duration", to_be_deleted_at: time(20) } as Instance;
const run = { spec: { idle_timeout_seconds: 3 * 3600, max_duration_seconds: 12 * 3600 }, times: { starting: time(0) } } as Run;

test("an idle run is expected to stop, unless it is kept or somebody is connected", () => {
  assert.deepEqual(findEnd(instance, run, hour, 2 * hour), { at: 4 * hour, cause: "idle", isForecast: true });
  assert.equal(findEnd(instance, { ...run, kept_until: time(6) }, hour, 2 * hour)?.at, 6 * hour);
  assert.equal(findEnd(instance, run, hour, 5 * hour)?.cause, "time limit");
  assert.equal(findEnd(instance, run, undefined, 2 * hour)?.cause, "time limit");
});

test("keeping an instance moves only the ends that come earlier", () => {
  assert.deepEqual(postpone(instance, run, 12 * hour), {
    isIdleAllowed: true,
    max_duration_seconds: undefined,
    to_be_deleted_at: undefined,
  });
  assert.deepEqual(postpone(instance, run, 21 * hour), {
    isIdleAllowed: true,
    max_duration_seconds: 21 * 3600,
    to_be_deleted_at: time(21),
  });
});

test("a peak on any of the run's GPUs is kept", () => {
  assert.deepEqual(lanesWith([]).load("load_max").map(([, peak]) => peak), [1, 0.8]);
});
