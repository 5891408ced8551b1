// Checks what the lists say about GPUs with problems.
import assert from "node:assert/strict";
import { test } from "node:test";
import { brokenGpus, gpuCause, gpuLocation, gpuProblem, gpuRemarks, gpuState, gpuTolerated } from "./gpus";
import type { Device } from "./model";

const gpu = (uuid: string, more: Partial<Device>) => ({ uuid, index: 0, health: "healthy", state: "free", ...more }) as Device;

test("a MIG slice isn't listed beside its broken GPU", () => {
  const broken = { health: "unhealthy" } as const;
  const devices = [
    gpu("slice", { ...broken, parent: "lost" }),
    gpu("lost", broken),
    gpu("free", {}),
    gpu("other", { ...broken, parent: "free" }),
  ];
  assert.deepEqual(
    brokenGpus(devices).map(({ uuid }) => uuid),
    ["lost", "other"],
  );
});

test("the problem of a GPU that an ended run still holds is known", () => {
  const holder = { run: "run-1", milli: 1000, stuck: true, message: "9000 MiB are in use: reset the GPU", cause: "9000 MiB are in use" };
  const device = gpu("stuck", { state: "stuck", holders: [holder] as Device["holders"] });
  assert.equal(gpuProblem(device), holder.message);
  assert.equal(gpuCause(device), "9000 MiB are in use");
});

test("a drain is told once, also beside a fault and a notice", () => {
  const drains = [{ by: "root", source: "dcgm", reason: "ECC: double bit", since: "2026-01-01T00:00:00Z" }];
  const drained = gpu("a", { state: "unavailable", reason: "drained", message: "the GPU is drained", drains });
  assert.deepEqual([gpuState(drained).text, gpuProblem(drained)], ["drained", ""]);
  const broken = gpu("b", {
    health: "unhealthy",
    reason: "xid_79",
    message: "it is gone",
    drains,
    notices: [{ reason: "slow", message: "it is slow: test it", cause: "it is slow" }],
  });
  assert.equal(gpuProblem(broken), "it is gone");
  assert.match(gpuRemarks(broken, true).join("|"), /^drained by root \(dcgm\) since .*: ECC: double bit\|it is slow$/);
});

test("a GPU is in repair only until the repair ends", () => {
  const order = (step: string) => ({ repair_order: { by: "root", step, message: "the reset is in progress" } }) as Partial<Device>;
  assert.equal(gpuState(gpu("a", order("resetting"))).text, "repairing");
  assert.deepEqual(gpuRemarks(gpu("a", order("resetting"))), ["repair requested by root: the reset is in progress"]);
  assert.deepEqual(gpuRemarks(gpu("a", order("succeeded"))), []);
});

test("a desktop is shown, but not as a warning", () => {
  const device = gpu("desktop", { tolerated: ["Xorg", "firefox"] });
  assert.equal(gpuTolerated(device), "also used by host processes: Xorg, firefox");
  assert.deepEqual(gpuRemarks(device), []);
});

test("a run's location reads well after its node is removed", () => {
  assert.equal(gpuLocation([0, 1], "gpu-1"), "GPU 0, 1 on gpu-1");
  assert.equal(gpuLocation([2], undefined), "GPU 2 on removed node");
});
