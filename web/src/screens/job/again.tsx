// The "Rerun…" dialog, which submits a job's code again with a different command, sweep values or resources.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useEffect, useId } from "preact/hooks";
import { api, ApiError, bodyOf } from "../../api";
import { Action, Dialog, Segments } from "../../components/controls";
import { CopyLine } from "../../components/copy";
import { Failure, Problem, Skeleton } from "../../components/placeholders";
import { count, hourly, inLocalTime, roughMoney, span, when, withAdvice } from "../../format";
import { canChange } from "../../me";
import type { Instance, Placement } from "../../model";
import { navigate } from "../../router";
import { type AgainRequest, amounts, requestOf, textsOf } from "./again-request";
import { useSource } from "./data";

interface AgainProps {
  job: Instance;
  /** How long a run is expected to take, based on earlier runs, in ms. */
  usualTime?: number;
}

export function AgainButton({ job, usualTime, kind }: AgainProps & { kind?: "primary" }) {
  const isOpen = useSignal(false);
  if (!canChange(job) || job.kind !== "job") return null;

  return (
    <>
      <button type="button" class={kind} onClick={() => (isOpen.value = true)}>
        Rerun…
      </button>
      {isOpen.value && (
        <AgainDialog job={job} usualTime={usualTime ?? timeOfSuccess(job)} onClose={() => (isOpen.value = false)} />
      )}
    </>
  );
}

/** Returns how long the latest run took, in ms, if it succeeded. */
function timeOfSuccess({ latest_run: run }: Instance): number | undefined {
  if (run?.phase !== "succeeded" || !run.started_at || !run.ended_at) return undefined;

  const duration = Date.parse(run.ended_at) - Date.parse(run.started_at);
  return duration || undefined;
}

function AgainDialog({ onClose, ...props }: AgainProps & { onClose: () => void }) {
  const resource = useSource(props.job);
  const source = resource.value.value;

  return (
    <Dialog title={`Rerun ${props.job.name}`} onClose={onClose}>
      {source ? (
        <Form {...props} command={source.command ?? []} hasCode={!!source.code} onClose={onClose} />
      ) : (
        <div class="content">
          {resource.error.value ? <Problem of={resource} /> : <Skeleton width="100%" height={260} />}
        </div>
      )}
    </Dialog>
  );
}

const submit = async ({ id }: Instance, body: AgainRequest) =>
  (await bodyOf(api.POST("/berth/v1/instances/{id}/again", { params: { path: { id } }, body }))) as Instance;

const debounceMs = 250;

