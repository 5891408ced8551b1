// Previews when a new instance would start and what it would cost, by sending the form's request as a dry run.
//
// Three fields of the server's answer say whether the instance can start:
// - fits is true if a node has enough free resources now.
// - impossible is true if waiting won't help.
// - denied is the reason the instance isn't allowed to start, even if it fits.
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

/**
 * Where and when a new instance would run. A sweep submits one job for each combination of parameter values. In that
 * case, runs is the number of jobs, and the placement and price describe just one of them.
 */
type Plan = Placement & { runs?: number };

/** The sentence at the top of the form, which says when the instance will start and what it will cost. */
export function Outlook({ kind, answer }: { kind: Draft["kind"]; answer: Plan | undefined }) {
  if (!answer) {
    return (
      <>{kind === "job" ? "A job runs a command to completion." : "An instance keeps its files when you stop it."}</>
    );
  }

  const { impossible, denied, price, runs = 1 } = answer;
  const subject = describeSubject(kind, runs);
  if (denied || impossible) {
    return (
      <>
        {subject} <b>can't start</b> with these settings.
      </>
    );
  }

  const rate = price?.rate_micro_usd_per_hour;
  return (
    <>
      {subject} will {describeStart(answer)}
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

function describeSubject(kind: Draft["kind"], runs: number): string {
  if (runs > 1) return `The first of ${count(runs, "job")}`;
  return kind === "job" ? "This job" : "This instance";
}

/** Completes the sentence "This job will ...". */
function describeStart({ fits, expected }: Plan) {
  if (fits) {
    return (
      <>
        start <b>now</b>
      </>
    );
  }
  if (expected?.starts_by) {
    return (
      <>
        start around <b>{when(expected.starts_by)}</b>
      </>
    );
  }
  return <b>be queued</b>;
}

/** The price, start time and resources in the form's summary. */
export function Answer({ answer }: { answer: Plan }) {
  const nodes = useNodes().value.value;
  const { fits, impossible, node, price, denied, resources, runs = 1 } = answer;
  const nodeName = nodes?.find(({ id }) => id === node)?.name;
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
      {fits && !denied && <State kind="running">Starts now{nodeName && ` on ${nodeName}`}</State>}
      {!fits && <State kind={impossible ? "failed" : "waiting"}>{impossible ? "Can't start" : "Will be queued"}</State>}
      {!fits && <p class="reason">{withAdvice(answer)}</p>}
      {resources && (
        <p class="soft">
          {runCores(resources.cpu_milli)}, {size(resources.memory_mib)} memory{runs > 1 && " per job"}
        </p>
      )}
      {price?.paid_until && runs > 1 && (
        <p class="warn">
          Running one job at a time, {price.budget} runs out around {when(price.paid_until)}. It runs out sooner if jobs
          run in parallel.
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

/** How long the user must stop typing before the preview updates. */
const debounceMs = 300;

/** Asks the server where the instance would run, and asks again whenever the form or the cluster changes. */
export function usePlacement(draft: Draft, template: Template | undefined) {
  // Leave out to_be_deleted_at. It's the only field that depends on the clock, so requestOf can take 0 as the time.
  const request: CreateInstanceRequest = {
    ...requestOf(draft, template, 0),
    name: draft.flags.name || "new",
    to_be_deleted_at: undefined,
    dry_run: true,
    skip_registry: true, // don't look up the image on every change
  };

  // Serialize the request so that the hooks below compare it by value. It's empty until the form is complete.
  const json = isComplete(draft, template) ? JSON.stringify(request) : "";

  const debouncedJson = useSignal(json);
  const lastPlan = useRef<Plan | undefined>(undefined);
  useEffect(() => {
    const timer = setTimeout(() => (debouncedJson.value = json), debounceMs);
    return () => clearTimeout(timer);
  }, [json]);

  const { value, error } = useResource(() => dryRun(debouncedJson.value), [debouncedJson.value], {
    changedBy: ({ type }) => /^(run|node|device|price)\./.test(type),
  });

  // Keep showing the previous plan while the next one loads.
  if (value.value) lastPlan.current = value.value;
  return { answer: error.value ? undefined : lastPlan.current, error: error.value };
}

async function dryRun(requestJson: string): Promise<Plan | undefined> {
  if (!requestJson) return undefined;

  const answer = await bodyOf(api.POST("/berth/v1/instances", { body: JSON.parse(requestJson) }));
  return answer?.plan && { ...answer.plan.placement, runs: answer.job_array?.counts.total };
}
