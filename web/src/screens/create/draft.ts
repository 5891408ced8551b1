// A draft is what the user has entered to create an instance or job. This file turns it into an API request.
//
// A draft stores each input's text under the name of the equivalent CLI flag. Most flags are options, which map
// directly to one field of the request. The rest, such as lifetime and sweep, are converted by hand in requestOf.
// A template supplies the defaults, and may declare variables for the user to fill in.
import { quote, shellCommand } from "../../commands";
import { options } from "../../forms.gen.json";
import type { CreateInstanceRequest, Device, Template } from "../../model";
import { splitValues } from "../job/command";

/** Describes one instance option. The build generates these from the OpenAPI document. */
export interface Option {
  /** The option's path in the request, such as resources.gpu_count. */
  path: string;
  flag: string;
  /** The option's type in the request: string, integer, boolean or array. */
  type: string;
  /** What an integer option measures, such as seconds or MiB. */
  unit?: string;
  /** The allowed values, if the option is an enum. */
  words?: string[];
  hint: string;
}

export const allOptions: Option[] = options;

export interface Draft {
  kind: "interactive" | "job";
  /**
   * The entered text, keyed by the equivalent CLI flag, such as gpus. Empty text means the template's default.
   * Sizes are in GiB, and lists have one item per line. The command is stored here too, although it isn't a flag.
   */
  flags: Record<string, string>;
  /** The values of the template's variables. */
  variables: Record<string, string>;
}

export const emptyDraft = (kind: Draft["kind"]): Draft => ({ kind, flags: {}, variables: {} });

const textOf = ({ flags }: Draft, flag: string) => (flags[flag] ?? "").trim();

/** Returns the options that the user has filled in. */
export const enteredOptions = (draft: Draft) => allOptions.filter(({ flag }) => textOf(draft, flag));

const secondsPer: Record<string, number> = { s: 1, m: 60, h: 3600, d: 86400 };

/** The pattern for a duration such as "90m", "8h" or "7d". */
export const spanPattern = "[0-9]+[smhd]";

/** Converts entered text to the number that the request needs, keyed by the option's unit. */
const numberParsers: Record<string, (text: string) => number> = {
  seconds: (span) => parseInt(span) * secondsPer[span.slice(-1)],
  MiB: (gib) => Math.ceil(Number(gib) * 1024),
  cores: (count) => Math.round(Number(count) * 1000), // to thousandths of a core
  percent: (percentage) => parseInt(percentage) * 10, // to thousandths
};

/** Converts one line of a list to an object for the request, keyed by flag. Other lists hold plain strings. */
const lineParsers: Record<string, (line: string) => object> = {
  env: (line) => {
    const [name] = line.split("=", 1);
    return { name, value: line.slice(name.length + 1) };
  },
  secret: (name) => ({ name }),
  ports: (line) => {
    // The syntax is [NAME:]NUMBER[/PROTOCOL].
    const [address, protocol = "http"] = line.split("/");
    const [name, number = name] = address.split(":");
    return { name, number, protocol: protocol.toUpperCase() };
  },
};

/** Splits text into lines, skipping blank lines and comments. */
export const linesOf = (text = "") =>
  text
    .split(/\r?\n/)
    .map((line) => line.trimStart())
    .filter((line) => line && !line.startsWith("#"));

/** Returns an option's value in the form that the request needs. */
function valueOf({ flag, type, unit = "" }: Option, draft: Draft): unknown {
  const text = textOf(draft, flag);
  switch (type) {
    case "array":
      return linesOf(draft.flags[flag]).map((line) => lineParsers[flag]?.(line) ?? line);
    case "boolean":
      return text === "true";
    case "integer": {
      const parse = numberParsers[unit] ?? Number;
      return parse(text);
    }
    default:
      return text;
  }
}

/** Reports whether a template's image is just a reference to the variable with this name. */
const isImageVariable = (template: Template | undefined, name: string | undefined) =>
  template?.image === `\${${name}}`;

/** Returns the template variables that the form asks for. The image and the command have their own fields. */
export const variablesOf = (template: Template | undefined) =>
  (template?.variables ?? []).filter(({ name }) => !isImageVariable(template, name) && name !== "command");

export const hasCommandVariable = (template: Template | undefined) =>
  !!template?.variables?.some(({ name }) => name === "command");

/** Returns the command line that replaces the template's command, or "" if the template takes it as a variable. */
export const lineOf = (draft: Draft, template: Template | undefined) =>
  hasCommandVariable(template) ? "" : textOf(draft, "command");

/** Returns the values entered for a template's variables. Values left over from another template are ignored. */
export function enteredVariables(draft: Draft, template: Template | undefined): Record<string, string> {
  const pairs = variablesOf(template).map(({ name = "" }) => [name, draft.variables[name]?.trim()]);
  if (hasCommandVariable(template)) pairs.push(["command", textOf(draft, "command")]);

  return Object.fromEntries(pairs.filter(([, value]) => value));
}

