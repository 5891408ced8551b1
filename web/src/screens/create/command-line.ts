// The command that creates the same instance or job as the form.
import { quote } from "../../commands";
import type { Template } from "../../model";
import { joinValues } from "../job/command";
import { directoryName, type Draft, enteredOptions, enteredVariables, lineOf, linesOf, type Option, sweepOf } from "./draft";

/** The longest command on a single line. */
const maxLine = 48;

/** Returns a command for a shell, without the values of secret variables: berth asks for them. */
export function commandLine(draft: Draft, template: Template | undefined): string {
  const { kind, flags } = draft;
  const isJob = kind === "job";
  const secret = new Set((template?.variables ?? []).filter(({ type }) => type === "secret").map(({ name }) => name));
  const line = lineOf(draft, template);
  const words: string[] = [
    `berth ${isJob ? "run -d" : "up -d"} ${quote(flags.name?.trim() || "NAME")}`,
    ...flag("workspace", flags.workspace),
    ...(isJob && flags.template === "job" ? [] : flag("template", flags.template)),
    ...Object.entries(enteredVariables(draft, template)).flatMap(([name, value]) =>
      flag("var", secret.has(name) ? name : `${name}=${value}`),
    ),
    ...enteredOptions(draft).flatMap((option) => optionWords(option, flags[option.flag])),
    ...sweepOf(draft).flatMap(({ name, values }) => flag("sweep", `${name}=${joinValues(values, ",")}`)),
    ...["lifetime", "restart", "volume", "gang"].flatMap((name) => flag(name, flags[name])),
    ...flag("upload", flags.code && directoryName(flags["code-path"])),
    ...(line ? [`-- ${quote(line)}`] : []),
  ];
  const command = words.join(" ");
  const copy = flags["code-instance"] ? `berth cp ${quote(`${flags["code-instance"]}:${flags["code-path"]}`)} .\n` : "";
  return copy + (command.length > maxLine ? words.join(" \\\n  ") : command);
}

const flag = (name: string, value: string | undefined) => (value ? [`--${name} ${quote(value)}`] : []);

function optionWords({ flag: name, type, unit }: Option, text: string): string[] {
  const [, subject] = name.split(" "); // "access web" is --access web=WHO
  if (subject) return flag("access", `${subject}=${text}`);
  if (type === "array") return linesOf(text).flatMap((line) => flag(name, line));
  if (type === "boolean") return [`--${name}=${text}`];
  return flag(name, text.trim() + (unit === "MiB" ? "GiB" : ""));
}
