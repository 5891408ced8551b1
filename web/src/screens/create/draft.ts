// What a person has entered to create an instance or a job, and the request for the server.
import { quote, shellCommand } from "../../commands";
import { options } from "../../forms.gen.json";
import type { CreateInstanceRequest, Device, Template } from "../../model";
import { splitValues } from "../job/command";

/** An option of instances, as the API document describes it. The build writes the list. */
export interface Option {
  /** Place in the request, such as resources.gpu_count. */
  path: string;
  flag: string;
  /** Type in the request: string, integer, boolean or array. */
  type: string;
  unit?: string;
  words?: string[];
  hint: string;
}

export const allOptions: Option[] = options;

export interface Draft {
  kind: "interactive" | "job";
  /**
   * The entered texts by the flag of berth with the same meaning, such as gpus; an empty text stands for the default of
   * the template. Sizes are in GiB, and lists have one item a line. The command is here too, without a flag.
   */
  flags: Record<string, string>;
  /** The values of the template's variables. */
  variables: Record<string, string>;
}

export const emptyDraft = (kind: Draft["kind"]): Draft => ({ kind, flags: {}, variables: {} });

const textOf = ({ flags }: Draft, flag: string) => (flags[flag] ?? "").trim();

/** Returns the options with an entered text. */
export const enteredOptions = (draft: Draft) => allOptions.filter(({ flag }) => textOf(draft, flag));

const secondsPer: Record<string, number> = { s: 1, m: 60, h: 3600, d: 86400 };

/** The form of a time span such as "90m", "8h" or "7d". */
export const spanPattern = "[0-9]+[smhd]";

/** Converts an entered number with a unit into the number for the request. */
const numbers: Record<string, (text: string) => number> = {
  seconds: (span) => parseInt(span) * secondsPer[span.slice(-1)],
  MiB: (gib) => Math.ceil(Number(gib) * 1024),
  cores: (count) => Math.round(Number(count) * 1000),
  percent: (fraction) => parseInt(fraction) * 10,
};

/** Converts a line of a list into the object for the request. Other lists are lists of texts. */
const items: Record<string, (line: string) => object> = {
  env: (line) => {
    const [name] = line.split("=", 1);
    return { name, value: line.slice(name.length + 1) };
  },
  secret: (name) => ({ name }),
  ports: (line) => {
    const [address, protocol = "http"] = line.split("/");
    const [name, number = name] = address.split(":");
    return { name, number, protocol: protocol.toUpperCase() };
  },
};

/** Returns the lines of a text without empty lines and comments. */
export const linesOf = (text = "") =>
  text
    .split(/\r?\n/)
    .map((line) => line.trimStart())
    .filter((line) => line && !line.startsWith("#"));

function valueOf({ flag, type, unit = "" }: Option, draft: Draft): unknown {
  const text = textOf(draft, flag);
  switch (type) {
    case "array":
      return linesOf(draft.flags[flag]).map((line) => items[flag]?.(line) ?? line);
    case "boolean":
      return text === "true";
    case "integer":
      return (numbers[unit] ?? Number)(text);
  }
  return text;
}

/** Returns the variables of a template that the form asks for. The image and the command have fields of their own. */
export const variablesOf = (template: Template | undefined) =>
  (template?.variables ?? []).filter(({ name }) => `\${${name}}` !== template?.image && name !== "command");

export const hasCommandVariable = (template: Template | undefined) => !!template?.variables?.some(({ name }) => name === "command");

/** Returns the command line that replaces the command of the template. */
export const lineOf = (draft: Draft, template: Template | undefined) => (hasCommandVariable(template) ? "" : textOf(draft, "command"));

/**
 * Returns the values that belong to the template. Values of another template, which was selected before,
 * are left out.
 */
export function enteredVariables(draft: Draft, template: Template | undefined): Record<string, string> {
  const known = variablesOf(template).map(({ name = "" }) => [name, draft.variables[name]?.trim()]);
  if (hasCommandVariable(template)) known.push(["command", textOf(draft, "command")]);
  return Object.fromEntries(known.filter(([, value]) => value));
}

/** Returns the parameters of a sweep from lines such as "lr = 0.1, 0.01". */
export const sweepOf = ({ flags }: Draft) =>
  linesOf(flags.sweep).map((line) => {
    const [name] = line.split("=", 1);
    return { name: name.trim(), values: splitValues(line.slice(name.length + 1)) };
  });

