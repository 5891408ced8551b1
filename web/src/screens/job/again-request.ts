// Converts between a job and the fields of the "Rerun…" form, which submits a modified copy of the job.
//
// The job can be an array of similar jobs. An array is defined by its indexes, by a sweep (parameters that each have
// a list of values), or by both.
import { quote, refOf, workspaceOption } from "../../commands";
import { flagSize, withDecimalPoint } from "../../format";
import type { Instance } from "../../model";
import type { components } from "../../native.gen";
import { commandOf, joinValues, lineOf, splitValues } from "./command";

export type AgainRequest = components["schemas"]["AgainRequest"];

const microPerUsd = 1e6;

/**
 * The resources that the form can change. For each one:
 * - factor converts the form's unit to the API's.
 * - zero is the text that the form shows for a value of 0.
 * - flag formats a value as a CLI flag.
 */
export const amounts = [
  {
    field: "cpu_milli",
    label: "CPUs",
    factor: 1000,
    zero: "auto",
    flag: (value: number) => `--cpus ${value / 1000 || "auto"}`,
  },
  {
    field: "memory_mib",
    label: "Memory (GiB)",
    factor: 1024,
    zero: "auto",
    flag: (value: number) => `--memory ${value ? flagSize(value) : "auto"}`,
  },
  {
    field: "storage_mib",
    label: "Storage (GiB)",
    factor: 1024,
    zero: "0",
    flag: (value: number) => `--storage ${flagSize(value)}`,
  },
] as const;

/** Returns the form's initial values, keyed by input name. */
export function textsOf(job: Instance, command: string[]): Record<string, string> {
  const texts: Record<string, string> = {
    name: "",
    command: lineOf(command),
    indexes: job.job_array?.indexes ?? "",
    gpus: String(job.resources.gpu_count ?? 0),
    budget: job.budget_micro_usd ? String(job.budget_micro_usd / microPerUsd) : "",
  };

  for (const { field, factor, zero } of amounts) {
    const value = (job.resources[field] ?? 0) / factor;
    const rounded = Number(value.toFixed(3));
    texts[field] = rounded ? String(rounded) : zero;
  }
  for (const { name, values } of job.job_array?.sweep ?? []) {
    texts[`sweep.${name}`] = joinValues(values);
  }

  return texts;
}

/**
 * Returns the API request, the equivalent CLI command (line), and the first validation error (mistake), if any.
 * command is the job's original command, and changed holds the text of each edited input, keyed by input name.
 */
export function requestOf(job: Instance, command: string[], changed: Record<string, string>) {
  const request: AgainRequest = { resources: {} };
  const flags: string[] = [];
  let mistake = "";

  // parseAmount converts a positive number to the API's unit, and records a mistake for anything else.
  const parseAmount = (label: string, text: string, factor: number) => {
    const value = Math.round(Number(withDecimalPoint(text)) * factor);
    const isValid = value > 0 && Number.isSafeInteger(value);
    if (!isValid) mistake ||= `${label} must be a number greater than 0.`;
    return value || 0;
  };

  if (changed.name?.trim()) {
    request.name = changed.name.trim();
    flags.push(`--name ${quote(request.name)}`);
  }

  // The request always describes the whole array, but the command line only needs the changes.
  const sweep = job.job_array?.sweep?.map(({ name, values }) => {
    const text = changed[`sweep.${name}`];
    if (text === undefined) return { name, values };

    const newValues = splitValues(text);
    if (!newValues.length) mistake ||= `${name} needs at least one value.`;

    const assignment = `${name}=${joinValues(newValues, ",")}`;
    flags.push(`--sweep ${quote(assignment)}`);
    return { name, values: newValues };
  });
  if (job.job_array) {
    const indexes = changed.indexes ?? job.job_array.indexes;
    request.job_array = { sweep, indexes: indexes?.replaceAll(" ", "") };
  }
  if (changed.indexes !== undefined) flags.push(`--array ${quote(request.job_array!.indexes!)}`);

  if (changed.gpus) {
    request.resources!.gpu_count = Number(changed.gpus);
    flags.push(`--gpus ${request.resources!.gpu_count}`);
  }

  for (const { field, label, factor, zero, flag } of amounts) {
    const text = changed[field];
    if (text === undefined) continue;

    const isAuto = zero === "auto" && text.trim() === zero;
    const value = isAuto ? 0 : parseAmount(label, text, factor);
    request.resources![field] = value;
    flags.push(flag(value));
  }

  if (changed.budget !== undefined) {
    // A blank input sends null, which means no budget.
    const budget = changed.budget.trim() ? parseAmount("Budget", changed.budget, microPerUsd) : null;
    request.budget_micro_usd = budget;
    flags.push(`--budget ${budget ? budget / microPerUsd : "none"}`);
  }

  if (changed.command !== undefined) {
    if (!changed.command.trim()) mistake ||= "Enter a command.";
    request.command = commandOf(changed.command, command);

    // If commandOf wrapped the line in berth's own shell, the CLI takes the original line as a single argument.
    const isShellLine = request.command[0] === "/.berth/helper" && lineOf(request.command) === changed.command;
    const words = isShellLine ? [changed.command] : request.command;
    flags.push("--", ...words.map(quote));
  }

  const parts = ["berth run -d --like", quote(refOf(job)), workspaceOption(job.workspace), ...flags];
  return { request, line: parts.filter(Boolean).join(" "), mistake };
}
