// Commands of the command line that do the same as the page.
import { findWorkspace, openWorkspaces } from "./me";
import type { Instance } from "./model";
import { session } from "./session";

/** Returns a text as one word of a shell. */
export const quote = (text: string) => (/^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`);

/** Returns the option that selects a workspace, or an empty text if the user has only the default workspace. */
export function workspaceOption(workspace: string): string {
  const found = findWorkspace(workspace);
  return found?.default && openWorkspaces().length === 1 ? "" : `-w ${quote(found?.slug ?? workspace)}`;
}

type Named = Pick<Instance, "name" | "owner" | "needs_id"> & { id?: string };

/** Returns the name of an instance in a command. That of a colleague has its owner, and one that several repositories use becomes the ID. */
export const refOf = ({ name, owner, id, needs_id }: Named) => (needs_id && id ? id : owner === session.value?.user ? name : `${owner}/${name}`);

/** Returns a command about an instance, such as berth("logs", nb, "-f"). */
export const berth = (verb: string, instance: Instance, rest = "") =>
  ["berth", verb, quote(refOf(instance)), rest, workspaceOption(instance.workspace)].filter(Boolean).join(" ");

/** Returns the command that starts the shell of a container: bash if the image has bash, otherwise sh. */
export const shellCommand = (...args: string[]) => ["/.berth/helper", "sh", ...args];

/** The commands that depend on a workspace. A test of the command line compares the list with the real commands. */
const workspaceCommands = "admin audit|admin ledger|cache|cp|events|exec|get|image|job|keep|key|logs|ls|member|port-forward|project|ps|restart|rm|run|secret|set|share|shell|ssh|ssh-config|ssh-key|start|stop|sync|top|transfer|ui|up|usage|volume|wait|workspace";
const workspaceCommand = new RegExp("(?<=^|[\\s(`])berth (?=(?:" + workspaceCommands + ")(?![a-z-]))", "g");

/** Adds the workspace of an object to the commands in a message of the server about this object. */
export function withWorkspace(workspace: string | undefined, message: string | undefined): string {
  const option = workspace && workspaceOption(workspace);
  return (message ?? "").replace(workspaceCommand, (program) => (option ? `berth ${option} ` : program));
}

/** Matches a command and its first argument. cmd/berth/cli/advice.go has the same pattern, and the same tests. */
const namedArgument = /\b(berth (?:-w \S+ )?(?:(?:job|volume) )?[a-z-]+ (?:-f |(?:-a )?--array |NAME --volume )?)([\w/-]+)/g;

/** Adds the owner of a colleague's instance to the commands in a text, also to the names of the jobs of an array or a gang. */
export const withOwner = ({ name, owner, id, needs_id }: Named, text: string) =>
  text.replace(namedArgument, (command, words: string, argument: string) =>
    [argument, argument.replace(/[-_]\d+$/, ""), argument.split("_")[0]].includes(name)
      ? words + quote(refOf({ name: argument, owner, needs_id, id: id && id + argument.slice(name.length) }))
      : command,
  );

/** Completes the commands in a message of the server about an instance: with its workspace, and with the owner of a colleague's instance. */
export const about = (instance: Named & { workspace?: string }, text = "") =>
  withWorkspace(instance.workspace, withOwner(instance, text));