/** Dry-runs the request whenever the user pauses typing. Returns the job that would be created (plan), or the error. */
function usePlan(job: Instance, request: AgainRequest | undefined) {
  const answer = useSignal<{ plan?: Instance; error?: ApiError }>({});

  useEffect(() => {
    if (!request) return;

    let isCurrent = true;
    const ask = async () => {
      const next = await submit(job, { ...request, dry_run: true }).then(
        (plan) => ({ plan }),
        (error: ApiError) => ({ error }),
      );
      if (isCurrent) answer.value = next;
    };

    // Only debounce after the first answer, so that the dialog fills in right away when it opens.
    const hasAnswer = answer.value.plan || answer.value.error;
    const timer = setTimeout(ask, hasAnswer ? debounceMs : 0);

    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [JSON.stringify(request)]);

  return answer.value;
}

interface FormProps extends AgainProps {
  command: string[];
  hasCode: boolean;
  onClose: () => void;
}

// The command's text area grows with its content.
const charactersPerRow = 50;
const maxCommandRows = 8;

function Form({ job, usualTime, command, hasCode, onClose }: FormProps) {
  const id = useId();
  const edits = useSignal<Record<string, string>>({});
  const initialTexts = textsOf(job, command);
  const texts = { ...initialTexts, ...edits.value };

  const changed = Object.entries(edits.value).filter(([name, text]) => text !== initialTexts[name]);
  // line is the equivalent CLI command, and mistake says what's wrong with the input, if anything.
  const { request, line, mistake } = requestOf(job, command, Object.fromEntries(changed));
  const { plan, error } = usePlan(job, mistake ? undefined : request);

  const set = (name: string, text: string) => {
    edits.value = { ...edits.value, [name]: text };
  };

  // These helpers render the inputs. bind returns the props that connect an input to the text with the given name.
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
  const numberInput = (name: string, placeholder?: string) => (
    <input {...bind(name)} class="short" inputMode="decimal" placeholder={placeholder} />
  );

  const renderOutcome = () => {
    if (mistake) return <Failure error={new Error(mistake)} />;
    if (error) return <Failure error={error} />;
    if (plan) return <Outcome plan={plan} usualTime={usualTime} />;
    return <Skeleton width="70%" />;
  };

  const start = async () => {
    const started = await submit(job, request);
    onClose();
    navigate(`jobs/${started.id}`);
  };

  const gpuCounts = [...new Set([0, 1, 2, 4, 8, Number(initialTexts.gpus)])]
    .sort((a, b) => a - b)
    .map((gpus) => [String(gpus), gpus || "None"] as const);
  const gpuLabelSuffix = job.job_array ? " per task" : "";
  const commandRows = Math.min(maxCommandRows, 1 + Math.ceil(texts.command.length / charactersPerRow));
  const runs = plan?.job_array?.counts.total;
  const runNoun = job.job_array ? "task" : "job";

  return (
    <form class="again" onSubmit={(event) => event.preventDefault()}>
      <div class="fields">
        {job.job_array?.sweep?.map(({ name }) => row(`sweep.${name}`, name))}
        {job.job_array &&
          row("indexes", "Indexes", <input {...bind("indexes")} placeholder="e.g. 0-4 to repeat each job 5 times" />)}
        {row(
          "command",
          "Command",
          <textarea {...bind("command")} class="mono" rows={commandRows} placeholder="Image default" />,
        )}
        <span class="soft">GPUs{gpuLabelSuffix}</span>
        <Segments
          label={`GPUs${gpuLabelSuffix}`}
          options={gpuCounts}
          value={texts.gpus}
          onChange={(gpus) => set("gpus", gpus)}
        />
        {amounts.map(({ field, label }) => row(field, label, numberInput(field)))}
        {row("budget", "Budget (USD)", numberInput("budget", "none"))}
        {row("name", "Name", <input {...bind("name")} placeholder={plan?.name} />)}
      </div>
      <div class="outcome" aria-live="polite">
        {renderOutcome()}
        <small>
          Uses the same {hasCode ? "code, image," : "image"} and settings with a fresh volume. Results
          from {job.name} are kept. The new job is private until you share it.
        </small>
      </div>
      <footer>
        <CopyLine text={line} />
        <Action kind="primary" run={start} disabled={!!mistake}>
          {runs ? `Start ${count(runs, runNoun)}` : "Start"}
        </Action>
      </footer>
    </form>
  );
}

/** Shows what the new job would cost and when it would start. */
function Outcome({ plan, usualTime }: { plan: Instance; usualTime: number | undefined }) {
  const { placement } = plan.plan!;
  if (placement.impossible) return <p class="bad reason">{withAdvice(placement)}</p>;

  const runs = plan.job_array?.counts.total ?? 1;
  const rate = plan.job_array?.price?.job_rate_micro_usd_per_hour ?? placement.price?.rate_micro_usd_per_hour;
  const subject = runs > 1 ? "each" : "it";
  const assumption = rate && usualTime ? ` if ${subject} takes ${span(usualTime)}, as it did last time` : "";

  return (
    <p>
      <b>
        {count(runs, "job")}
        {describeCost(runs, rate, usualTime)}
      </b>
      {assumption}.{" "}
      {describeStart(placement, runs)}
    </p>
  );
}

const hourMs = 3_600_000;

/** Estimates the total cost if the duration is known, and otherwise gives the hourly rate. */
function describeCost(runs: number, rate: number | undefined, usualTime: number | undefined): string {
  if (!rate) return "";
  if (usualTime) return `, about ${roughMoney((runs * rate * usualTime) / hourMs)}`;
  return ` at ${hourly(rate)}${runs > 1 ? " each" : ""}`;
}

function describeStart({ denied, fits, expected }: Placement, runs: number): string {
  const subject = runs > 1 ? "The first job" : "It";
  if (denied) return `${subject} can't start yet: ${inLocalTime(denied)}.`;
  if (fits) return `${subject} will start now.`;
  if (expected?.starts_by) return `${subject} should start around ${when(expected.starts_by)}.`;
  return `${subject} will be queued.`;
}
