// Checks how the page describes hosts.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Node } from "../../model";
import type { Device, Node } from "../../model";
import { consequence } from "./drain-effect";
import { isRepairable, runsInTheWay } from "./repair-effect";
import { nodeState } from "./state";

test("a drain says what happens to each run", () => {
  const now = Date.parse("2027-01-01T12:00:00Z");
  const deadline = now + 3_600_000;
  assert.equal(consequence({ ends_at: "2027-01-01T12:20:00Z" }, deadline, now), "Finishes on its own in 20m.");
  assert.equal(
    consequence({ ends_at: "2027-01-01T13:20:00Z", after_stop: "moves", has_volume: false }, deadline, now),
    "Stops at the deadline and restarts on another node. Files will be lost.",
  );
  assert.equal(
    consequence({ after_stop: "waits", has_volume: true }, now, now),
    "Stops now and waits for this node to return. Files are kept.",
  );
});

test("the state of a host names the most serious problem", () => {
  const node = { id: "1", name: "gpu-1", facts: {}, free: {}, role: "worker", reachable: true, ready: true } as Node;
  assert.equal(nodeState(node).text, "Ready");
  assert.equal(nodeState({ ...node, waiting_hardware: { index: 7 } }).text, "New hardware");
  assert.equal(nodeState({ ...node, no_runs: true }).text, "Runs disabled");
  assert.equal(nodeState({ ...node, cordoned: true }).text, "Cordoned");
  assert.equal(nodeState({ ...node, cordoned: true, ready: false, message: "the disk is full" }).text, "Not ready");
  assert.equal(nodeState({ ...node, cordoned: true, draining: true }).text, "Drained");
  const silent = nodeState({ ...node, reachable: false, message: "no heartbeat", runs_message: "one run goes on" });
  assert.deepEqual([silent.text, silent.message, silent.isReady], ["Unreachable", "no heartbeat\none run goes on", false]);
});

test("a repair is offered for a broken GPU, but not twice", () => {
  const broken = { health: "unhealthy" };
  const devices = [broken, { missing: true }, { state: "free" }, { ...broken, parent: "a" }, { ...broken, repair_order: { step: "waiting" } }];
  assert.deepEqual((devices as Device[]).map(isRepairable), [true, true, false, false, false]);
});

test("a repair waits for the runs of the GPU, of its slices, of linked old GPUs, or of the whole host", () => {
  const devices = ["a", "b", "c", "d", "slice"].map((uuid) => ({ uuid, parent: uuid === "slice" ? "a" : "", holders: [{ run: uuid }] }) as Device);
  const links = [{ a: "b", b: "c", nvlink: 2 }, { a: "a", b: "b", nvlink: 2 }, { a: "a", b: "d" }];
  const node = { links, runs: devices.map(({ uuid }) => ({ run: uuid })) } as Node;
  const inTheWay = (cuda_compute_capability: string, mayReboot = false) =>
    runsInTheWay({ ...devices[0], cuda_compute_capability }, devices, node, mayReboot).map(({ run }) => run).join(" ");
  assert.deepEqual([inTheWay("8.0"), inTheWay("7.0"), inTheWay("8.0", true)], ["a slice", "a b c slice", "a b c d slice"]);
});
