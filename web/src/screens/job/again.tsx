// "Again with…": a new job with the code of an existing job, and with another command, other values or other resources.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useEffect, useId } from "preact/hooks";
import { api, ApiError, bodyOf } from "../../api";
import { quote, workspaceOption } from "../../commands";
import { Action, Dialog, Failure } from "../../components/basics";
import { Skeleton, CopyLine, Problem, Segments } from "../../components/parts";
import { count, flagSize, hourly, inLocalTime, roughMoney, span, when } from "../../format";
import { mayChange } from "../../me";
import type { Instance } from "../../model";
import type { components } from "../../native.gen";
import { navigate } from "../../router";
import { commandOf, joinValues, lineOf, splitValues } from "./command";
import { useSource } from "./data";

export type AgainRequest = components["schemas"]["AgainRequest"];

interface AgainProps {
  job: Instance;
  /** How long a run has taken so far, in ms. */
  usualTime?: number;
}

export function AgainButton({ job, usualTime, kind }: AgainProps & { kind?: "primary" }) {
  const isOpen = useSignal(false);
  if (!mayChange(job) || job.kind !== "job") return null;
  return (
    <>
      <button type="button" class={kind} onClick={() => (isOpen.value = true)}>
        Again with…
      </button>
      {isOpen.value && <AgainDialog job={job} usualTime={usualTime ?? timeOfSuccess(job)} onClose={() => (isOpen.value = false)} />}
    </>
  );
}

const timeOfSuccess = ({ latest_run: run }: Instance) =>
  (run?.phase === "succeeded" && Date.parse(run.ended_at ?? "") - Date.parse(run.started_at ?? "")) || undefined;

function AgainDialog({ onClose, ...props }: AgainProps & { onClose: () => void }) {
  const source = useSource(props.job);
  return (
    <Dialog title={`${props.job.name} again, with…`} onClose={onClose}>
      {source.value.value ? (
        <Form {...props} command={source.value.value.command ?? []} hasCode={!!source.value.value.code} onClose={onClose} />
      ) : (
        <div class="content">{source.error.value ? <Problem of={source} /> : <Skeleton width="100%" height={260} />}</div>
      )}
    </Dialog>
  );
}

/** The resources that the form can change, with the factor from the unit of the form to the unit of the API. */
export const amounts = [
  { field: "cpu_milli", label: "Cores", factor: 1000, flag: (value: number) => `--cpus ${value / 1000}` },
  { field: "memory_mib", label: "Memory in GiB", factor: 1024, flag: (value: number) => `--memory ${flagSize(value)}` },
  { field: "storage_mib", label: "Disk in GiB", factor: 1024, flag: (value: number) => `--storage ${flagSize(value)}` },
] as const;

/** Returns the texts of the form, by the names of its inputs. */
export function textsOf(job: Instance, command: string[]): Record<string, string> {
  return {
    name: "",
    command: lineOf(command),
    indexes: job.job_array?.indexes ?? "",
    gpus: String(job.resources.gpu_count ?? 0),
    budget: job.budget_micro_usd ? String(job.budget_micro_usd / 1e6) : "",
    ...Object.fromEntries(amounts.map(({ field, factor }) => [field, String(Number(((job.resources[field] ?? 0) / factor).toFixed(3)))])),
    ...Object.fromEntries((job.job_array?.sweep ?? []).map(({ name, values }) => [`sweep.${name}`, joinValues(values)])),
  };
}

/** Returns the request for the changed texts, the command line that does the same, and the first mistake. */
export function requestOf(job: Instance, command: string[], changed: Record<string, string>) {
  const request: AgainRequest = { resources: {} };
  const flags: string[] = [];
  let mistake = "";
  const numberOf = (label: string, text: string, factor: number) => {
    const value = Math.round(Number(text.replace(",", ".")) * factor);
    if (!(value > 0) || !Number.isSafeInteger(value)) mistake ||= `${label} must be a number above 0.`;
    return value || 0;
  };
  if (changed.name?.trim()) flags.push(`--name ${quote((request.name = changed.name.trim()))}`);
  const sweep = job.job_array?.sweep?.map(({ name, values }) => {
    if (changed[`sweep.${name}`] === undefined) return { name, values };
    values = splitValues(changed[`sweep.${name}`]);
    if (!values.length) mistake ||= `${name} needs at least one value.`;
    flags.push(`--sweep ${quote(`${name}=${joinValues(values, ",")}`)}`);
    return { name, values };
  });
  if (job.job_array) request.job_array = { sweep, indexes: (changed.indexes ?? job.job_array.indexes)?.replaceAll(" ", "") };
  if (changed.indexes !== undefined) flags.push(`--array ${quote(request.job_array!.indexes!)}`);
  if (changed.gpus) flags.push(`--gpus ${(request.resources!.gpu_count = Number(changed.gpus))}`);
  for (const { field, label, factor, flag } of amounts) {
    if (changed[field] !== undefined) flags.push(flag((request.resources![field] = numberOf(label, changed[field], factor))));
  }
  if (changed.budget !== undefined) {
    request.budget_micro_usd = changed.budget.trim() ? numberOf("The budget", changed.budget, 1e6) : null;
    flags.push(`--budget ${request.budget_micro_usd ? request.budget_micro_usd / 1e6 : "none"}`);
  }
  if (changed.command !== undefined) {
    if (!changed.command.trim()) mistake ||= "The command can't be empty.";
    request.command = commandOf(changed.command, command);
  }
  const words = request.command && [
    "--",
    ...(lineOf(request.command) === changed.command && request.command[0] === "/.berth/helper" ? [changed.command] : request.command).map(
      quote,
    ),
  ];
  const line = ["berth job again", quote(job.name), workspaceOption(job.workspace), ...flags, ...(words ?? [])].filter(Boolean).join(" ");
  return { request, line, mistake };
}

