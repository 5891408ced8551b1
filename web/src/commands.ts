// Commands of the command line that do the same as the page.
import { findWorkspace } from "./me";
import type { Instance } from "./model";

/** Returns a text as one word of a shell. */
export const quote = (text: string) => (/^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`);

/** Returns the option that selects a workspace, or an empty text for the default workspace. */
export function workspaceOption(workspace: string): string {
  const found = findWorkspace(workspace);
  return found?.default ? "" : `-w ${quote(found?.slug ?? workspace)}`;
}

/** Returns a command about an instance, such as berth("logs", nb, "-f"). */
export const berth = (verb: string, instance: Instance, rest = "") =>
  ["berth", verb, quote(instance.name), rest, workspaceOption(instance.workspace)].filter(Boolean).join(" ");

/** Returns the command that starts the shell of a container: bash if the image has bash, otherwise sh. */
export const shellCommand = (...args: string[]) => ["/.berth/helper", "sh", ...args];
