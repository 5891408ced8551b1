// GPUs as cells in the colour of their user. The height of the filling is the load.
import { percent } from "../../format";
import { gpuIndex, gpuProblem, gpuRemarks, gpuState, sortGpus } from "../../gpus";
import type { Device, Node, Sample } from "../../model";
import { colour, initials, isMe, youOr } from "../../people";
import { href } from "../../router";
import { nodeState } from "./state";

/** Returns the runs that hold a GPU, as far as the user may see them. */
export function holdersOf(device: Device, node: Node) {
  return (device.holders ?? []).map((holder) => {
    const run = node.runs?.find((candidate) => candidate.run && candidate.run === holder.run);
    return {
      name: run?.instance_name || (run?.user ? "external run" : "another workspace"),
      user: run?.user,
      to: run && runHref(run),
      milli: holder.milli ?? 1000,
    };
  });
}

export const runHref = ({ instance, kind }: NonNullable<Node["runs"]>[number]) =>
  instance && href(`${kind === "job" ? "jobs" : "instances"}/${instance}`);

interface GpusProps {
  devices: Device[];
  samples: Map<string, Sample> | undefined;
  node: Node;
}

/** The GPUs of a host in the order of their indexes. Each cell leads to the GPU. */
export function Gpus({ devices, samples, node }: GpusProps) {
  return (
    <div class="gpu-cells fades">
      {sortGpus(devices).map((device) => (
        <Gpu key={device.uuid} device={device} index={gpuIndex(device, devices)} sample={samples?.get(device.uuid)} node={node} />
      ))}
    </div>
  );
}

function Gpu({ device, index, sample, node }: { device: Device; index: string; sample: Sample | undefined; node: Node }) {
  const state = gpuState(device);
  const { tone, text, sign } = state.tone === "good" && !nodeState(node).isReady ? { tone: "off", text: "unavailable", sign: "" } : state;
  const load = sample?.values.utilization;
  const holders = holdersOf(device, node);
  const user = holders[0]?.user;
  const label = [
    `GPU ${index}: ${text}`,
    holders.map(({ name, user }) => (user ? `${name} (${user})` : name)).join(", "),
    holders.length > 0 && load !== undefined && `${percent(load)} utilization`,
    gpuProblem(device),
    ...gpuRemarks(device, true),
  ]
    .filter(Boolean)
    .join("; ");
  const busyWord = holders.length > 1 ? `${holders.length} runs` : user ? initials(user) : "in use";
  const word = tone === "busy" ? busyWord : sign || (tone === "good" ? "free" : "–");
  return (
    <a
      class={`gpu-cell is-${tone} ${holders.some(({ user }) => isMe(user)) ? "is-own" : ""}`}
      style={{ "--held": colour(user, "held") }}
      href={href(`nodes/${device.node}?gpu=${device.uuid}`)}
      title={label}
      aria-label={label}
    >
      {tone === "busy" && <i style={{ height: `${100 * (load ?? 0)}%`, background: colour(user) }} />}
      <span data-text={index} />
      <b data-text={tone === "busy" && holders.length === 1 && user ? holders[0].name : word} data-short={word} />
      {tone === "busy" && holders.length === 1 && user && <em data-text={youOr(user)} />}
    </a>
  );
}
