// The screen for one node: its GPUs and who is using them, its runs, and the admin actions.
import { Fragment } from "preact";
import { api, bodyOf } from "../../api";
import { Badge, Avatar } from "../../components/badges";
import { Empty, Skeleton, Problem } from "../../components/placeholders";
import { Head, Section } from "../../components/sections";
import { Elapsed } from "../../components/time";
import { useDevices, useDeviceMetrics } from "../../data";
import { bytes } from "../../format";
import { gpuIndex } from "../../gpus";
import { useResource } from "../../live";
import type { Device, Node } from "../../model";
import { query } from "../../router";
import { NodeActions } from "./actions";
import { Capacity } from "./capacity";
import { runHref } from "./cells";
import { GpuDetails } from "./gpu";
import { GpuTable } from "./gputable";
import { WaitingHardware } from "./new-hardware";
import { Orphans } from "./orphans";
import { nodeState, nodeWarnings } from "./state";
import { FreeGpus } from "./summary";

/** The breadcrumb that leads back to the list of nodes: its text and its path. */
const crumb = ["Nodes", "nodes"] as const;

export function NodeScreen({ id }: { id: string }) {
  const resource = useNode(id);
  const devices = useDevices(id);
  const samples = useDeviceMetrics(id);
  const node = resource.value.value;

  if (resource.error.value?.code === "not_found") {
    return <Head crumb={crumb} title="Node not found" sentence="It may have been removed from the cluster." />;
  }

  if (!node) {
    return (
      <>
        <Head
          crumb={crumb}
          title={resource.error.value ? "Node" : <Skeleton width={160} />}
          sentence={!resource.error.value && <Skeleton width={300} />}
        />
        <Problem of={resource} />
      </>
    );
  }

  const gpus = devices.value.value ?? [];
  const selected = gpus.find((device) => device.uuid === query("gpu"));
  const firstFailed = [resource, devices, samples].find(({ error }) => error.value);

  return (
    <>
      <Title node={node} devices={devices.value.value} />
      <Problem of={firstFailed ?? resource} />
      <div class="split node-screen">
        <div>
          <WaitingHardware node={node} />
          <Orphans node={node} />
          {gpus.length > 0 && <GpuTable devices={gpus} samples={samples.value.value} node={node} />}
          {selected && (
            <GpuDetails
              key={selected.uuid}
              device={selected}
              index={gpuIndex(selected, gpus)}
              refresh={devices.refresh}
            />
          )}
          <Runs node={node} />
          <Images node={node} />
        </div>
        <div>
          <Section title="Capacity">
            <Capacity node={node} />
          </Section>
          <Software node={node} />
        </div>
      </div>
    </>
  );
}

function useNode(id: string) {
  const read = async () => (await bodyOf(api.GET("/berth/v1/nodes/{id}", { params: { path: { id } } }))) as Node;
  return useResource(read, [id], {
    changedBy: (event) => event.node === id || event.object === id || event.type.startsWith("run."),
  });
}

function Title({ node, devices }: { node: Node; devices: Device[] | undefined }) {
  const { tone, text, message } = nodeState(node);
  const sentence = devices ? <FreeGpus nodes={[node]} devices={devices} /> : <Skeleton width={200} />;

  return (
    <>
      <Head crumb={crumb} title={node.name} state={<Badge tone={tone}>{text}</Badge>} sentence={sentence}>
        <NodeActions node={node} />
      </Head>
      {message && <p class="reason">{message}</p>}
      {nodeWarnings(node).map((warning) => (
        <p key={warning} class="node-notes reason">
          {warning}
        </p>
      ))}
    </>
  );
}

/** Describes a run's phase for users, who don't need to tell the early phases or the final ones apart. */
function phaseText(phase: string | undefined): string {
  switch (phase) {
    case "pending":
    case "assigned":
    case "pulling":
    case "starting":
      return "starting";
    case "running":
    case "stopping":
      return phase;
    default:
      return "finished";
  }
}

/**
 * Lists the node's runs. A run has no instance to link to if it's external, in which case only its user is known, or if
 * it's in another workspace, in which case its user is hidden too.
 */
function Runs({ node }: { node: Node }) {
  const runs = node.runs ?? [];
  return (
    <Section title="Runs">
      {runs.length === 0 && <Empty>No active runs</Empty>}
      <ul class="node-lines">
        {runs.map((run, at) => (
          <li key={run.run || at}>
            <span>
              {run.user && <Avatar user={run.user} />}{" "}
              {run.instance ? (
                <a href={runHref(run)}>
                  <b>{run.instance_name}</b>
                </a>
              ) : (
                <span class="soft">{run.user ? "external run" : "run in another workspace"}</span>
              )}
              {run.user && <span class="soft"> ({run.user})</span>}
            </span>
            <span class="soft">{phaseText(run.phase)}</span>
          </li>
        ))}
      </ul>
    </Section>
  );
}

function Software({ node }: { node: Node }) {
  const { facts } = node;
  const rows = {
    Role: node.role,
    Labels: Object.entries(node.labels ?? {})
      .map(([key, value]) => `${key}=${value}`)
      .join(", "),
    "GPU driver": facts.driver_version && `${facts.driver_version}, CUDA ${facts.cuda_version}`,
    Kernel: facts.kernel,
    Runtime: facts.runtime,
    Architecture: facts.arch,
    berth: facts.version,
  };

  return (
    <Section title="Software">
      <dl class="facts">
        {Object.entries(rows).map(([title, value]) => (
          <Fragment key={title}>
            <dt>{title}</dt>
            <dd>{value || "–"}</dd>
          </Fragment>
        ))}
        <dt>{node.reachable ? "Online for" : "Offline for"}</dt>
        <dd>
          <Elapsed since={node.since} />
        </dd>
      </dl>
    </Section>
  );
}

function Images({ node }: { node: Node }) {
  const images = node.images ?? [];
  return (
    <Section title="Images" note="Cached images start faster.">
      {images.length === 0 && <Empty>No cached images. Images are pulled on first use.</Empty>}
      <ul class="node-lines">
        {images.map((image) => (
          <li key={image.reference}>
            <span class="mono">{image.reference}</span>
            <span class="soft">{bytes(image.size_bytes)}</span>
          </li>
        ))}
      </ul>
    </Section>
  );
}
