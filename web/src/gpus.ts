// The state of GPUs for people.
import type { Tone } from "./components/parts";
import type { Device } from "./model";

interface GpuState {
  tone: Tone;
  text: string;
  /** A sign in the corner, for people who don't see the colours. */
  sign: string;
}

/** Returns how a GPU is doing, for people. */
export function gpuState(device: Device): GpuState {
  if (device.missing) return { tone: "bad", text: "missing", sign: "✕" };
  if (device.severity === "worn") return { tone: "warn", text: "worn", sign: "!" };
  if (device.health === "unhealthy") return { tone: "bad", text: "broken", sign: "✕" };
  switch (device.state) {
    case "stuck":
      return { tone: "bad", text: "stuck: an ended run still holds the GPU", sign: "!" };
    case "releasing":
      return { tone: "warn", text: "being cleaned", sign: "…" };
    case "held":
      return { tone: "busy", text: "in use", sign: "" };
    case "reserved":
      return { tone: "off", text: device.reservation ? `reserved for ${device.reservation}` : "reserved", sign: "res." };
    case "unavailable":
      return { tone: "off", text: device.unaccepted ? "not accepted" : "not offered", sign: "" };
  }
  return { tone: "good", text: "free", sign: "" };
}

/** Returns what is wrong with a GPU, and what an operator can do. Empty: runs can start there. */
export const gpuProblem = (device: Device): string => device.message || device.holders?.find((holder) => holder.stuck)?.message || device.unusable || "";

/** Returns the part of gpuProblem before the advice, for lists. */
export const gpuCause = (device: Device): string => gpuProblem(device).split(": ")[0];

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
