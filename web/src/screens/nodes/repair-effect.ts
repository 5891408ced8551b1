// Which GPUs can be repaired, and which runs are in the way of a repair.
import { gpuState, isInRepair } from "../../gpus";
import type { Device, Node } from "../../model";

/** Reports whether a GPU has a fault that a repair may end. A MIG slice is repaired with its GPU. */
export const isRepairable = (device: Device) =>
  !device.parent && !device.replaced_by && !isInRepair(device) && (gpuState(device).tone === "bad" || !!device.repair);

/** Reports whether a GPU has a fault that no reset ends. */
export const needsReboot = ({ missing, repair }: Device) => !!missing || repair === "reboot";

/** The major compute capability (Ampere) from which on a GPU with NVLinks can be reset alone. */
const firstSeparateReset = 8;

/** Returns the UUIDs of the GPUs that are reset together, as ResetGroup of the server does. */
function resetGroup({ uuid, cuda_compute_capability: capability }: Device, { links }: Node): Set<string> {
  const group = new Set([uuid]);
  if (!(parseInt(capability ?? "") < firstSeparateReset)) return group;
  // The loop also visits the GPUs that it adds.
  for (const gpu of group) for (const { a, b, nvlink } of links ?? []) if (nvlink && [a, b].includes(gpu)) group.add(a).add(b);
  return group;
}

/** Returns the runs that must end before a repair. devices are those of the host. */
export function runsInTheWay(device: Device, devices: Device[], node: Node, mayReboot: boolean) {
  const group = resetGroup(device, node);
  const holders = devices.filter(({ uuid, parent }) => group.has(parent || uuid)).flatMap(({ holders }) => holders ?? []);
  return (node.runs ?? []).filter(({ run }) => mayReboot || holders.some((holder) => holder.run === run && !holder.stuck));
}
