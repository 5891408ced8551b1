// Which GPUs can be repaired, and which runs have to finish first. A repair resets the GPU or reboots its node.
// device.repair names the kind of repair that a GPU's fault calls for, if any.
import { gpuState, isInRepair } from "../../gpus";
import type { Device, Node } from "../../model";

/** Reports whether a GPU has a fault that a repair might fix. A MIG slice is repaired through its parent GPU. */
export function isRepairable(device: Device): boolean {
  if (device.parent || device.replaced_by || isInRepair(device)) return false;
  return gpuState(device).tone === "bad" || !!device.repair;
}

/** Reports whether a GPU has a fault that a reset can't fix. */
export const needsReboot = ({ missing, repair }: Device) => !!missing || repair === "reboot";

/** Ampere's major compute capability. Starting with Ampere, a GPU with NVLinks can be reset on its own. */
const ampere = 8;

/** Returns the UUIDs of the GPUs that have to be reset together. It mirrors the server's ResetGroup. */
function resetGroup({ uuid, cuda_compute_capability: capability }: Device, { links }: Node): Set<string> {
  const group = new Set([uuid]);
  const isBeforeAmpere = parseInt(capability ?? "") < ampere;
  if (!isBeforeAmpere) return group;

  // Follow NVLinks transitively: iterating over a Set also visits the items added along the way.
  for (const gpu of group) {
    for (const { a, b, nvlink } of links ?? []) {
      if (nvlink && (a === gpu || b === gpu)) {
        group.add(a);
        group.add(b);
      }
    }
  }
  return group;
}

/**
 * Returns the runs that must finish before device can be repaired. devices lists all of the node's devices, and
 * allowsReboot says whether the repair is allowed to reboot the node.
 */
export function runsInTheWay(device: Device, devices: Device[], node: Node, allowsReboot: boolean) {
  // A run blocks the reset if it holds one of the GPUs being reset, or a MIG slice of one. The repair doesn't wait for
  // runs that are stuck.
  const group = resetGroup(device, node);
  const holders = devices
    .filter(({ uuid, parent }) => group.has(parent || uuid))
    .flatMap(({ holders }) => holders ?? []);
  const blocksReset = (run: string | undefined) => holders.some((holder) => holder.run === run && !holder.stuck);

  // A reboot affects every run on the node.
  return (node.runs ?? []).filter(({ run }) => allowsReboot || blocksReset(run));
}
