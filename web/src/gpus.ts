// Describes the state of GPUs for display.
//
// A run is a container that holds GPUs. A drain takes a GPU out of use: new runs avoid the GPU, and the runs that
// already hold it are stopped at a deadline. A MIG slice is a part of a GPU, and is listed as a device of its own.
import type { Tone } from "./components/badges";
import { inLocalTime, when, withAdvice } from "./format";
import type { Device } from "./model";

interface GpuState {
  tone: Tone;
  text: string;
  /** A symbol for the corner of the GPU's tile, for people who can't tell the colors apart. */
  sign: string;
}

/** Returns the label, color and symbol for a GPU's state. Repairs and health problems take precedence. */
export function gpuState(device: Device): GpuState {
  if (isInRepair(device)) return { tone: "warn", text: "repairing", sign: "repair" };
  if (device.missing) return { tone: "bad", text: "missing", sign: "✕" };
  if (device.severity === "single_gpu_only") return { tone: "warn", text: "single-GPU runs only", sign: "!" };
  if (device.reason === "checking") return { tone: "off", text: "running health check", sign: "…" };
  if (device.severity === "worn") return { tone: "warn", text: "degraded", sign: "!" };
  if (device.health === "unhealthy") return { tone: "bad", text: "unhealthy", sign: "✕" };

  switch (device.state) {
    case "stuck":
      return { tone: "bad", text: "stuck (not released by a finished run)", sign: "!" };
    case "releasing":
      return { tone: "warn", text: "cleaning up", sign: "…" };
    case "held":
      return { tone: "busy", text: "in use", sign: "" };
    case "reserved": {
      const text = device.reservation ? `reserved for ${device.reservation}` : "reserved";
      return { tone: "off", text, sign: "res." };
    }
    case "unavailable":
      if (device.reason === "repair_failed") return { tone: "bad", text: "repair failed", sign: "✕" };
      if (device.drains) return { tone: "off", text: "drained", sign: "drain" };
      return { tone: "off", text: device.unaccepted ? "not accepted" : "unavailable", sign: "" };
  }

  return { tone: "good", text: "free", sign: "" };
}

const finalRepairSteps = ["succeeded", "failed", "canceled"];

/** Reports whether a repair was requested for a GPU and hasn't finished yet. */
export const isInRepair = ({ repair_order: order }: Device) => !!order && !finalRepairSteps.includes(order.step);

export type GpuDrain = NonNullable<Device["drains"]>[number];

/** Returns a GPU's drains. Those that a repair created are left out, because its progress is shown instead. */
export const drainsOf = (device: Device): GpuDrain[] => (device.drains ?? []).filter((drain) => !drain.repair_of);

/** Reports whether a drain has a deadline that is still ahead, and that comes before the drain expires. */
function willStopRuns(drain: GpuDrain): boolean {
  if (!drain.deadline || drain.deadline_passed) return false;

  const expiresFirst = !!drain.until && Date.parse(drain.until) <= Date.parse(drain.deadline);
  return !expiresFirst;
}

function describeDrain(drain: GpuDrain, inUse: boolean): string {
  const owner = drain.source ? `${drain.by} (${drain.source})` : drain.by;
  const until = drain.until ? ` until ${when(drain.until)}` : "";
  const reason = drain.reason ? `: ${drain.reason}` : "";
  const deadline = inUse && willStopRuns(drain) ? `. Current runs can continue until ${when(drain.deadline)}` : "";
  return `drained by ${owner} since ${when(drain.since)}${until}${reason}${deadline}`;
}

/** Returns the notes to show in addition to gpuProblem: a repair in progress, drains and notices. */
export function gpuRemarks(device: Device, omitAdvice = false): string[] {
  const remarks: string[] = [];
  if (isInRepair(device)) {
    const { by, message } = device.repair_order!;
    remarks.push(`repair requested by ${by}: ${inLocalTime(message)}`);
  }

  const inUse = !!device.holders?.length;
  for (const drain of drainsOf(device)) {
    remarks.push(describeDrain(drain, inUse));
  }

  for (const notice of device.notices ?? []) {
    remarks.push(omitAdvice ? inLocalTime(notice.cause ?? notice.message) : withAdvice(notice));
  }

  return remarks;
}

/** Names the host processes that share a GPU with runs, such as a desktop, or returns "" if there are none. */
export const gpuTolerated = ({ tolerated }: Device): string =>
  tolerated?.length ? `also used by host processes: ${tolerated.join(", ")}` : "";

/** Returns the object that describes a GPU's problem: the GPU if it has a message, or else a run stuck on it. */
function problemSource(device: Device) {
  if (device.message) return device;
  return device.holders?.find(({ stuck }) => stuck);
}

/** Returns what is wrong with a GPU and what an operator can do about it, or "" if nothing is wrong. */
export function gpuProblem(device: Device): string {
  const coveredByRemarks = device.reason === "drained" && (isInRepair(device) || drainsOf(device).length > 0);
  if (coveredByRemarks) return "";

  return withAdvice(problemSource(device) ?? {}) || inLocalTime(device.unusable);
}

/** Returns gpuProblem without the advice, for use in lists. */
export function gpuCause(device: Device): string {
  const problem = gpuProblem(device);
  if (!problem) return "";
  return inLocalTime(problemSource(device)?.cause ?? problem);
}

/** Returns the GPUs of a node that need attention. A MIG slice is left out if its parent GPU is listed. */
export function brokenGpus(devices: Device[]): Device[] {
  const broken = devices.filter((device) => gpuState(device).tone === "bad");
  const hasBrokenParent = (device: Device) => broken.some(({ uuid }) => uuid === device.parent);
  return sortGpus(broken.filter((device) => !hasBrokenParent(device)));
}

/** Returns the index of a GPU. For a MIG slice, the parent GPU's index comes first, as in "1:0". */
export function gpuIndex(device: Device, devices: Device[]): string {
  const parent = device.parent && devices.find(({ uuid }) => uuid === device.parent);
  return parent ? `${parent.index}:${device.index}` : String(device.index);
}

/** Says where a run is or was, such as "GPU 0, 1 on gpu-1". A node has no name once it's removed from the cluster. */
export function gpuLocation(indexes: (string | number)[] | undefined, nodeName = "removed node"): string {
  return indexes ? `GPU ${indexes.join(", ")} on ${nodeName}` : nodeName;
}

/** Returns the GPUs sorted by index, with MIG slices after their parent GPU. */
export function sortGpus(devices: Device[]): Device[] {
  const indexes = new Map(devices.map((device) => [device, gpuIndex(device, devices)]));
  return devices.toSorted((a, b) => indexes.get(a)!.localeCompare(indexes.get(b)!, "en", { numeric: true }));
}
