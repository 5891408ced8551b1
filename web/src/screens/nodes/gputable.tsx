// The table of a node's GPUs, showing who is using each one and its latest metrics.
// Columns with the class p3 are hidden in narrow windows, and those with p2 are hidden on phones.
import { Badge, Avatar } from "../../components/badges";
import { Meter } from "../../components/small-charts";
import { Elapsed } from "../../components/time";
import { gpuName, partOf, percent, withUnit } from "../../format";
import { gpuCause, gpuIndex, gpuRemarks, gpuState, gpuTolerated, sortGpus } from "../../gpus";
import type { Device, Node, Sample } from "../../model";
import { color } from "../../people";
import { href, query } from "../../router";
import { holdersOf } from "./cells";
import { RepairOffer } from "./repair";

interface GpuTableProps {
  devices: Device[];
  /** The latest metrics, keyed by GPU UUID. */
  samples: Map<string, Sample> | undefined;
  node: Node;
}

export function GpuTable({ devices, samples, node }: GpuTableProps) {
  return (
    <div class="scroll">
      <table aria-label="GPUs">
        <thead>
          <tr>
            <th>GPU</th>
            <th>Used by</th>
            <th>Utilization</th>
            <th class="p2">Memory</th>
            <th class="p2 right">Power</th>
            <th class="p3 right">Temperature</th>
            <th class="p3 right">Idle for</th>
          </tr>
        </thead>
        <tbody>
          {sortGpus(devices).map((device) => (
            <Row
              key={device.uuid}
              device={device}
              index={gpuIndex(device, devices)}
              sample={samples?.get(device.uuid)}
              node={node}
            />
          ))}
        </tbody>
      </table>
    </div>
  );
}

interface RowProps {
  device: Device;
  index: string;
  sample: Sample | undefined;
  node: Node;
}

function Row({ device, index, sample, node }: RowProps) {
  const state = gpuState(device);
  const values = sample?.values ?? {};
  const holderColor = color(holdersOf(device, node)[0]?.user, "edge");
  const omitAdvice = true; // the GPU's details show the advice

  // The link opens the GPU's details, or closes them if they're already open.
  const isSelected = query("gpu") === device.uuid;
  const togglePath = isSelected ? `nodes/${device.node}` : `nodes/${device.node}?gpu=${device.uuid}`;

  return (
    <tr class={isSelected ? "selected" : ""}>
      <td>
        <a href={href(togglePath)} aria-expanded={isSelected}>
          <b>GPU {index}</b>
        </a>
        <small class="p2"> {gpuName(device.type)}</small>
      </td>
      <td class="text">
        {state.tone !== "busy" && <Badge tone={state.tone}>{state.text}</Badge>}
        <Holders device={device} node={node} />
        {gpuCause(device) && <p class="reason">{gpuCause(device)}</p>}
        <RepairOffer device={device} />
        {gpuTolerated(device) && <p class="reason">{gpuTolerated(device)}</p>}
        {gpuRemarks(device, omitAdvice).map((text) => (
          <p key={text} class="warn reason">
            {text}
          </p>
        ))}
      </td>
      <td>
        <Meter fraction={values.utilization} color={holderColor}>
          {percent(values.utilization)}
        </Meter>
      </td>
      <td class="p2">
        <Meter fraction={values.memory_used / values.memory_total || undefined} color={holderColor}>
          {values.memory_total ? partOf(values.memory_used, values.memory_total) : "–"}
        </Meter>
      </td>
      <td class="p2 right">{withUnit(values.power, "W")}</td>
      <td class="p3 right">{withUnit(values.temperature, "°C")}</td>
      <td class="p3 right">
        <Elapsed since={sample?.idle_since} />
      </td>
    </tr>
  );
}

/** Lists who is using a GPU. For each holder, to is the URL to link to, and milli is its share in thousandths. */
function Holders({ device, node }: { device: Device; node: Node }) {
  return (
    <>
      {holdersOf(device, node).map(({ name, user, to, milli }, at) => (
        <div key={at}>
          {user && <Avatar user={user} />} {to ? <a href={to}>{name}</a> : <span class="soft">{name}</span>}{" "}
          <small>
            {user} {milli < 1000 && `(${percent(milli / 1000)} of the GPU)`}
          </small>
        </div>
      ))}
    </>
  );
}
