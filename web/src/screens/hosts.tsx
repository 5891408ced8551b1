// The hosts of the cluster, or one of them: /ui/hosts and /ui/hosts/ID.
import { useSignal } from "@preact/signals";
import { Badge, Empty, Failure } from "../components/basics";
import { Gpus, holderNames } from "../components/gpus";
import { Search, searchFilter } from "../components/search";
import { useDevices, useNodes, useReadings } from "../data";
import { brokenGpus, gpuCause, gpuIndex, gpuState } from "../gpus";
import { groupBy } from "../group";
import { mayManageCluster } from "../me";
import type { Device, Node, Reading } from "../model";
import { href, path } from "../router";
import { AddHost } from "./hosts/add";
import { Capacity } from "./hosts/capacity";
import { HostScreen } from "./hosts/host";
import { Reservations } from "./hosts/reservations";
import { Servers } from "./hosts/servers";
import { hostState } from "./hosts/state";

export const Hosts = () => (path.value[1] ? <HostScreen id={path.value[1]} /> : <HostList />);

function HostList() {
  const nodes = useNodes();
  const devices = useDevices();
  const readings = useReadings();
  const isAdding = useSignal(false);
  const matches = searchFilter();
  const all = nodes.value.value?.toSorted((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
  const byNode = groupBy(devices.value.value ?? [], (device) => device.node);
  const list = all?.filter((node) => matches(searchText(node, byNode.get(node.id) ?? [])));
  return (
    <>
      <div class="title">
        <h1>Hosts</h1>
        {all && <span class="faint">{summary(all, devices.value.value ?? [])}</span>}
        {mayManageCluster() && (
          <div class="rest">
            <button type="button" class="primary" onClick={() => (isAdding.value = true)}>
              Add a host
            </button>
          </div>
        )}
      </div>
      <Failure error={nodes.error.value ?? devices.error.value} />
      {!!all && all.length > 5 && <Search label="Search hosts" />}
      {list?.length === 0 && <Empty>No host matches the search.</Empty>}
      <ul class="list">
        {list?.map((node) => (
          <Host key={node.id} node={node} devices={byNode.get(node.id) ?? []} readings={readings.value.value} />
        ))}
      </ul>
      <Reservations nodes={all} />
      <Servers />
      {isAdding.value && <AddHost onClose={() => (isAdding.value = false)} />}
    </>
  );
}

const plural = (count: number, noun: string) => `${count} ${noun}${count === 1 ? "" : "s"}`;

function summary(nodes: Node[], devices: Device[]) {
  const ready = nodes.filter((node) => hostState(node).isReady).length;
  const closed = new Set(nodes.filter((node) => !hostState(node).isReady).map((node) => node.id));
  const offered = devices.filter((device) => !device.unusable);
  const free = offered.filter((device) => gpuState(device).tone === "good" && !closed.has(device.node)).length;
  const hosts = ready === nodes.length ? plural(ready, "host") : `${ready} of ${plural(nodes.length, "host")} ready`;
  return offered.length ? `${hosts}, ${free} of ${plural(offered.length, "GPU")} free` : hosts;
}

/**
 * Returns what the search finds: the name and the state of a host, and its GPUs with their problems and the
 * instances that use them.
 */
const searchText = (node: Node, devices: Device[]) =>
  [node.name, hostState(node).text, ...devices.flatMap((device) => [device.type, gpuState(device).text, ...holderNames(device, node)])].join(" ");

function Host({ node, devices, readings }: { node: Node; devices: Device[]; readings: Map<string, Reading> | undefined }) {
  const state = hostState(node);
  return (
    <li class="card host-row">
      <div>
        <h2>
          <a href={href(`hosts/${node.id}`)}>{node.name}</a>
        </h2>
        <Badge tone={state.tone}>{state.text}</Badge>
        {state.message && <p class="faint reason">{state.message}</p>}
        {brokenGpus(devices).map((device) => (
          <p key={device.uuid} class="bad">
            GPU {gpuIndex(device, devices)}: {gpuCause(device) || gpuState(device).text}
          </p>
        ))}
      </div>
      {devices.length ? <Gpus devices={devices} readings={readings} node={node} /> : <span class="faint">no GPUs</span>}
      <Capacity node={node} />
    </li>
  );
}
