// Lists what is running now, what each run costs, and which GPUs are allocated but idle.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { LiveAmount } from "../../components/amount";
import { Avatar } from "../../components/badges";
import { Action } from "../../components/controls";
import { Skeleton, Problem } from "../../components/placeholders";
import { Section } from "../../components/sections";
import { releaseIdle } from "../../components/stop";
import { readInstances, useDevices, useDeviceMetrics } from "../../data";
import { count, hourly, when } from "../../format";
import { countRunGpus } from "../../gangs";
import { sumOf } from "../../lists";
import { eventsOf, useResource } from "../../live";
import { canChange } from "../../me";
import type { Instance } from "../../model";
import { isMe } from "../../people";
import { instanceHref } from "../../router";
import { rateOf } from "../instances/cells";
import { findIdleRuns, type IdleRun } from "./idle";

/** Sorts the user's own instances before everyone else's. */
function mineFirst(a: Instance, b: Instance): number {
  if (isMe(a.owner) === isMe(b.owner)) return 0;
  return isMe(a.owner) ? -1 : 1;
}

/** Sorts the user's own instances first, then the most expensive, then by name. */
const byRelevance = (a: Instance, b: Instance) =>
  mineFirst(a, b) || rateOf(b) - rateOf(a) || a.name.localeCompare(b.name);

/** Shows the idle runs, and then all active runs, of a workspace or of all workspaces ("*"). */
export function ActiveRuns({ scope }: { scope: string }) {
  const instances = useResource(() => readInstances({ workspace: scope, status: "RUNNING", array: "*" }), [scope], {
    polls: true,
    changedBy: eventsOf("run.", "instance."),
  });
  const devices = useDevices().value.value;
  const samples = useDeviceMetrics().value.value;

  // A job that runs on several nodes already includes its members, which have group set, so they're left out. The tasks
  // of a job array, which have array set, can appear under "Idle GPUs", but "Running now" only lists the array itself.
  const active = instances.value.value?.filter(({ group }) => !group);
  const running = active?.filter(({ array }) => !array).sort(byRelevance);
  const hasRunning = !!running?.length;

  const idle = active && devices && samples ? findIdleRuns(active, devices, samples, Date.now()) : [];
  idle.sort((a, b) => mineFirst(a.instance, b.instance));

  const idleRate = sumOf(idle, ({ rate }) => rate);
  const runningRate = sumOf(running ?? [], rateOf);

  return (
    <>
      {idle.length > 0 && (
        <Section title="Idle GPUs" end={<small>{hourly(idleRate)}</small>} class="costs-idle">
          <ShortList items={idle} row={(run) => <IdleRow key={run.instance.id} {...run} />} />
        </Section>
      )}
      <Section title="Running now" end={hasRunning && <small>{hourly(runningRate)}</small>} class="costs-running">
        <Problem of={instances} />
        {!running && !instances.error.value && <Skeleton width="100%" />}
        {running?.length === 0 && <p class="empty">No active runs</p>}
        {hasRunning && (
          <ShortList items={running} row={(instance) => <RunningRow key={instance.id} instance={instance} />} />
        )}
      </Section>
    </>
  );
}

const firstRows = 6;

/** Shows the first rows of a list, and a button that reveals the rest. */
function ShortList<T>({ items, row }: { items: T[]; row: (item: T) => ComponentChildren }) {
  const expanded = useSignal(false);
  const shown = expanded.value ? items : items.slice(0, firstRows);

  return (
    <>
      <ul>{shown.map(row)}</ul>
      {items.length > firstRows && (
        <button type="button" class="small costs-more" onClick={() => (expanded.value = !expanded.value)}>
          {expanded.value ? "Show less" : `Show all ${items.length}`}
        </button>
      )}
    </>
  );
}

const Name = ({ instance }: { instance: Instance }) => (
  <a href={instanceHref(instance)} title={`${instance.name} (${instance.owner})`}>
    <b>{instance.name}</b>
    <span class="hidden-text"> ({instance.owner})</span>
  </a>
);

function IdleRow({ instance, gpus, since, cost, rate }: IdleRun) {
  const totalGpus = countRunGpus(instance);
  return (
    <li>
      <Avatar user={instance.owner} />
      <span class="name">
        <Name instance={instance} />
        <span class="soft">
          {gpus < totalGpus && `${gpus} of ${totalGpus} GPUs `}since {when(since)}
        </span>
      </span>
      <b class="right fades">
        <LiveAmount micro={cost} perHour={rate} />
      </b>
      {isMe(instance.owner) && canChange(instance) && (
        <Action small run={() => releaseIdle(instance)}>
          {instance.service ? "Sleep" : "Stop"}
        </Action>
      )}
    </li>
  );
}

/** Describes how large an instance is, such as "8 tasks" or "2 GPUs". */
function sizeOf(instance: Instance): string {
  if (instance.job_array) return count(instance.job_array.counts.running, "task");

  const gpus = countRunGpus(instance);
  return gpus ? count(gpus, "GPU") : "no GPU";
}

function RunningRow({ instance }: { instance: Instance }) {
  const rate = rateOf(instance);
  return (
    <li>
      <Avatar user={instance.owner} />
      <span class="name">
        <Name instance={instance} />
      </span>
      <span class="soft hide">{sizeOf(instance)}</span>
      <span class="soft right">{rate ? hourly(rate) : "free"}</span>
      <b class="right fades">
        <LiveAmount micro={instance.cost_micro_usd} perHour={rate} />
      </b>
    </li>
  );
}