const submit = async ({ id }: Instance, body: AgainRequest) =>
  (await bodyOf(api.POST("/berth/v1/instances/{id}/again", { params: { path: { id } }, body }))) as Instance;

/** Asks the server what a request would start, when the user has paused typing. */
function usePlan(job: Instance, request: AgainRequest | undefined) {
  const answer = useSignal<{ plan?: Instance; error?: ApiError }>({});
  useEffect(() => {
    let isCurrent = true;
    const ask = async () => {
      const next = await submit(job, { ...request, dry_run: true }).then(
        (plan) => ({ plan }),
        (error: ApiError) => ({ error }),
      );
      if (isCurrent) answer.value = next;
    };
    const timer = request && setTimeout(ask, answer.value.plan || answer.value.error ? 250 : 0);
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [JSON.stringify(request)]);
  return answer.value;
}

function Form({ job, usualTime, command, hasCode, onClose }: AgainProps & { command: string[]; hasCode: boolean; onClose: () => void }) {
  const id = useId();
  const edits = useSignal<Record<string, string>>({});
  const before = textsOf(job, command);
  const texts = { ...before, ...edits.value };
  const { request, line, mistake } = requestOf(
    job,
    command,
    Object.fromEntries(Object.entries(edits.value).filter(([name, text]) => text !== before[name])),
  );
  const { plan, error } = usePlan(job, mistake ? undefined : request);
  const set = (name: string, text: string) => (edits.value = { ...edits.value, [name]: text });
  const bind = (name: string) => ({
    id: id + name,
    name,
    value: texts[name],
    autocomplete: "off",
    spellcheck: false,
    onInput: (event: Event) => set(name, (event.currentTarget as HTMLInputElement).value),
  });
  const row = (name: string, label: string, input: ComponentChildren = <input {...bind(name)} />) => (
    <>
      <label for={id + name}>{label}</label>
      {input}
    </>
  );
  const start = async () => {
    const started = await submit(job, request);
    onClose();
    navigate(`jobs/${started.id}`);
  };
  const gpuCounts = [...new Set([0, 1, 2, 4, 8, Number(before.gpus)])]
    .sort((a, b) => a - b)
    .map((gpus) => [String(gpus), gpus || "None"] as const);
  const runs = plan?.job_array?.counts.total;
  const ofEach = job.job_array ? " for each run" : "";
  return (
    <form class="again" onSubmit={(event) => event.preventDefault()}>
      <div class="fields">
        {job.job_array?.sweep?.map(({ name }) => row(`sweep.${name}`, name))}
        {job.job_array && row("indexes", "Indexes", <input {...bind("indexes")} placeholder="such as 0-4, to repeat each run" />)}
        {row(
          "command",
          "Command",
          <textarea
            {...bind("command")}
            class="mono"
            rows={Math.min(8, 1 + Math.ceil(texts.command.length / 50))}
            placeholder="the command of the image"
          />,
        )}
        <span class="soft">GPUs{ofEach}</span>
        <Segments label={`GPUs${ofEach}`} options={gpuCounts} value={texts.gpus} onChange={(gpus) => set("gpus", gpus)} />
        {amounts.map(({ field, label }) => row(field, label, <input {...bind(field)} class="short" inputMode="decimal" />))}
        {job.job_array && row("budget", "Budget in $", <input {...bind("budget")} class="short" inputMode="decimal" placeholder="none" />)}
        {row("name", "Name", <input {...bind("name")} placeholder={plan?.name} />)}
      </div>
      <div class="outcome" aria-live="polite">
        {mistake || error ? (
          <Failure error={mistake ? new Error(mistake) : error} />
        ) : plan ? (
          <Outcome plan={plan} usualTime={usualTime} />
        ) : (
          <Skeleton width="70%" />
        )}
        <small>
          With the same {hasCode ? "code, image" : "image"} and settings, on an empty disk. {job.name} keeps its results.
        </small>
      </div>
      <footer>
        <CopyLine text={line} />
        <Action kind="primary" run={start} disabled={!!mistake}>
          {runs ? `Start ${count(runs, "run")}` : "Start"}
        </Action>
      </footer>
    </form>
  );
}

/** What the new job costs, and when the job starts. */
function Outcome({ plan, usualTime }: { plan: Instance; usualTime: number | undefined }) {
  const { fits, denied, impossible, expected, message, price } = plan.plan!.placement;
  const runs = plan.job_array?.counts.total ?? 1;
  const rate = plan.job_array?.price?.member_rate_micro_usd_per_hour ?? price?.rate_micro_usd_per_hour;
  const first = runs > 1 ? "The first run" : "It";
  if (impossible) return <p class="bad">No host can run this job: {message}.</p>;
  return (
    <p>
      <b>
        {count(runs, "run")}
        {!rate
          ? ""
          : usualTime
            ? `, about ${roughMoney((runs * rate * usualTime) / 3_600_000)}`
            : ` at ${hourly(rate)}${runs > 1 ? " each" : ""}`}
      </b>
      {rate && usualTime ? ` if ${runs > 1 ? "each" : "it"} takes ${span(usualTime)} again` : ""}.{" "}
      {denied
        ? `${first} has to wait: ${inLocalTime(denied)}.`
        : fits
          ? `${first} starts now.`
          : expected?.starts_by
            ? `${first} starts at about ${when(expected.starts_by)}.`
            : `${first} waits in the queue.`}
    </p>
  );
}
