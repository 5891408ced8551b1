// Short summaries of the GPUs on one or more nodes.
import { count, gpuName, listOf } from "../../format";
import { brokenGpus, gpuIndex, gpuState } from "../../gpus";
import { groupBy } from "../../lists";
import type { Device, Node } from "../../model";
import { href } from "../../router";
import { nodeState } from "./state";

/** Summarizes a node's GPUs, such as "8 × H100". */
export function gpuSummary(devices: Device[]): string {
  const wholeGpus = devices.filter(({ parent }) => !parent);
  const byName = groupBy(wholeGpus, ({ type }) => gpuName(type));
  return [...byName].map(([name, gpus]) => `${gpus.length} × ${name}`).join(", ") || "no GPUs";
}

/** Above this many, unreachable nodes are counted instead of named. */
const maxNamedNodes = 3;

/** Says how many GPUs are available to a new run, and which GPUs and nodes have problems. */
export function FreeGpus({ nodes, devices }: { nodes: Node[]; devices: Device[] }) {
  // If a GPU is split into MIG slices, count the slices instead of the GPU, since those are what runs are given.
  const splitGpus = new Set(devices.map(({ parent }) => parent));
  const gpus = devices.filter(({ uuid }) => !splitGpus.has(uuid));

  const readyNodes = new Set(nodes.filter((node) => nodeState(node).isReady).map(({ id }) => id));
  const isFree = (device: Device) => gpuState(device).tone === "good" && readyNodes.has(device.node);
  const free = gpus.filter(isFree).length;

  const broken = brokenGpus(devices);
  const brokenNode = nodes.find(({ id }) => id === broken[0]?.node);

  // Unreachable nodes are only mentioned in a summary of several nodes. A single node's screen has a status badge.
  const isUnreachable = (node: Node) => !node.reachable && !node.fenced_at;
  const unreachable = nodes.length > 1 ? nodes.filter(isUnreachable).map(({ name }) => name) : [];

  return (
    <>
      {gpus.length === 0 ? (
        "No GPUs found. "
      ) : (
        <>
          <b>
            {free} of {count(gpus.length, "GPU")}
          </b>{" "}
          {free === 1 ? "is" : "are"} free.{" "}
        </>
      )}
      {broken.length > 1 && (
        <>
          <b>{broken.length} GPUs</b> are unhealthy.{" "}
        </>
      )}
      {broken.length === 1 && brokenNode && (
        <>
          <a href={href(`nodes/${brokenNode.id}?gpu=${broken[0].uuid}`)}>
            <b>
              GPU {gpuIndex(broken[0], devices)} on {brokenNode.name}
            </b>
          </a>{" "}
          is unhealthy.{" "}
        </>
      )}
      {unreachable.length > 0 && (
        <>
          <b>{unreachable.length > maxNamedNodes ? `${unreachable.length} nodes` : listOf(unreachable)}</b>{" "}
          {unreachable.length === 1 ? "is" : "are"} unreachable.
        </>
      )}
    </>
  );
}
