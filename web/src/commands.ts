// Builds the CLI commands that the UI shows as the equivalent of its actions.
import { findWorkspace, openWorkspaces } from "./me";
import type { Instance } from "./model";
import { session } from "./session";

const shellSafe = /^[\w@%+=:,./-]+$/;

/** Quotes text, if necessary, so that a shell treats it as one word. */
export function quote(text: string): string {
  if (shellSafe.test(text)) return text;

  const escaped = text.replaceAll("'", `'\\''`);
  return `'${escaped}'`;
}

/** Returns the flag that selects a workspace, or an empty string if the user has only the default workspace. */
export function workspaceOption(workspace: string): string {
  const found = findWorkspace(workspace);
  if (found?.default && openWorkspaces().length === 1) return "";
  return `-w ${quote(found?.slug ?? workspace)}`;
}

/** The fields that determine how a command refers to an instance (a notebook, service or job). */
type Named = Pick<Instance, "name" | "owner" | "needs_id"> & { id?: string };

/**
 * Returns how a command refers to an instance: by ID if the server says that the name isn't enough (needs_id), by name
 * if it's the user's own, and otherwise as owner/name.
 */
export function refOf({ name, owner, id, needs_id }: Named): string {
  if (needs_id && id) return id;
  if (owner === session.value?.user) return name;
  return `${owner}/${name}`;
}

/** Returns a command that acts on an instance, such as berth("logs", notebook, "-f"). */
export function berth(verb: string, instance: Instance, rest = ""): string {
  const words = ["berth", verb, quote(refOf(instance)), rest, workspaceOption(instance.workspace)];
  return words.filter(Boolean).join(" ");
}

/** Returns the command that starts a shell in a container: bash if the image has it, otherwise sh. */
export const shellCommand = (...args: string[]) => ["/.berth/helper", "sh", ...args];

/** The subcommands that depend on a workspace. A CLI test checks this list against the real commands. */
const workspaceCommands = "admin audit|admin ledger|cache|cp|events|exec|get|image|job|keep|key|logs|ls|member|port-forward|project|ps|restart|rm|run|secret|set|share|shell|sleep|ssh|ssh-config|ssh-key|start|stop|sync|top|transfer|ui|up|usage|volume|wait|workspace";

/** Matches "berth " when it's followed by one of workspaceCommands. */
const workspaceCommand = new RegExp("(?<=^|[\\s(`])berth (?=(?:" + workspaceCommands + ")(?![a-z-]))", "g");

/** Adds the flag that selects a workspace to the commands in a server message. */
export function withWorkspace(workspace: string | undefined, message: string | undefined): string {
  const option = workspace && workspaceOption(workspace);
  return (message ?? "").replace(workspaceCommand, (program) => (option ? `berth ${option} ` : program));
}

/**
 * Matches a command and its first argument, as two groups: "berth logs " and "train", for example.
 * internal/message/names.go has the same pattern, and the same tests.
 */
const namedArgument = /\b(berth (?:-w \S+ )?(?:(?:job|volume) )?[a-z-]+ (?:-f |(?:-a )?--array |NAME --volume )?)([\w/-]+)/g;

/** Reports whether argument is an instance's name, or the name of one of its jobs, such as "train-0" or "train_3". */
function refersTo(name: string, argument: string): boolean {
  const withoutIndex = argument.replace(/[-_]\d+$/, "");
  const beforeUnderscore = argument.split("_")[0];
  return [argument, withoutIndex, beforeUnderscore].includes(name);
}

/**
 * Rewrites the commands in text so that they refer to an instance and its jobs as refOf does. For example,
 * "berth logs train_3" becomes "berth logs ana/train_3" if train belongs to another user, ana.
 */
export function withOwner({ name, owner, id, needs_id }: Named, text: string): string {
  return text.replace(namedArgument, (command, words: string, argument: string) => {
    if (!refersTo(name, argument)) return command;

    const suffix = argument.slice(name.length);
    const ref = refOf({ name: argument, owner, needs_id, id: id ? id + suffix : undefined });
    return words + quote(ref);
  });
}

/** Adds an instance's workspace and owner, where needed, to the commands in a server message about it. */
export const about = (instance: Named & { workspace?: string }, text = "") =>
  withWorkspace(instance.workspace, withOwner(instance, text));