/** Returns the environment variable that holds a sweep parameter, like model.SweepVariable. */
export const sweepVariable = (name: string) => `BERTH_SWEEP_${name.replace(/[.-]/g, "_").toUpperCase()}`;

/** Returns the sweep parameters that neither the command nor the environment mentions. */
export function unusedParameters(draft: Draft): string[] {
  const text = `${textOf(draft, "command")} ${textOf(draft, "env")}`;
  const isUsed = (name: string) => text.replaceAll("${", "").includes(`{${name}}`) || text.includes(sweepVariable(name));
  return textOf(draft, "command") ? sweepOf(draft).flatMap(({ name }) => (isUsed(name) ? [] : name)) : [];
}

/** Returns the draft with one GPU, if the cluster has GPUs, and neither the user nor the template has chosen a number. */
export function withDefaultGpu(draft: Draft, template: Template | undefined, devices: Device[]): Draft {
  const isChosen = draft.flags.gpus !== undefined || !!template?.resources?.gpu_count;
  return isChosen || devices.every(({ missing }) => missing) ? draft : { ...draft, flags: { ...draft.flags, gpus: "1" } };
}

/** Says whether the template has all values that it needs. */
export const isComplete = (draft: Draft, template: Template | undefined) =>
  !!template &&
  (template.variables ?? []).every(
    ({ name = "", required, type, default: standard }) =>
      !required ||
      standard ||
      type === "public_key" ||
      draft.variables[name] ||
      (`\${${name}}` === template.image && draft.flags.image) ||
      (name === "command" && draft.flags.command),
  );

const threeRestarts = { restart_policy: { mode: "on-failure", max_restarts: 3 } } as const;

/** The values of --restart that the form offers. */
export const restarts: Record<string, { label: string; request: Partial<CreateInstanceRequest> }> = {
  never: {
    label: "Never",
    request: { restart_policy: { mode: "never", max_restarts: 0 }, on_fault: "node", timeout_restarts: 0 },
  },
  "on-failure:3": { label: "On failure (up to 3 times)", request: threeRestarts },
  "on-failure:3,on-unreachable:15m,on-gpu-fault": {
    label: "On failure, with node and GPU failover",
    request: { ...threeRestarts, failover_after_seconds: 900, on_fault: "evict" },
  },
  always: { label: "Always", request: { restart_policy: { mode: "always", max_restarts: 0 } } },
};

/** Returns the request that creates the instance at the given time in ms. */
export function requestOf(draft: Draft, template: Template | undefined, now: number): CreateInstanceRequest {
  const [line, lifetime] = [lineOf(draft, template), textOf(draft, "lifetime")];
  const request: Record<string, unknown> = {
    name: textOf(draft, "name"),
    workspace: draft.flags.workspace,
    template: omitEmpty({ name: draft.flags.template, variables: omitEmpty(enteredVariables(draft, template)) }),
    command: line && (quote(line) === line ? [line] : shellCommand("-c", line)), // special characters are for the shell
    to_be_deleted_at: lifetime && new Date(now + numbers.seconds(lifetime) * 1000).toISOString().replace(/\.\d+/, ""),
    volume: draft.flags.volume,
    gang_size: Number(draft.flags.gang || NaN),
    job_array: omitEmpty({ sweep: sweepOf(draft) }),
    ...restarts[draft.flags.restart]?.request,
  };
  for (const option of enteredOptions(draft)) {
    const [name, inner] = option.path.split(".");
    request[name] = inner ? { ...(request[name] as object), [inner]: valueOf(option, draft) } : valueOf(option, draft);
  }
  return omitEmpty(request) as CreateInstanceRequest;
}

/** Removes fields without a value: undefined, unfinished numbers, empty texts, empty lists and empty objects. */
function omitEmpty<T extends object>(fields: T): T {
  const isEmpty = (value: unknown) =>
    value === undefined ||
    value === "" ||
    Number.isNaN(value) ||
    (typeof value === "object" && value !== null && Object.keys(value).length === 0);
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => !isEmpty(value))) as T;
}

/** The value of the "code" flag for a folder on the user's computer. Any other value is an instance's ID. */
export const fromComputer = "computer";

/** Returns the name of the job's working directory for the code at path. */
export const directoryName = (path = "") => path.split("/").findLast((name) => name && !/^\.\.?$/.test(name)) ?? "code";
