// Builds the CLI command that creates the same instance or job as the form. A draft is what the user has entered in
// the form, keyed by CLI flag.
import { quote } from "../../commands";
import type { Template } from "../../model";
import { joinValues } from "../job/command";
import {
  directoryName,
  type Draft,
  enteredOptions,
  enteredVariables,
  lineOf,
  linesOf,
  type Option,
  sweepOf,
} from "./draft";

/** A command with more characters than this is split into one line per flag. */
const maxLine = 48;

/** Returns the shell command for a draft. Secret variables appear without their values, so the CLI prompts for them. */
export function commandLine(draft: Draft, template: Template | undefined): string {
  const { kind, flags } = draft;
  const isJob = kind === "job";

  const parts = [`berth ${isJob ? "run -d" : "up -d"} ${quote(flags.name?.trim() || "NAME")}`];
  const addFlag = (name: string, value: string | undefined) => parts.push(...flag(name, value));

  addFlag("workspace", flags.workspace);
  const usesDefaultTemplate = isJob && flags.template === "job";
  if (!usesDefaultTemplate) addFlag("template", flags.template);

  const secretVariables = (template?.variables ?? []).filter(({ type }) => type === "secret");
  const secretNames = new Set(secretVariables.map(({ name }) => name));
  for (const [name, value] of Object.entries(enteredVariables(draft, template))) {
    addFlag("var", secretNames.has(name) ? name : `${name}=${value}`);
  }

  for (const option of enteredOptions(draft)) {
    parts.push(...optionFlags(option, flags[option.flag]));
  }
  for (const { name, values } of sweepOf(draft)) {
    addFlag("sweep", `${name}=${joinValues(values, ",")}`);
  }

  // The form has dedicated code for these flags, so enteredOptions doesn't return them.
  for (const name of ["lifetime", "restart", "volume", "gang"]) {
    addFlag(name, flags[name]);
  }
  if (flags.code) addFlag("upload", directoryName(flags["code-path"]));

  // This is the command to run in the container.
  const jobCommand = lineOf(draft, template);
  if (jobCommand) parts.push(`-- ${quote(jobCommand)}`);

  const oneLine = parts.join(" ");
  const command = oneLine.length > maxLine ? parts.join(" \\\n  ") : oneLine;
  if (!flags["code-instance"]) return command;

  // Code from an instance must be copied to the user's computer before it can be uploaded.
  const source = `${flags["code-instance"]}:${flags["code-path"]}`;
  return `berth cp ${quote(source)} .\n${command}`;
}

/** Returns a list with one flag, or an empty list if there is no value. */
const flag = (name: string, value: string | undefined) => (value ? [`--${name} ${quote(value)}`] : []);

/** Returns the flags that set an option to the text that the user entered. */
function optionFlags({ flag: name, type, unit }: Option, text: string): string[] {
  // An option with a two-word name, such as "access web", becomes --access web=WHO.
  const [, subject] = name.split(" ");
  if (subject) return flag("access", `${subject}=${text}`);

  if (type === "array") return linesOf(text).flatMap((line) => flag(name, line));
  if (type === "boolean") return [`--${name}=${text}`];

  const suffix = unit === "MiB" ? "GiB" : ""; // the form takes sizes in GiB
  return flag(name, text.trim() + suffix);
}
