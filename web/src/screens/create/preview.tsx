// The preview of a new instance: when the instance would start, and the price.
import { useSignal } from "@preact/signals";
import { useEffect, useRef } from "preact/hooks";
import { api, bodyOf } from "../../api";
import { State } from "../../components/badges";
import { Fix } from "../../components/status";
import { useNodes } from "../../data";
import { count, hourly, inLocalTime, money, runCores, size, when, withAdvice } from "../../format";
import { useResource } from "../../live";
import type { CreateInstanceRequest, Placement, Template } from "../../model";
import { type Draft, isComplete, requestOf } from "./draft";

/** The place of a new instance. For a sweep, runs is the number of its runs, and the place and the price are those of one run. */
type Plan = Placement & { runs?: number };

/** The sentence at the top of the form. */
export function Outlook({ kind, answer }: { kind: Draft["kind"]; answer: Plan | undefined }) {
  if (!answer) return <>{kind === "job" ? "A job runs a command to completion." : "An instance keeps its files when you stop it."}</>;
  const { fits, impossible, denied, price, expected, runs = 1 } = answer;
  const subject = runs > 1 ? `The first of ${count(runs, "job")}` : kind === "job" ? "This job" : "This instance";
  const rate = price?.rate_micro_usd_per_hour;
  if (denied || impossible)
    return (
      <>
        {subject} <b>can't start</b> with these settings.
      </>
    );
  const start = fits ? (
    <>
      start <b>now</b>
    </>
  ) : expected?.starts_by ? (
    <>
      start around <b>{when(expected.starts_by)}</b>
    </>
  ) : (
    <b>be queued</b>
  );
  return (
    <>
      {subject} will {start}
      {!!rate && (
        <>
          {" "}
          and cost <b>{hourly(rate)}</b>
        </>
      )}
      .
    </>
  );
}

export function Answer({ answer }: { answer: Plan }) {
  const nodes = useNodes().value.value;
  const { fits, impossible, node, price, denied, resources, runs = 1 } = answer;
  const name = nodes?.find(({ id }) => id === node)?.name;
  const rate = price?.rate_micro_usd_per_hour;
  return (
    <>
      {!!rate && (
        <p class="price">
          {money(rate)} <span class="unit">per hour{runs > 1 && ` for each of ${count(runs, "job")}`}</span>
        </p>
      )}
      {fits && !rate && <p class="price">No charge</p>}
      {denied && <State kind="failed">Can't start now</State>}
      {denied && <p class="reason">{inLocalTime(denied)}</p>}
      {fits && !denied && <State kind="running">Starts now{name && ` on ${name}`}</State>}
      {!fits && <State kind={impossible ? "failed" : "waiting"}>{impossible ? "Can't start" : "Will be queued"}</State>}
      {!fits && <p class="reason">{withAdvice(answer)}</p>}
      {resources && (
        <p class="soft">
          {runCores(resources.cpu_milli)}, {size(resources.memory_mib)} memory{runs > 1 && " per job"}
        </p>
      )}
      {price?.paid_until && runs > 1 && (
        <p class="warn">
          Running one job at a time, {price.budget} runs out around {when(price.paid_until)}. It runs out sooner if jobs run in parallel.
        </p>
      )}
      {price?.paid_until && runs === 1 && (
        <p class="soft">
          Stops around {when(price.paid_until)}, when {price.budget} runs out. <Fix fix={price.fix} />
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
