// The state of GPUs for people.
// A drain takes a GPU out of use: new runs avoid the GPU, and the runs that hold the GPU are stopped at a deadline.
import type { Tone } from "./components/badges";
import { inLocalTime, when, withAdvice } from "./format";
import type { Device } from "./model";

interface GpuState {
  tone: Tone;
  text: string;
  /** A sign in the corner, for people who don't see the colours. */
  sign: string;
}

/** Returns how a GPU is doing, for people. */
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
    case "reserved":
      return { tone: "off", text: device.reservation ? `reserved for ${device.reservation}` : "reserved", sign: "res." };
    case "unavailable":
      if (device.reason === "repair_failed") return { tone: "bad", text: "repair failed", sign: "✕" };
      if (device.drains) return { tone: "off", text: "drained", sign: "drain" };
      return { tone: "off", text: device.unaccepted ? "not accepted" : "unavailable", sign: "" };
  }
  return { tone: "good", text: "free", sign: "" };
}

export const isInRepair = ({ repair_order: order }: Device) => !!order && !["succeeded", "failed", "canceled"].includes(order.step);

export type GpuDrain = NonNullable<Device["drains"]>[number];

/** Returns the drains of operators and programs. A repair shows its own progress instead of its drain. */
export const drainsOf = (device: Device): GpuDrain[] => (device.drains ?? []).filter((drain) => !drain.repair_of);

function describeDrain(drain: GpuDrain, isHeld: boolean): string {
  const owner = drain.source ? `${drain.by} (${drain.source})` : drain.by;
  const stopsRuns = isHeld && drain.deadline && !drain.deadline_passed && !(Date.parse(drain.until ?? "") <= Date.parse(drain.deadline));
  const until = drain.until ? ` until ${when(drain.until)}` : "";
  const reason = drain.reason ? `: ${drain.reason}` : "";
  const deadline = stopsRuns ? `. Current runs can continue until ${when(drain.deadline)}` : "";
  return `drained by ${owner} since ${when(drain.since)}${until}${reason}${deadline}`;
}

/** Returns what a person should know besides gpuProblem: a running repair, drains, and notices. isShort leaves advice out. */
export function gpuRemarks(device: Device, isShort = false): string[] {
  return [
    ...(isInRepair(device) ? [`repair requested by ${device.repair_order!.by}: ${inLocalTime(device.repair_order!.message)}`] : []),
    ...drainsOf(device).map((drain) => describeDrain(drain, !!device.holders?.length)),
    ...(device.notices ?? []).map((notice) => (isShort ? inLocalTime(notice.cause ?? notice.message) : withAdvice(notice))),
  ];
}

/** Names the processes of the host that use a GPU beside runs, such as a desktop. Empty: there are none. */
export const gpuTolerated = ({ tolerated }: Device): string =>
  tolerated?.length ? `also used by host processes: ${tolerated.join(", ")}` : "";

/** Returns what is wrong with a GPU, and what an operator can do. Empty: nothing is wrong. */
export const gpuProblem = (device: Device): string =>
  device.reason === "drained" && (isInRepair(device) || drainsOf(device).length > 0)
    ? "" // gpuRemarks has the text
    : withAdvice(device.message ? device : (device.holders?.find(({ stuck }) => stuck) ?? {})) || inLocalTime(device.unusable);

/** Returns the part of gpuProblem before the advice, for lists. */
export const gpuCause = (device: Device): string =>
  gpuProblem(device) && inLocalTime((device.message ? device : device.holders?.find(({ stuck }) => stuck))?.cause ?? gpuProblem(device));

/** Returns the GPUs of a host that need attention. A MIG slice isn't in the list if its GPU is. */
export function brokenGpus(devices: Device[]): Device[] {
  const broken = devices.filter((device) => gpuState(device).tone === "bad");
  return sortGpus(broken.filter((device) => !broken.some(({ uuid }) => uuid === device.parent)));
}

/** Returns the index of a GPU. A MIG slice also has the index of its GPU, such as "1:0". */
export function gpuIndex(device: Device, all: Device[]): string {
  const whole = device.parent && all.find(({ uuid }) => uuid === device.parent);
  return whole ? `${whole.index}:${device.index}` : String(device.index);
}

/** Returns GPUs in the order of their indexes, and MIG slices after their GPU. */
export function sortGpus(devices: Device[]): Device[] {
  const indexes = new Map(devices.map((device) => [device, gpuIndex(device, devices)]));
  return devices.toSorted((a, b) => indexes.get(a)!.localeCompare(indexes.get(b)!, "en", { numeric: true }));
}