/** Parses lines such as "lr = 0.1, 0.01" into the parameters of a sweep, which runs a job with each of the values. */
export const sweepOf = ({ flags }: Draft) =>
  linesOf(flags.sweep).map((line) => {
    const [name] = line.split("=", 1);
    return { name: name.trim(), values: splitValues(line.slice(name.length + 1)) };
  });

/** Returns the environment variable that holds a sweep parameter. It must match model.SweepVariable in the Go code. */
export const sweepVariable = (name: string) => `BERTH_SWEEP_${name.replace(/[.-]/g, "_").toUpperCase()}`;

/** Returns the sweep parameters that neither the command nor the environment mentions. */
export function unusedParameters(draft: Draft): string[] {
  const command = textOf(draft, "command");
  if (!command) return [];

  // A parameter is used as {name} or through its environment variable. ${name} is shell syntax, and doesn't count.
  const text = `${command} ${textOf(draft, "env")}`;
  const withoutShellVariables = text.replaceAll("${", "");
  const isUsed = (name: string) => withoutShellVariables.includes(`{${name}}`) || text.includes(sweepVariable(name));

  const names = sweepOf(draft).map(({ name }) => name);
  return names.filter((name) => !isUsed(name));
}

/** Returns the draft with a default of one GPU, unless the cluster has no GPUs or the user or template set a number. */
export function withDefaultGpu(draft: Draft, template: Template | undefined, devices: Device[]): Draft {
  const alreadyChosen = draft.flags.gpus !== undefined || !!template?.resources?.gpu_count;
  const clusterHasGpus = devices.some(({ missing }) => !missing);
  if (alreadyChosen || !clusterHasGpus) return draft;

  return { ...draft, flags: { ...draft.flags, gpus: "1" } };
}

/** Reports whether the draft has a value for every variable that the template requires. */
export function isComplete(draft: Draft, template: Template | undefined): boolean {
  if (!template) return false;

  return (template.variables ?? []).every(({ name = "", required, type, default: defaultValue }) => {
    // A public key needs no input, because the user's saved SSH keys are used.
    const needsInput = required && !defaultValue && type !== "public_key";
    if (!needsInput || draft.variables[name]) return true;

    // The image and the command are entered in their own fields.
    if (isImageVariable(template, name) && draft.flags.image) return true;
    return name === "command" && !!draft.flags.command;
  });
}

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

/** Converts a command line to arguments. Anything but a single plain word is run by a shell. */
function commandOf(line: string): string[] | undefined {
  if (!line) return undefined;
  const isPlainWord = quote(line) === line;
  return isPlainWord ? [line] : shellCommand("-c", line);
}

/** Returns the timestamp, in whole seconds, at which a lifetime such as "8h" ends if it starts now. */
function expirationOf(lifetime: string, now: number): string | undefined {
  if (!lifetime) return undefined;

  const end = new Date(now + numberParsers.seconds(lifetime) * 1000);
  return end.toISOString().replace(/\.\d+/, "");
}

/** Returns the request that creates the instance. now is the current time in milliseconds. */
export function requestOf(draft: Draft, template: Template | undefined, now: number): CreateInstanceRequest {
  const variables = omitEmpty(enteredVariables(draft, template));
  const request: Record<string, unknown> = {
    name: textOf(draft, "name"),
    workspace: draft.flags.workspace,
    template: omitEmpty({ name: draft.flags.template, variables }),
    command: commandOf(lineOf(draft, template)),
    to_be_deleted_at: expirationOf(textOf(draft, "lifetime"), now),
    volume: draft.flags.volume,
    gang_size: draft.flags.gang ? Number(draft.flags.gang) : undefined,
    job_array: omitEmpty({ sweep: sweepOf(draft) }),
    ...restarts[draft.flags.restart]?.request,
  };

  // An option's path names either a field of the request, or a field of one of its objects.
  for (const option of enteredOptions(draft)) {
    const [name, nestedName] = option.path.split(".");
    const value = valueOf(option, draft);
    request[name] = nestedName ? { ...(request[name] as object), [nestedName]: value } : value;
  }

  return omitEmpty(request) as CreateInstanceRequest;
}

/** Removes the fields that have no value: undefined, NaN, and empty strings, arrays and objects. */
function omitEmpty<T extends object>(fields: T): T {
  const kept = Object.entries(fields).filter(([, value]) => !isEmpty(value));
  return Object.fromEntries(kept) as T;
}

function isEmpty(value: unknown): boolean {
  if (typeof value === "object" && value !== null) return Object.keys(value).length === 0;
  return value === undefined || value === "" || Number.isNaN(value);
}

/** The value of the "code" flag for a folder on the user's computer. Any other nonempty value is an instance's ID. */
export const fromComputer = "computer";

/** Returns the name of the job's working directory for the code at path. */
export function directoryName(path = ""): string {
  const names = path.split("/").filter((name) => name && name !== "." && name !== "..");
  return names.at(-1) ?? "code";
}
