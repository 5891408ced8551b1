// The hosts of the cluster, or one of them: /ui/nodes and /ui/nodes/ID.
import { useSignal } from "@preact/signals";
import { Badge } from "../components/badges";
import { Empty, Skeleton, Problem } from "../components/placeholders";
import { Search, searchFilter } from "../components/search";
import { Head } from "../components/sections";
import { useDevices, useNodes, useDeviceMetrics } from "../data";
import { count } from "../format";
import { brokenGpus, gpuCause, gpuIndex, gpuRemarks, gpuState, sortGpus } from "../gpus";
import { groupBy } from "../lists";
import { mayManageCluster } from "../me";
import type { Device, Node, Sample } from "../model";
import { href, path } from "../router";
import { AddNode } from "./nodes/add";
import { Capacity } from "./nodes/capacity";
import { Gpus, holdersOf } from "./nodes/cells";
import { NodeScreen } from "./nodes/node";
import { RepairOffer } from "./nodes/repair";
import { Servers } from "./nodes/servers";
import { nodeState } from "./nodes/state";
import { FreeGpus, gpuSummary } from "./nodes/summary";

export const Nodes = () => (path.value[1] ? <NodeScreen id={path.value[1]} /> : <NodeList />);

function NodeList() {
  const nodes = useNodes();
  const devices = useDevices();
  const samples = useDeviceMetrics();
  const isAdding = useSignal(false);
  const matches = searchFilter();
  const gpus = devices.value.value;
  const all = (gpus || devices.error.value) && nodes.value.value?.toSorted((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
  const byNode = groupBy(gpus ?? [], (device) => device.node);
  const list = all?.filter((node) => matches(searchText(node, byNode.get(node.id) ?? [])));
  const isLoading = !all && !nodes.error.value;
  return (
    <>
      <Head
        title={all ? titleOf(all) : "Nodes"}
        sentence={all && gpus ? <FreeGpus nodes={all} devices={gpus} /> : isLoading && <Skeleton width={280} />}
      >
        {mayManageCluster() && (
          <button type="button" class="primary" onClick={() => (isAdding.value = true)}>
            Add node
          </button>
        )}
      </Head>
      <Problem of={nodes.error.value ? nodes : devices} />
      {!!all && all.length > 5 && (
        <div class="tools plain">
          <Search label="Search nodes" />
        </div>
      )}
      {!!all?.length && list?.length === 0 && <Empty>No matching nodes</Empty>}
      <ul class="node-rows">
        {isLoading && (
          <li class="node-row">
            <Skeleton width={160} />
            <Skeleton width={380} height={44} />
          </li>
        )}
        {list?.map((node) => (
          <Host key={node.id} node={node} devices={byNode.get(node.id) ?? []} samples={samples.value.value} />
        ))}
      </ul>
      {all && <Servers />}
      {isAdding.value && <AddNode onClose={() => (isAdding.value = false)} />}
    </>
  );
}

function titleOf(all: Node[]): string {
  const nodes = all.every((node) => node.no_runs) ? all : all.filter((node) => !node.no_runs); // a server without runs is no fault
  const ready = nodes.filter((node) => nodeState(node).isReady).length;
  if (nodes.length === 0) return "No nodes yet";
  if (nodes.length === 1) return ready ? "1 node ready" : "Node isn't accepting new runs";
  return ready === nodes.length
    ? `All ${ready} nodes ready`
    : `${ready} of ${count(nodes.length, "node")} ready`;
}

/**
 * Returns what the search finds: the name and the state of a host, and its GPUs with their problems and the
 * instances and users that hold them.
 */
const searchText = (node: Node, devices: Device[]) =>
  [
    node.name,
    nodeState(node).text,
    ...devices.flatMap((device) => [
      device.type,
      gpuState(device).text,
      ...holdersOf(device, node).flatMap(({ name, user }) => [name, user]),
    ]),
  ].join(" ");

function Host({ node, devices, samples }: { node: Node; devices: Device[]; samples: Map<string, Sample> | undefined }) {
  const state = nodeState(node);
  return (
    <li class="node-row">
      <div>
        <h2>
          <a href={href(`nodes/${node.id}`)}>{node.name}</a>
        </h2>
        <p class="soft">{gpuSummary(devices)}</p>
        <Badge tone={state.tone}>{state.text}</Badge>
      </div>
      <div class="stack">
        <Gpus devices={devices} samples={samples} node={node} />
        {state.message && <p class="soft reason">{state.message}</p>}
        {brokenGpus(devices).map((device) => (
          <div key={device.uuid} class="broken-gpu">
            <span class="bad">
              GPU {gpuIndex(device, devices)}: {gpuCause(device) || gpuState(device).text}
            </span>
            <RepairOffer device={device} />
          </div>
        ))}
        <Remarks devices={devices} />
      </div>
      <Capacity node={node} />
    </li>
  );
}

/** The repairs, drains and notices of a host's GPUs. GPUs with the same text share a line. */
function Remarks({ devices }: { devices: Device[] }) {
  const indexes = new Map<string, number[]>();
  for (const device of sortGpus(devices.filter(({ parent }) => !parent))) {
    for (const text of gpuRemarks(device, true)) indexes.set(text, [...(indexes.get(text) ?? []), device.index]);
  }
  return (
    <>
      {[...indexes].map(([text, all]) => (
        <p key={text} class="warn">
          GPU {all.join(", ")}: {text}
        </p>
      ))}
    </>
  );
}
