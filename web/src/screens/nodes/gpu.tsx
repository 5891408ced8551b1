// The details of one GPU: its health, the actions that can fix it, and its metrics for the last hour.
import { useEffect } from "preact/hooks";
import { api, bodyOf } from "../../api";
import { Badge } from "../../components/badges";
import { Confirm } from "../../components/confirm";
import { Copy } from "../../components/copy";
import { Empty, Problem } from "../../components/placeholders";
import { Plot } from "../../components/plot";
import { Section } from "../../components/sections";
import { bytes, percent, size, withUnit } from "../../format";
import { gpuProblem, gpuRemarks, gpuState, gpuTolerated } from "../../gpus";
import { useResource } from "../../live";
import { canManageCluster } from "../../me";
import type { Device } from "../../model";
import { GpuDrainActions } from "./gpudrain";
import { CancelRepair } from "./repair";

interface GpuDetailsProps {
  device: Device;
  /** The GPU's number on its node, as shown to the user. */
  index: string;
  /** Reloads the node's devices after an action has changed this one. */
  refresh: () => Promise<void>;
}

export function GpuDetails({ device, index, refresh }: GpuDetailsProps) {
  const state = gpuState(device);
  const { uuid } = device;
  const isMigSlice = !!device.parent;
  const clear = () => bodyOf(api.POST("/berth/v1/devices/{uuid}/clear", { params: { path: { uuid } } })).then(refresh);

  // The details are below the GPU table, so scroll them into view for users who followed a link to this GPU.
  useEffect(() => document.querySelector(".gpu-details")?.scrollIntoView({ block: "nearest" }), []);

  return (
    <Section class="gpu-details" title={`GPU ${index}`} note={<Badge tone={state.tone}>{state.text}</Badge>}>
      {gpuProblem(device) && <p class={state.tone === "bad" ? "bad reason" : "reason"}>{gpuProblem(device)}</p>}
      {gpuTolerated(device) && <p class="reason">{gpuTolerated(device)}</p>}
      {gpuRemarks(device).map((text) => (
        <p key={text} class="warn reason">
          {text}
        </p>
      ))}
      <CancelRepair device={device} />
      {canManageCluster() && !isMigSlice && <GpuDrainActions device={device} refresh={refresh} />}
      {device.can_clear && canManageCluster() && (
        <Confirm text="Clear fault…" title="Clear fault?" command={`berth admin device clear ${uuid}`} run={clear}>
          This makes the GPU schedulable again. Use it after a reset or repair if the GPU wasn't marked healthy
          automatically.
        </Confirm>
      )}
      <LastHour uuid={uuid} />
      <dl class="facts">
        <dt>Model</dt>
        <dd>
          {device.model}, {size(device.memory_mib)}
        </dd>
        <dt>PCI address</dt>
        <dd>{device.pci_bus_id || "–"}</dd>
        <dt>Device ID</dt>
        <dd>
          <Copy text={uuid} label="UUID" />
        </dd>
      </dl>
    </Section>
  );
}

/** Plots a GPU's metrics for the last hour. If a refresh fails, the plots that are already loaded stay up. */
function LastHour({ uuid }: { uuid: string }) {
  const readMetrics = () => bodyOf(api.GET("/berth/v1/devices/{uuid}/metrics", { params: { path: { uuid } } }));
  const history = useResource(readMetrics, [uuid], { polls: true });

  const { times, values = {} } = history.value.value ?? {};
  if (history.error.value && !times) return <Problem of={history} />;
  if (!history.value.value) return null;
  if (!times?.length) return <Empty>No metrics for this GPU yet</Empty>;

  const totalMemory = values.memory_total?.findLast((value) => value !== null) ?? undefined;
  const plots = [
    { title: "Utilization", name: "utilization", format: percent, max: 1 },
    { title: "Memory", name: "memory_used", format: bytes, max: totalMemory, isBinary: true },
    { title: "Power", name: "power", format: (value: number | null | undefined) => withUnit(value, "W") },
    { title: "Temperature", name: "temperature", format: (value: number | null | undefined) => withUnit(value, "°C") },
  ];

  return (
    <div class="gpu-plots">
      {plots.map(
        ({ title, name, format, max, isBinary }) =>
          values[name] && (
            <Plot
              key={name}
              label={title}
              times={times}
              series={[{ label: title, values: values[name] }]}
              format={format}
              max={max}
              isBinary={isBinary}
            />
          ),
      )}
    </div>
  );
}
