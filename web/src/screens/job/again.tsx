// "Rerun…": a new job with the code of an existing job, and with another command, other values or other resources.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useEffect, useId } from "preact/hooks";
import { api, ApiError, bodyOf } from "../../api";
import { Action, Dialog, Segments } from "../../components/controls";
import { CopyLine } from "../../components/copy";
import { Failure, Problem, Skeleton } from "../../components/placeholders";
import { count, hourly, inLocalTime, roughMoney, span, when, withAdvice } from "../../format";
import { mayChange } from "../../me";
import type { Instance } from "../../model";
import { navigate } from "../../router";
import { type AgainRequest, amounts, requestOf, textsOf } from "./again-request";
import { useSource } from "./data";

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
        Rerun…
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
    <Dialog title={`Rerun ${props.job.name}`} onClose={onClose}>
      {source.value.value ? (
        <Form {...props} command={source.value.value.command ?? []} hasCode={!!source.value.value.code} onClose={onClose} />
      ) : (
        <div class="content">{source.error.value ? <Problem of={source} /> : <Skeleton width="100%" height={260} />}</div>
      )}
    </Dialog>
  );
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
  const ofEach = job.job_array ? " per task" : "";
  return (
    <form class="again" onSubmit={(event) => event.preventDefault()}>
      <div class="fields">
        {job.job_array?.sweep?.map(({ name }) => row(`sweep.${name}`, name))}
        {job.job_array && row("indexes", "Indexes", <input {...bind("indexes")} placeholder="e.g. 0-4 to repeat each job 5 times" />)}
        {row(
          "command",
          "Command",
          <textarea
            {...bind("command")}
            class="mono"
            rows={Math.min(8, 1 + Math.ceil(texts.command.length / 50))}
            placeholder="Image default"
          />,
        )}
        <span class="soft">GPUs{ofEach}</span>
        <Segments label={`GPUs${ofEach}`} options={gpuCounts} value={texts.gpus} onChange={(gpus) => set("gpus", gpus)} />
        {amounts.map(({ field, label }) => row(field, label, <input {...bind(field)} class="short" inputMode="decimal" />))}
        {row("budget", "Budget (USD)", <input {...bind("budget")} class="short" inputMode="decimal" placeholder="none" />)}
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
          Uses the same {hasCode ? "code, image," : "image"} and settings with a fresh volume. Results from {job.name} are kept.
        </small>
      </div>
      <footer>
        <CopyLine text={line} />
        <Action kind="primary" run={start} disabled={!!mistake}>
          {runs ? `Start ${count(runs, job.job_array ? "task" : "job")}` : "Start"}
        </Action>
      </footer>
    </form>
  );
}

/** What the new job costs, and when the job starts. */
function Outcome({ plan, usualTime }: { plan: Instance; usualTime: number | undefined }) {
  const { fits, denied, impossible, expected, price } = plan.plan!.placement;
  const runs = plan.job_array?.counts.total ?? 1;
  const rate = plan.job_array?.price?.job_rate_micro_usd_per_hour ?? price?.rate_micro_usd_per_hour;
  const first = runs > 1 ? "The first job" : "It";
  if (impossible) return <p class="bad reason">{withAdvice(plan.plan!.placement)}</p>;
  return (
    <p>
      <b>
        {count(runs, "job")}
        {!rate
          ? ""
          : usualTime
            ? `, about ${roughMoney((runs * rate * usualTime) / 3_600_000)}`
            : ` at ${hourly(rate)}${runs > 1 ? " each" : ""}`}
      </b>
      {rate && usualTime ? ` if ${runs > 1 ? "each" : "it"} takes ${span(usualTime)}, as it did last time` : ""}.{" "}
      {denied
        ? `${first} can't start yet: ${inLocalTime(denied)}.`
        : fits
          ? `${first} will start now.`
          : expected?.starts_by
            ? `${first} should start around ${when(expected.starts_by)}.`
            : `${first} will be queued.`}
    </p>
  );
}
