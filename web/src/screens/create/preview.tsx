// The preview of a new instance: when the instance would start, and the price.
import { useSignal } from "@preact/signals";
import { useEffect, useRef } from "preact/hooks";
import { api, bodyOf } from "../../api";
import { State } from "../../components/badges";
import { Fix } from "../../components/status";
import { useNodes } from "../../data";
import { count, hourly, inLocalTime, money, runCores, size, when } from "../../format";
import { useResource } from "../../live";
import type { CreateInstanceRequest, Placement, Template } from "../../model";
import { type Draft, isComplete, requestOf } from "./draft";

/** The place of a new instance. For a sweep, runs is the number of its runs, and the place and the price are those of one run. */
type Plan = Placement & { runs?: number };

/** The sentence at the top of the form. */
export function Outlook({ kind, answer }: { kind: Draft["kind"]; answer: Plan | undefined }) {
  if (!answer) return <>{kind === "job" ? "A job runs a command to its end." : "An instance keeps its files when it stops."}</>;
  const { fits, impossible, denied, price, expected, runs = 1 } = answer;
  const subject = runs > 1 ? `The first of ${count(runs, "job")}` : kind === "job" ? "This job" : "This instance";
  const rate = price?.rate_micro_usd_per_hour;
  if (denied || impossible)
    return (
      <>
        {subject} <b>can't start</b> as it is.
      </>
    );
  const start = fits ? (
    <>
      start <b>now</b>
    </>
  ) : expected?.starts_by ? (
    <>
      start at about <b>{when(expected.starts_by)}</b>
    </>
  ) : (
    <b>wait</b>
  );
  return (
    <>
      {subject} would {start}
      {!!rate && (
        <>
          , for <b>{hourly(rate)}</b>
        </>
      )}
      .
    </>
  );
}

export function Answer({ answer }: { answer: Plan }) {
  const nodes = useNodes().value.value;
  const { fits, impossible, message, node, price, denied, resources, runs = 1 } = answer;
  const name = nodes?.find(({ id }) => id === node)?.name;
  const rate = price?.rate_micro_usd_per_hour;
  return (
    <>
      {!!rate && (
        <p class="price">
          {money(rate)} <span class="unit">an hour{runs > 1 && ` for each of ${count(runs, "job")}`}</span>
        </p>
      )}
      {fits && !rate && <p class="price">No charge</p>}
      {denied && <State kind="failed">Can't start now</State>}
      {denied && <p class="reason">{inLocalTime(denied)}</p>}
      {fits && !denied && <State kind="running">Would start now{name && ` on ${name}`}</State>}
      {!fits && <State kind={impossible ? "failed" : "waiting"}>{impossible ? "Can't start" : "Would wait"}</State>}
      {!fits && <p class="reason">{inLocalTime(message)}</p>}
      {resources && (
        <p class="soft">
          {runs > 1 ? "Each job" : "It"} gets {runCores(resources.cpu_milli)} and {size(resources.memory_mib)} of memory.
        </p>
      )}
      {price?.paid_until && (
        <p class="soft">
          Ends at about {when(price.paid_until)}, when {price.budget} is used up. <Fix fix={price.fix} />
        </p>
      )}
      {price?.note && <p class="warn reason">{price.note}</p>}
    </>
  );
}

const pause = 300; // ms without typing, before the server is asked

/** Asks the server about a place for the instance, after each change of the form and of the cluster. */
export function usePlacement(draft: Draft, template: Template | undefined) {
  const request: CreateInstanceRequest = {
    ...requestOf(draft, template, 0),
    name: draft.flags.name || "new",
    to_be_deleted_at: undefined,
    dry_run: true,
    skip_registry: true,
  };
  const text = isComplete(draft, template) ? JSON.stringify(request) : "";
  const question = useSignal(text);
  const last = useRef<Plan | undefined>(undefined);
  useEffect(() => {
    const timer = setTimeout(() => (question.value = text), pause);
    return () => clearTimeout(timer);
  }, [text]);
  const { value, error } = useResource(() => ask(question.value), [question.value], {
    changedBy: ({ type }) => /^(run|node|device|price)\./.test(type),
  });
  if (value.value) last.current = value.value;
  return { answer: error.value ? undefined : last.current, error: error.value };
}

async function ask(question: string): Promise<Plan | undefined> {
  if (!question) return undefined;
  const answer = await bodyOf(api.POST("/berth/v1/instances", { body: JSON.parse(question) }));
  return answer?.plan && { ...answer.plan.placement, runs: answer.job_array?.counts.total };
}
