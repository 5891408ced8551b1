// Converts between a job and the texts of the form "Rerun…", which submits a changed copy of the job.
import { quote, refOf, workspaceOption } from "../../commands";
import { flagSize, withDecimalPoint } from "../../format";
import type { Instance } from "../../model";
import type { components } from "../../native.gen";
import { commandOf, joinValues, lineOf, splitValues } from "./command";

export type AgainRequest = components["schemas"]["AgainRequest"];

/** The resources that the form can change, with the factor from the unit of the form to the unit of the API. */
export const amounts = [
  { field: "cpu_milli", label: "CPUs", factor: 1000, zero: "auto", flag: (value: number) => `--cpus ${value / 1000 || "auto"}` },
  { field: "memory_mib", label: "Memory (GiB)", factor: 1024, zero: "auto", flag: (value: number) => `--memory ${value ? flagSize(value) : "auto"}` },
  { field: "storage_mib", label: "Storage (GiB)", factor: 1024, zero: "0", flag: (value: number) => `--storage ${flagSize(value)}` },
] as const;

/** Returns the texts of the form, by the names of its inputs. */
export function textsOf(job: Instance, command: string[]): Record<string, string> {
  return {
    name: "",
    command: lineOf(command),
    indexes: job.job_array?.indexes ?? "",
    gpus: String(job.resources.gpu_count ?? 0),
    budget: job.budget_micro_usd ? String(job.budget_micro_usd / 1e6) : "",
    ...Object.fromEntries(amounts.map(({ field, factor, zero }) => [field, String(Number(((job.resources[field] ?? 0) / factor).toFixed(3)) || zero)])),
    ...Object.fromEntries((job.job_array?.sweep ?? []).map(({ name, values }) => [`sweep.${name}`, joinValues(values)])),
  };
}

/** Returns the request for the changed texts, the command line that does the same, and the first mistake. */
export function requestOf(job: Instance, command: string[], changed: Record<string, string>) {
  const request: AgainRequest = { resources: {} };
  const flags: string[] = [];
  let mistake = "";
  const numberOf = (label: string, text: string, factor: number) => {
    const value = Math.round(Number(withDecimalPoint(text)) * factor);
    if (!(value > 0) || !Number.isSafeInteger(value)) mistake ||= `${label} must be a number greater than 0.`;
    return value || 0;
  };
  if (changed.name?.trim()) {
    request.name = changed.name.trim();
    flags.push(`--name ${quote(request.name)}`);
  }
  const sweep = job.job_array?.sweep?.map(({ name, values }) => {
    if (changed[`sweep.${name}`] === undefined) return { name, values };
    values = splitValues(changed[`sweep.${name}`]);
    if (!values.length) mistake ||= `${name} needs at least one value.`;
    flags.push(`--sweep ${quote(`${name}=${joinValues(values, ",")}`)}`);
    return { name, values };
  });
  if (job.job_array) request.job_array = { sweep, indexes: (changed.indexes ?? job.job_array.indexes)?.replaceAll(" ", "") };
  if (changed.indexes !== undefined) flags.push(`--array ${quote(request.job_array!.indexes!)}`);
  if (changed.gpus) {
    request.resources!.gpu_count = Number(changed.gpus);
    flags.push(`--gpus ${request.resources!.gpu_count}`);
  }
  for (const { field, label, factor, zero, flag } of amounts) {
    if (changed[field] === undefined) continue;
    const value = zero === "auto" && changed[field].trim() === zero ? 0 : numberOf(label, changed[field], factor);
    request.resources![field] = value;
    flags.push(flag(value));
  }
  if (changed.budget !== undefined) {
    request.budget_micro_usd = changed.budget.trim() ? numberOf("Budget", changed.budget, 1e6) : null;
    flags.push(`--budget ${request.budget_micro_usd ? request.budget_micro_usd / 1e6 : "none"}`);
  }
  if (changed.command !== undefined) {
    if (!changed.command.trim()) mistake ||= "Enter a command.";
    request.command = commandOf(changed.command, command);
  }
  const isShellLine = request.command?.[0] === "/.berth/helper" && lineOf(request.command) === changed.command;
  const words = request.command && ["--", ...(isShellLine ? [changed.command] : request.command).map(quote)];
  const line = ["berth run -d --like", quote(refOf(job)), workspaceOption(job.workspace), ...flags, ...(words ?? [])].filter(Boolean).join(" ");
  return { request, line, mistake };
}
