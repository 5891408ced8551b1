// The repair of a broken GPU: a button for cluster admins, and for all others whom to ask.
import { useSignal } from "@preact/signals";
import { api, bodyOf } from "../../api";
import { quote } from "../../commands";
import { Confirm } from "../../components/confirm";
import { Action, Dialog } from "../../components/controls";
import { Command } from "../../components/copy";
import { Empty, Problem, Skeleton } from "../../components/placeholders";
import { toast } from "../../components/toasts";
import { useDevices, useNodes } from "../../data";
import { listOf } from "../../format";
import { isInRepair } from "../../gpus";
import { now } from "../../live";
import { mayManageCluster, me } from "../../me";
import type { Device, Node } from "../../model";
import { Affected, Deadline, deadlineFlag } from "./drain";
import { isRepairable, needsReboot, runsInTheWay } from "./repair-effect";

const paramsOf = ({ uuid }: Device) => ({ params: { path: { uuid } } });

/** Shows nothing for a GPU that needs no repair. */
export function RepairOffer({ device }: { device: Device }) {
  const isOpen = useSignal(false);
  if (!isRepairable(device) || !me.value) return null;
  if (!mayManageCluster()) return <span class="soft">Ask a cluster admin to repair it.</span>;
  return (
    <>
      <button type="button" class="small" aria-label={`Repair ${device.name}…`} onClick={() => (isOpen.value = true)}>
        Repair…
      </button>
      {isOpen.value && <RepairDialog device={device} onClose={() => (isOpen.value = false)} />}
    </>
  );
}

/** The offers for some GPUs of a host, given by their indexes. */
export function RepairOffers({ node, gpus }: { node: string; gpus: number[] }) {
  const broken = (useDevices(node).value.value ?? []).filter((device) => gpus.includes(device.index) && isRepairable(device));
  return (
    <>
      {broken.slice(0, mayManageCluster() ? undefined : 1).map((device) => (
        <div key={device.uuid}>
          <RepairOffer device={device} /> {mayManageCluster() && broken.length > 1 && `GPU ${device.index}`}
        </div>
      ))}
    </>
  );
}

function RepairDialog({ device, onClose }: { device: Device; onClose: () => void }) {
  const [nodes, devices] = [useNodes(), useDevices(device.node)];
  const node = nodes.value.value?.find(({ id }) => id === device.node);
  const isOnlyServer = node?.role === "server" && nodes.value.value!.filter(({ role }) => role === "server").length === 1;
  return (
    <Dialog title={`Repair ${device.name}`} onClose={onClose}>
      <div class="content">
        <Problem of={nodes.error.value ? nodes : devices} />
        {node && devices.value.value ? (
          <RepairForm device={device} devices={devices.value.value} node={node} isOnlyServer={isOnlyServer} onClose={onClose} />
        ) : (
          <Skeleton width="100%" height={160} />
        )}
      </div>
    </Dialog>
  );
}

interface FormProps {
  device: Device;
  devices: Device[];
  node: Node;
  isOnlyServer: boolean;
  onClose: () => void;
}

function RepairForm({ device, devices, node, isOnlyServer, onClose }: FormProps) {
  const seconds = useSignal(Infinity);
  const allowsReboot = useSignal(false);
  const reboot = allowsReboot.value || needsReboot(device);
  const order = device.repair_order;
  const services = order?.step === "failed" && order.needed_services ? [...(order.stop_services ?? []), ...order.needed_services] : [];
  const runs = runsInTheWay(device, devices, node, reboot);
  const deadline = seconds.value < Infinity && runs.length > 0 ? seconds.value : undefined;
  const repair = async () => {
    const body = { reboot, deadline_seconds: deadline, stop_services: services };
    await bodyOf(api.POST("/berth/v1/devices/{uuid}/repair", { ...paramsOf(device), body }));
    toast(`Started repairing ${device.name}`);
    onClose();
  };
  const flags = [reboot && "--reboot", deadline !== undefined && deadlineFlag(deadline), services.length && `--stop ${quote(services.join())}`];
  return (
    <>
      <p>
        {needsReboot(device)
          ? `This fault requires a reboot. Once ${node.name} has no active runs, berth will reboot it and run a GPU health check.`
          : "Once the GPU is free, berth will reset it and run a health check. Resetting removes any MIG slices."}
        {services.length > 0 && ` ${listOf(services)} will be stopped during the reset.`}
        {reboot && isOnlyServer && ` ${node.name} is the only server, so the cluster will be unavailable while it reboots.`}
      </p>
      {!needsReboot(device) && (
        <label class="check">
          <input type="checkbox" checked={reboot} onChange={() => (allowsReboot.value = !reboot)} />
          Reboot the node if a reset doesn't fix it
        </label>
      )}
      {reboot && !needsReboot(device) && <p class="soft">Runs on other GPUs are only affected if the node reboots.</p>}
      {runs.length === 0 && <Empty>No runs are affected</Empty>}
      {runs.length > 0 && <Deadline seconds={seconds} mayWait />}
      {runs.length > 0 && <Affected runs={runs} deadline={now.value + seconds.value * 1000} />}
      <footer>
        <Command text={["berth admin device repair", quote(device.name ?? device.uuid), ...flags].filter(Boolean).join(" ")} />
        <Action kind="danger" run={repair}>
          Repair {device.name}
        </Action>
      </footer>
    </>
  );
}

/** Ends a repair in progress, or lets runs use a GPU whose repair has failed. */
export function CancelRepair({ device }: { device: Device }) {
  if (!mayManageCluster() || !(isInRepair(device) || device.repair_order?.step === "failed")) return null;
  return (
    <Confirm
      text="Cancel repair…"
      title="Cancel repair?"
      command={`berth admin device repair ${quote(device.name ?? device.uuid)} --cancel`}
      run={() => bodyOf(api.POST("/berth/v1/devices/{uuid}/cancel-repair", paramsOf(device)))}
    >
      The GPU becomes schedulable again unless it still has a fault.
    </Confirm>
  );
}
