// Repairing a broken GPU, which means resetting it or rebooting its node. Cluster admins see a button and a dialog, and
// everyone else is told to ask an admin.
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
import { canManageCluster, me } from "../../me";
import type { Device, Node } from "../../model";
import { Affected, Deadline, deadlineFlag } from "./drain";
import { isRepairable, needsReboot, runsInTheWay } from "./repair-effect";

const paramsOf = ({ uuid }: Device) => ({ params: { path: { uuid } } });

/** Offers to repair a GPU. Renders nothing if the GPU doesn't need a repair. */
export function RepairOffer({ device }: { device: Device }) {
  const isOpen = useSignal(false);
  if (!isRepairable(device) || !me.value) return null;
  if (!canManageCluster()) return <span class="soft">Ask a cluster admin to repair it.</span>;

  return (
    <>
      <button type="button" class="small" aria-label={`Repair ${device.name}…`} onClick={() => (isOpen.value = true)}>
        Repair…
      </button>
      {isOpen.value && <RepairDialog device={device} onClose={() => (isOpen.value = false)} />}
    </>
  );
}

/** Offers to repair several of a node's GPUs. node is the node's ID, and gpus holds the GPUs' indexes. */
export function RepairOffers({ node, gpus }: { node: string; gpus: number[] }) {
  const devices = useDevices(node).value.value ?? [];
  const broken = devices.filter((device) => gpus.includes(device.index) && isRepairable(device));

  // Users who aren't admins only need to be told once to ask one.
  const shown = canManageCluster() ? broken : broken.slice(0, 1);

  return (
    <>
      {shown.map((device) => (
        <div key={device.uuid}>
          <RepairOffer device={device} /> {canManageCluster() && broken.length > 1 && `GPU ${device.index}`}
        </div>
      ))}
    </>
  );
}

function RepairDialog({ device, onClose }: { device: Device; onClose: () => void }) {
  const nodes = useNodes();
  const devices = useDevices(device.node);

  const allNodes = nodes.value.value ?? [];
  const node = allNodes.find(({ id }) => id === device.node);
  const servers = allNodes.filter(({ role }) => role === "server");
  const isOnlyServer = node?.role === "server" && servers.length === 1;

  return (
    <Dialog title={`Repair ${device.name}`} onClose={onClose}>
      <div class="content">
        <Problem of={nodes.error.value ? nodes : devices} />
        {node && devices.value.value ? (
          <RepairForm
            device={device}
            devices={devices.value.value}
            node={node}
            isOnlyServer={isOnlyServer}
            onClose={onClose}
          />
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

/**
 * Returns the services to stop during the reset. There are none unless the last repair failed and reported services
 * that need to be stopped. Those are added to the services that it had already been asked to stop.
 */
function servicesToStop({ repair_order: lastRepair }: Device): string[] {
  if (lastRepair?.step !== "failed" || !lastRepair.needed_services) return [];
  return [...(lastRepair.stop_services ?? []), ...lastRepair.needed_services];
}

function RepairForm({ device, devices, node, isOnlyServer, onClose }: FormProps) {
  // How long runs have to finish before they're stopped. Infinity means the repair waits for them indefinitely.
  const seconds = useSignal(Infinity);
  const allowsReboot = useSignal(false);

  const reboot = allowsReboot.value || needsReboot(device);
  const services = servicesToStop(device);
  const runs = runsInTheWay(device, devices, node, reboot);
  const hasDeadline = seconds.value < Infinity && runs.length > 0;
  const deadline = hasDeadline ? seconds.value : undefined;

  const repair = async () => {
    const body = { reboot, deadline_seconds: deadline, stop_services: services };
    await bodyOf(api.POST("/berth/v1/devices/{uuid}/repair", { ...paramsOf(device), body }));
    toast(`Started repairing ${device.name}`);
    onClose();
  };

  const command = [
    "berth admin device repair",
    quote(device.name ?? device.uuid),
    reboot && "--reboot",
    deadline !== undefined && deadlineFlag(deadline),
    services.length > 0 && `--stop ${quote(services.join())}`,
  ]
    .filter(Boolean)
    .join(" ");
  const causesOutage = reboot && isOnlyServer;

  return (
    <>
      <p>
        {needsReboot(device)
          ? `This fault requires a reboot. Once ${node.name} has no active runs, berth will reboot it and run a GPU health check.`
          : "Once the GPU is free, berth will reset it and run a health check. Resetting removes any MIG slices."}
        {services.length > 0 && ` ${listOf(services)} will be stopped during the reset.`}
        {causesOutage && ` ${node.name} is the only server, so the cluster will be unavailable while it reboots.`}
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
        <Command text={command} />
        <Action kind="danger" run={repair}>
          Repair {device.name}
        </Action>
      </footer>
    </>
  );
}

/** A button that cancels a repair in progress, or puts a GPU back in service after a failed repair. */
export function CancelRepair({ device }: { device: Device }) {
  if (!canManageCluster()) return null;

  const canCancel = isInRepair(device) || device.repair_order?.step === "failed";
  if (!canCancel) return null;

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
