// The Nodes screen. /ui/nodes lists the cluster's nodes, and /ui/nodes/ID shows one of them.
import { useSignal } from "@preact/signals";
import { Badge } from "../components/badges";
import { Empty, Skeleton, Problem } from "../components/placeholders";
import { Search, searchFilter } from "../components/search";
import { Head } from "../components/sections";
import { useDevices, useNodes, useDeviceMetrics } from "../data";
import { count } from "../format";
import { brokenGpus, gpuCause, gpuIndex, gpuRemarks, gpuState, sortGpus } from "../gpus";
import { groupBy } from "../lists";
import { canManageCluster } from "../me";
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

/** The search field only appears if there are at least this many nodes. */
const minNodesForSearch = 6;

const byName = (a: Node, b: Node) => a.name.localeCompare(b.name, "en", { numeric: true });

function NodeList() {
  const nodes = useNodes();
  const devices = useDevices();
  const samples = useDeviceMetrics();
  const adding = useSignal(false);
  const matches = searchFilter();

  // Hold back the nodes until their GPUs have loaded too, or have failed to load.
  const gpus = devices.value.value;
  const gpusSettled = gpus || devices.error.value;
  const allNodes = gpusSettled ? nodes.value.value?.toSorted(byName) : undefined;
  const loading = !allNodes && !nodes.error.value;

  const gpusByNode = groupBy(gpus ?? [], (device) => device.node);
  const gpusOf = (node: Node) => gpusByNode.get(node.id) ?? [];
  const matching = allNodes?.filter((node) => matches(searchText(node, gpusOf(node))));

  const placeholder = loading && <Skeleton width={280} />;
  const sentence = allNodes && gpus ? <FreeGpus nodes={allNodes} devices={gpus} /> : placeholder;

  return (
    <>
      <Head title={allNodes ? titleOf(allNodes) : "Nodes"} sentence={sentence}>
        {canManageCluster() && (
          <button type="button" class="primary" onClick={() => (adding.value = true)}>
            Add node
          </button>
        )}
      </Head>
      <Problem of={nodes.error.value ? nodes : devices} />
      {!!allNodes && allNodes.length >= minNodesForSearch && (
        <div class="tools plain">
          <Search label="Search nodes" />
        </div>
      )}
      {!!allNodes?.length && matching?.length === 0 && <Empty>No matching nodes</Empty>}
      <ul class="node-rows">
        {loading && (
          <li class="node-row">
            <Skeleton width={160} />
            <Skeleton width={380} height={44} />
          </li>
        )}
        {matching?.map((node) => (
          <NodeRow key={node.id} node={node} devices={gpusOf(node)} samples={samples.value.value} />
        ))}
      </ul>
      {allNodes && <Servers />}
      {adding.value && <AddNode onClose={() => (adding.value = false)} />}
    </>
  );
}

function titleOf(allNodes: Node[]): string {
  // Nodes that are configured not to run workloads are left out of the count, unless they're the only nodes.
  const workloadNodes = allNodes.filter((node) => !node.no_runs);
  const nodes = workloadNodes.length > 0 ? workloadNodes : allNodes;
  const ready = nodes.filter((node) => nodeState(node).isReady).length;

  if (nodes.length === 0) return "No nodes yet";
  if (nodes.length === 1) return ready ? "1 node ready" : "Node isn't accepting new runs";
  if (ready === nodes.length) return `All ${ready} nodes ready`;
  return `${ready} of ${count(nodes.length, "node")} ready`;
}

/**
 * Returns the text that the search matches a node against: its name and state, the type and state of its GPUs, and
 * the instances and users on them.
 */
function searchText(node: Node, devices: Device[]): string {
  const gpuWords = devices.flatMap((device) => {
    const holders = holdersOf(device, node).flatMap(({ name, user }) => [name, user]);
    return [device.type, gpuState(device).text, ...holders];
  });
  return [node.name, nodeState(node).text, ...gpuWords].join(" ");
}

interface NodeRowProps {
  node: Node;
  devices: Device[];
  samples: Map<string, Sample> | undefined;
}

function NodeRow({ node, devices, samples }: NodeRowProps) {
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

/** Lists the repairs, drains and notices of a node's GPUs. GPUs with the same remark share a line. */
function Remarks({ devices }: { devices: Device[] }) {
  const wholeGpus = devices.filter(({ parent }) => !parent); // only MIG slices have a parent
  const indexesByRemark = new Map<string, number[]>();
  for (const device of sortGpus(wholeGpus)) {
    for (const text of gpuRemarks(device, /* omitAdvice */ true)) {
      const indexes = indexesByRemark.get(text) ?? [];
      indexesByRemark.set(text, [...indexes, device.index]);
    }
  }

  return (
    <>
      {[...indexesByRemark].map(([text, indexes]) => (
        <p key={text} class="warn">
          GPU {indexes.join(", ")}: {text}
        </p>
      ))}
    </>
  );
}
