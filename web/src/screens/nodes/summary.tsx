// Sentences about the GPUs of hosts.
import { count, gpuName, listOf } from "../../format";
import { brokenGpus, gpuIndex, gpuState } from "../../gpus";
import { groupBy } from "../../lists";
import type { Device, Node } from "../../model";
import { href } from "../../router";
import { nodeState } from "./state";

/** Returns the GPUs of a host in a few words, such as "8 × H100". */
export function gpuSummary(devices: Device[]): string {
  const byName = groupBy(
    devices.filter(({ parent }) => !parent),
    ({ type }) => gpuName(type),
  );
  return [...byName].map(([name, all]) => `${all.length} × ${name}`).join(", ") || "no GPUs";
}

/** Says how many GPUs a run could get now, and what is broken. */
export function FreeGpus({ nodes, devices }: { nodes: Node[]; devices: Device[] }) {
  const open = new Set(nodes.filter((node) => nodeState(node).isReady).map(({ id }) => id));
  const split = new Set(devices.map(({ parent }) => parent)); // runs get the MIG slices of these GPUs
  const all = devices.filter(({ uuid }) => !split.has(uuid));
  const free = all.filter((device) => gpuState(device).tone === "good" && open.has(device.node)).length;
  const broken = brokenGpus(devices);
  const host = nodes.find(({ id }) => id === broken[0]?.node);
  const silent = nodes.length > 1 ? nodes.filter((node) => !node.reachable && !node.fenced_at).map(({ name }) => name) : [];
  return (
    <>
      {all.length === 0 ? (
        "No GPUs found. "
      ) : (
        <>
          <b>
            {free} of {count(all.length, "GPU")}
          </b>{" "}
          {free === 1 ? "is" : "are"} free.{" "}
        </>
      )}
      {broken.length > 1 && (
        <>
          <b>{broken.length} GPUs</b> are unhealthy.{" "}
        </>
      )}
      {broken.length === 1 && host && (
        <>
          <a href={href(`nodes/${host.id}?gpu=${broken[0].uuid}`)}>
            <b>
              GPU {gpuIndex(broken[0], devices)} on {host.name}
            </b>
          </a>{" "}
          is unhealthy.{" "}
        </>
      )}
      {silent.length > 0 && (
        <>
          <b>{silent.length > 3 ? `${silent.length} nodes` : listOf(silent)}</b> {silent.length === 1 ? "is" : "are"} unreachable.
        </>
      )}
    </>
  );
}
