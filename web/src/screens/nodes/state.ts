// Describes a node's status in the words that users see.
import type { Tone } from "../../components/badges";
import { inLocalTime, withAdvice } from "../../format";
import type { Node } from "../../model";

interface NodeState {
  tone: Tone;
  text: string;
  /** Why the node is in this state and what happens to its runs. Empty if there's nothing to explain. */
  message: string;
  /** Whether new runs can start on the node. */
  isReady: boolean;
}

const newHardwareMessage =
  "This node has new or changed hardware. A cluster admin must accept it before runs can use it.";

/** Returns the node's status. If several apply, the first one checked below wins. */
export function nodeState(node: Node): NodeState {
  const message = [withAdvice(node), inLocalTime(node.runs_message)].filter(Boolean).join("\n");

  // Builds a state in which the node isn't ready. defaultMessage is used if the server sent no message.
  const state = (tone: Tone, text: string, defaultMessage = "") => ({
    tone,
    text,
    message: message || defaultMessage,
    isReady: false,
  });

  if (node.fenced_at) return state("off", "Fenced");
  if (!node.reachable) return state("bad", "Unreachable");
  if (node.draining) return state("warn", node.runs?.length ? "Draining" : "Drained");
  if (!node.ready) return state("bad", "Not ready");
  if (node.no_runs) return state("off", "Runs disabled", "This node is configured not to accept runs.");
  if (node.cordoned) {
    return state("off", "Cordoned", "No new runs will be scheduled here. Active runs aren't affected.");
  }

  // Runs can start in the remaining states. Only the new hardware is off limits until it's accepted.
  if (node.waiting_hardware) return { tone: "warn", text: "New hardware", message: newHardwareMessage, isReady: true };
  return { ...state("good", "Ready"), isReady: true };
}

/** Returns warnings about the node that don't keep runs from starting on it. */
export const nodeWarnings = ({ facts }: Node): string[] =>
  [
    facts.gpu_source === "simulated" ? "This node's GPUs are simulated." : undefined,
    facts.gpu_message,
    facts.dns_problem?.message,
    facts.weakness,
    facts.capacity_note,
  ].flatMap((text) => text || []);
