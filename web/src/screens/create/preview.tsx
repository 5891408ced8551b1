// The preview of a new instance: whether the instance would start now, the price, and the same as a command.
import { useSignal } from "@preact/signals";
import { useEffect, useRef } from "preact/hooks";
import { api, bodyOf } from "../../api";
import { Badge, Command, Failure, Time } from "../../components/basics";
import { useNodes } from "../../data";
import { Fix } from "../../components/status";
import { absolute, money } from "../../format";
import { useResource } from "../../live";
import type { CreateInstanceRequest, Placement, Template } from "../../model";
import { commandLine } from "./command-line";
import { type Draft, isComplete, requestOf } from "./draft";

export function Preview({ draft, template }: { draft: Draft; template: Template | undefined }) {
  const { answer, error } = usePlacement(draft, template);
  return (
    <>
      <div aria-live="polite">{answer ? <Answer answer={answer} /> : <p class="faint">…</p>}</div>
      <Failure error={error} />
      <p>The same as a command:</p>
      <Command text={commandLine(draft, template)} />
    </>
  );
}

function Answer({ answer }: { answer: Placement }) {
  const nodes = useNodes().value.value;
  const { fits, impossible, message, node, price, expected, denied } = answer;
  const name = nodes?.find(({ id }) => id === node)?.name;
  const rate = price?.rate_micro_usd_per_hour;
  return (
    <>
      {denied && <Badge tone="bad">Can't start now</Badge>}
      {denied && <p>{denied}</p>}
      {fits && !denied && <Badge tone="good">Would start now{name && ` on ${name}`}</Badge>}
      {!fits && <Badge tone={impossible ? "bad" : "warn"}>{impossible ? "Can't start" : "Would wait"}</Badge>}
      {!fits && <p>{message}</p>}
      {expected?.starts_by && (
        <p>
          Starts <Time at={expected.starts_by} /> at the latest.
        </p>
      )}
      {(fits || rate) && <p class="price">{rate ? `${money(rate)} an hour` : "free"}</p>}
      {price?.paid_until && (
        <p class="faint">
          Ends at about {absolute(price.paid_until)} (<Time at={price.paid_until} />), when {price.budget} is used up. <Fix fix={price.fix} />
        </p>
      )}
      {price?.note && <p class="warn">{price.note}</p>}
    </>
  );
}

const pause = 300; // ms without typing, before the server is asked

/** Asks the server about a place for the instance, after each change of the form and of the cluster. */
function usePlacement(draft: Draft, template: Template | undefined) {
  const request: CreateInstanceRequest = { ...requestOf(draft, template, 0), name: draft.flags.name || "new", to_be_deleted_at: undefined, dry_run: true };
  const text = isComplete(draft, template) ? JSON.stringify(request) : "";
  const question = useSignal(text);
  const last = useRef<Placement | undefined>(undefined);
  useEffect(() => {
    const timer = setTimeout(() => (question.value = text), pause);
    return () => clearTimeout(timer);
  }, [text]);
  const { value, error } = useResource(() => ask(question.value), [question.value], { changedBy: ({ type }) => /^(run|node|device|price)\./.test(type) });
  if (value.value) last.current = value.value;
  return { answer: error.value ? undefined : last.current, error: error.value };
}

async function ask(question: string): Promise<Placement | undefined> {
  if (!question) return undefined;
  const answer = await bodyOf(api.POST("/berth/v1/instances", { body: JSON.parse(question) }));
  return answer?.plan?.placement;
}
