// Checks that a gang counts as one job.
import assert from "node:assert/strict";
import { test } from "node:test";
import { countRunGpus, nodeNames, joinWaitingGangs, shownRankOf, standsFor } from "./gangs";
import type { Instance, QueueEntry } from "./model";

const rank = (id: string, node_name: string) => ({ id, latest_run: { id: `run-${id}`, node_name, resources: { gpu_count: 4 } } });

test("a whole gang has the GPUs, the hosts and the ids of its members", () => {
  const gang = { ...rank("g", "gpu-1"), gang_jobs: [rank("a", "gpu-1"), rank("b", "gpu-1"), rank("c", "gpu-2")] } as Instance;
  assert.deepEqual([countRunGpus(gang), nodeNames(gang)], [12, "gpu-1 and gpu-2"]);
  assert.deepEqual(["g", "c", "d", undefined].map((id) => standsFor(gang, id)), [true, true, false, false]);
});

test("a gang waits as one job, and runs of other workspaces stay apart", () => {
  const queue = ["g", "", "g", "", "b"].map((instance, at) => ({ instance, position: at + 1 }) as QueueEntry);
  assert.deepEqual(joinWaitingGangs(queue).map(({ position, ranks }) => `${position}: ${ranks}`), ["1: 2", "2: 1", "4: 1", "5: 1"]);
});

test("a gang shows the rank that failed, but not the rank that happened to succeed last", () => {
  const gang_jobs = [rank("a", "gpu-1"), rank("b", "gpu-2")];
  const shownAfter = (phase: string) => shownRankOf({ run: "run-b", latest_run: { phase }, gang_jobs } as Instance).id;
  assert.deepEqual(["failed", "succeeded"].map(shownAfter), ["b", "a"]);
});
