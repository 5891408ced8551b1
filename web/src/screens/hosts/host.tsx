// One host: its GPUs with their users, its runs, and the actions for administrators.
import { Fragment } from "preact";
import { api, bodyOf } from "../../api";
import { Badge, Card, Copy, Elapsed, Empty, Failure } from "../../components/basics";
import { useDevices, useReadings } from "../../data";
import { bytes } from "../../format";
import { gpuIndex } from "../../gpus";
import { useResource } from "../../live";
import type { Node } from "../../model";
import { href, query } from "../../router";
import { HostActions } from "./actions";
import { Capacity } from "./capacity";
import { GpuCard } from "./gpu";
import { GpuTable } from "./gputable";
import { Orphans } from "./orphans";
import { hostState, hostWarnings } from "./state";
import { WaitingHardware } from "./waiting";

export function HostScreen({ id }: { id: string }) {
  const node = useNode(id);
  const devices = useDevices(id);
  const readings = useReadings(id);
  const host = node.value.value;
  if (node.error.value?.code === "not_found") return <HostNotFound />;
  if (!host) return <Failure error={node.error.value} />;
  const gpus = devices.value.value ?? [];
  const selected = gpus.find((device) => device.uuid === query("gpu"));
  return (
    <>
      <Title node={host} />
      <Failure error={node.error.value ?? devices.error.value ?? readings.error.value} />
      <WaitingHardware node={host} />
      {gpus.length > 0 && <GpuTable devices={gpus} readings={readings.value.value} node={host} />}
      {selected && <GpuCard key={selected.uuid} device={selected} index={gpuIndex(selected, gpus)} refresh={devices.refresh} />}
      <Orphans node={host} />
      <div class="stacks">
        <div>
          <Card title="Capacity">
            <Capacity node={host} />
          </Card>
          <Runs node={host} />
        </div>
        <Software node={host} />
        <Images node={host} />
      </div>
    </>
  );
}

const useNode = (id: string) =>
  useResource(async () => (await bodyOf(api.GET("/berth/v1/nodes/{id}", { params: { path: { id } } }))) as Node, [id], {
    changedBy: (event) => event.node === id || event.object === id || event.type.startsWith("run."),
  });

function Title({ node }: { node: Node }) {
  const state = hostState(node);
  return (
    <div>
      <nav class="faint" aria-label="Path">
        <a href={href("hosts")}>Hosts</a> /
      </nav>
      <div class="title">
        <h1>{node.name}</h1>
        <Badge tone={state.tone}>{state.text}</Badge>
        <HostActions node={node} />
      </div>
      {state.message && <p class="reason">{state.message}</p>}
      {hostWarnings(node).map((warning) => (
        <p key={warning} class="faint">
          {warning}
        </p>
      ))}
    </div>
  );
}

function Runs({ node }: { node: Node }) {
  const runs = node.runs ?? [];
  return (
    <Card title="Runs">
      {runs.length === 0 && <Empty>Nothing runs on this host.</Empty>}
      <ul class="list tight">
        {runs.map((run, at) => (
          <li key={run.run || at} class="pair">
            {run.instance ? <a href={href(`instances/${run.instance}`)}>{run.instance_name || run.instance}</a> : <span>a run of another workspace</span>}
            <span class="faint">{run.phase}</span>
          </li>
        ))}
      </ul>
    </Card>
  );
}

function Software({ node }: { node: Node }) {
  const { facts } = node;
  const rows = {
    "Role in the cluster": node.role,
    "GPU driver": facts.driver_version && `${facts.driver_version}, CUDA ${facts.cuda_version}`,
    Kernel: facts.kernel,
    "Container runtime": facts.runtime,
    Architecture: facts.arch,
    berth: facts.version,
  };
  return (
    <Card title="Software">
      <dl class="facts">
        {Object.entries(rows).map(([title, value]) => (
          <Fragment key={title}>
            <dt>{title}</dt>
            <dd>{value || "–"}</dd>
          </Fragment>
        ))}
        <dt>Id</dt>
        <dd>
          <code>{node.id}</code> <Copy text={node.id} />
        </dd>
        <dt>{node.reachable ? "Reachable for" : "Unreachable for"}</dt>
        <dd>
          <Elapsed since={node.since} />
        </dd>
      </dl>
    </Card>
  );
}

function Images({ node }: { node: Node }) {
  const images = node.images ?? [];
  return (
    <Card title="Images" aside={<small>Instances start faster from images that the host has.</small>}>
      {images.length === 0 && <Empty>No images yet. The host pulls an image when an instance needs the image.</Empty>}
      <ul class="list tight">
        {images.map((image) => (
          <li key={image.reference} class="pair">
            <span class="text">{image.reference}</span>
            <span class="faint">{bytes(image.size_bytes)}</span>
          </li>
        ))}
      </ul>
    </Card>
  );
}

const HostNotFound = () => (
  <Card title="Host not found">
    <Empty>
      The cluster has no host with this id. It may have been removed. <a href={href("hosts")}>Show all hosts</a>
    </Empty>
  </Card>
);
