// Draws each GPU as a cell in its user's color. The height of the fill shows the load.
import { percent } from "../../format";
import { gpuIndex, gpuProblem, gpuRemarks, gpuState, sortGpus } from "../../gpus";
import type { Device, Node, Sample } from "../../model";
import { color, initials, isMe, youOr } from "../../people";
import { href } from "../../router";
import { nodeState } from "./state";

/**
 * Returns the runs that hold a GPU. Runs that the user isn't allowed to see get a generic name. In each result, to is
 * the link to the run's instance, and milli is the run's share of the GPU in thousandths.
 */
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

/** Shows a node's GPUs in index order. Each cell links to its GPU. */
export function Gpus({ devices, samples, node }: GpusProps) {
  return (
    <div class="gpu-cells fades">
      {sortGpus(devices).map((device) => (
        <Gpu
          key={device.uuid}
          device={device}
          index={gpuIndex(device, devices)}
          sample={samples?.get(device.uuid)}
          node={node}
        />
      ))}
    </div>
  );
}

interface GpuProps {
  device: Device;
  index: string;
  sample: Sample | undefined;
  node: Node;
}

type Holder = ReturnType<typeof holdersOf>[number];

/**
 * Returns the text for a narrow cell, such as the user's initials or "free". tone is "busy" for a GPU in use and "good"
 * for a free one. sign is a symbol for any problem, such as "✕".
 */
function shortText(tone: string, sign: string | undefined, holders: Holder[]): string {
  if (tone === "busy") {
    if (holders.length > 1) return `${holders.length} runs`;
    const user = holders[0]?.user;
    return user ? initials(user) : "in use";
  }

  if (sign) return sign;
  return tone === "good" ? "free" : "–";
}

function Gpu({ device, index, sample, node }: GpuProps) {
  // A free GPU can't be used while its node isn't ready.
  const state = gpuState(device);
  const isUnavailable = state.tone === "good" && !nodeState(node).isReady;
  const { tone, text, sign } = isUnavailable ? { tone: "off", text: "unavailable", sign: "" } : state;

  const load = sample?.values.utilization;
  const holders = holdersOf(device, node);
  const user = holders[0]?.user;
  const hasOneKnownHolder = tone === "busy" && holders.length === 1 && user;

  const omitAdvice = true;
  const label = [
    `GPU ${index}: ${text}`,
    holders.map(({ name, user }) => (user ? `${name} (${user})` : name)).join(", "),
    holders.length > 0 && load !== undefined && `${percent(load)} utilization`,
    gpuProblem(device),
    ...gpuRemarks(device, omitAdvice),
  ]
    .filter(Boolean)
    .join("; ");
  const word = shortText(tone, sign, holders);
  const isOwn = holders.some(({ user }) => isMe(user));

  return (
    <a
      class={`gpu-cell is-${tone} ${isOwn ? "is-own" : ""}`}
      style={{ "--held": color(user, "held") }}
      href={href(`nodes/${device.node}?gpu=${device.uuid}`)}
      title={label}
      aria-label={label}
    >
      {tone === "busy" && <i style={{ height: `${100 * (load ?? 0)}%`, background: color(user) }} />}
      {/* The style sheet displays the data-text and data-short attributes as the cell's text. */}
      <span data-text={index} />
      <b data-text={hasOneKnownHolder ? holders[0].name : word} data-short={word} />
      {hasOneKnownHolder && <em data-text={youOr(user)} />}
    </a>
  );
}
