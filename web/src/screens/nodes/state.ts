// How a host is doing, for people.
import type { Tone } from "../../components/badges";
import { inLocalTime } from "../../format";
import type { Node } from "../../model";

interface NodeState {
  tone: Tone;
  text: string;
  /** Why the host has this state, and what happens to its runs. Empty if all is well. */
  message: string;
  /** Whether new runs can start on the host. */
  isReady: boolean;
}

const waitingMessage = "The node reports new or changed hardware, which gets no runs until a cluster administrator accepts it.";

export function nodeState(node: Node): NodeState {
  const message = inLocalTime([node.message, node.runs_message].filter(Boolean).join("; "));
  const state = (tone: Tone, text: string, standard = "") => ({ tone, text, message: message || standard, isReady: false });
  if (node.fenced_at) return state("off", "Fenced");
  if (!node.reachable) return state("bad", "Unreachable");
  if (node.draining) return state("warn", node.runs?.length ? "Draining" : "Drained");
  if (!node.ready) return state("bad", "Not ready");
  if (node.no_runs) return state("off", "Runs off", "This node is set to take no runs.");
  if (node.cordoned) return state("off", "Cordoned", "New runs don't start on this node. Current runs continue.");
  if (node.waiting_hardware) return { tone: "warn", text: "New hardware", message: waitingMessage, isReady: true };
  return { ...state("good", "Ready"), isReady: true };
}

/** What a person should know about the host although runs can start there. */
export const nodeWarnings = ({ facts }: Node): string[] =>
  [
    facts.gpu_source === "simulated" ? "The GPUs of this node are simulated: there is no hardware behind them." : undefined,
    facts.gpu_message,
    facts.dns_problem?.message,
    facts.weakness,
    facts.capacity_note && `This node ${facts.capacity_note}.`,
  ].flatMap((text) => text || []);
