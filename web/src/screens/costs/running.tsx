// What runs now, what each run costs, and which GPUs are held but idle.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { LiveAmount } from "../../components/amount";
import { Avatar } from "../../components/badges";
import { Action } from "../../components/controls";
import { Skeleton, Problem } from "../../components/placeholders";
import { Section } from "../../components/sections";
import { stopWithUndo } from "../../components/stop";
import { readInstances, useDevices, useDeviceMetrics } from "../../data";
import { count, hourly, when } from "../../format";
import { countRunGpus } from "../../gangs";
import { sumOf } from "../../lists";
import { eventsOf, useResource } from "../../live";
import { mayChange } from "../../me";
import type { Instance } from "../../model";
import { isMe } from "../../people";
import { instanceHref } from "../../router";
import { rateOf } from "../instances/cells";
import { findIdleRuns, type IdleRun } from "./idle";

/** The idle runs and all runs of a workspace, or of all workspaces ("*"). */
export function ActiveRuns({ scope }: { scope: string }) {
  const instances = useResource(() => readInstances({ workspace: scope, status: "RUNNING", array: "*" }), [scope], {
    polls: true,
    changedBy: eventsOf("run.", "instance."),
  });
  const devices = useDevices().value.value;
  const samples = useDeviceMetrics().value.value;
  const all = instances.value.value?.filter(({ group }) => !group); // a gang includes its ranks
  const idle = all && devices && samples ? findIdleRuns(all, devices, samples, Date.now()) : [];
  const running = all
    ?.filter(({ array }) => !array)
    .sort((a, b) => +isMe(b.owner) - +isMe(a.owner) || rateOf(b) - rateOf(a) || a.name.localeCompare(b.name));
  return (
    <>
      {idle.length > 0 && (
        <Section title="Idle GPUs" end={<small>{hourly(sumOf(idle, ({ rate }) => rate))}</small>} class="costs-idle">
          <ShortList
            items={idle.toSorted((a, b) => +isMe(b.instance.owner) - +isMe(a.instance.owner))}
            row={(run) => <IdleRow key={run.instance.id} {...run} />}
          />
        </Section>
      )}
      <Section title="Running now" end={!!running?.length && <small>{hourly(sumOf(running, rateOf))}</small>} class="costs-running">
        <Problem of={instances} />
        {!running && !instances.error.value && <Skeleton width="100%" />}
        {running?.length === 0 && <p class="empty">No active runs</p>}
        {!!running?.length && <ShortList items={running} row={(instance) => <RunningRow key={instance.id} instance={instance} />} />}
      </Section>
    </>
  );
}

const firstRows = 6;

/** The first rows of a list, and a button for the rest. */
function ShortList<T>({ items, row }: { items: T[]; row: (item: T) => ComponentChildren }) {
  const showsAll = useSignal(false);
  return (
    <>
      <ul>{items.slice(0, showsAll.value ? undefined : firstRows).map(row)}</ul>
      {items.length > firstRows && (
        <button type="button" class="small costs-more" onClick={() => (showsAll.value = !showsAll.value)}>
          {showsAll.value ? `Show less` : `Show all ${items.length}`}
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
  const held = countRunGpus(instance);
  return (
    <li>
      <Avatar user={instance.owner} />
      <span class="name">
        <Name instance={instance} />
        <span class="soft">
          {gpus < held && `${gpus} of ${held} GPUs `}since {when(since)}
        </span>
      </span>
      <b class="right fades">
        <LiveAmount micro={cost} perHour={rate} />
      </b>
      {isMe(instance.owner) && mayChange(instance) && (
        <Action small run={() => stopWithUndo([instance])}>
          Stop
        </Action>
      )}
    </li>
  );
}

function RunningRow({ instance }: { instance: Instance }) {
  const gpus = countRunGpus(instance);
  return (
    <li>
      <Avatar user={instance.owner} />
      <span class="name">
        <Name instance={instance} />
      </span>
      <span class="soft hide">
        {instance.job_array ? count(instance.job_array.counts.running, "task") : gpus ? count(gpus, "GPU") : "no GPU"}
      </span>
      <span class="soft right">{rateOf(instance) ? hourly(rateOf(instance)) : "free"}</span>
      <b class="right fades">
        <LiveAmount micro={instance.cost_micro_usd} perHour={rateOf(instance)} />
      </b>
    </li>
  );
}
