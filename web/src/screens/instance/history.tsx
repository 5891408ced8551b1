// All runs of an instance, and what has happened.
import { State, type StateKind } from "../../components/badges";
import { Empty, Problem } from "../../components/placeholders";
import { Section } from "../../components/sections";
import { readRuns } from "../../data";
import { absolute, money, span, when } from "../../format";
import { now, useResource } from "../../live";
import { mayReadLog } from "../../me";
import type { Instance, Run } from "../../model";
import { clause, describeEvent, isStoppedByUser, useEvents } from "./events";
import { tabAddress, type TabProps } from "./tab";

const shown = 100; // the newest runs and events

export function History({ instance }: TabProps) {
  const runs = useResource(() => readRuns(instance.id), [instance.id], {
    changedBy: (event) => event.instance === instance.id,
    polls: true,
  });
  const events = useEvents(instance);
  return (
    <div class="history">
      <Section title="Runs">
        <Problem of={runs} />
        {runs.value.value?.length === 0 && (
          <Empty>{instance.run ? "The runs are older than berth remembers." : `${instance.name} was never started.`}</Empty>
        )}
        <ol>
          {runs.value.value
            ?.slice(-shown)
            .toReversed()
            .map((run) => (
              <RunRow key={run.id} run={run} instance={instance} />
            ))}
        </ol>
      </Section>
      <Section title="What happened">
        <Problem of={events} />
        {events.value.value?.length === 0 && <Empty>Nothing has happened lately.</Empty>}
        <ol>
          {events.value.value
            ?.slice(-shown)
            .toReversed()
            .map((event) => (
              <li key={event.id}>
                <time class="soft" dateTime={event.at} title={absolute(event.at)}>
                  {when(event.at)}
                </time>
                <span>{describeEvent(event, instance)}</span>
              </li>
            ))}
        </ol>
      </Section>
    </div>
  );
}

const kinds: Record<string, StateKind> = { running: "running", succeeded: "done", failed: "failed", lost: "failed", stopped: "stopped" };

function RunRow({ run, instance }: { run: Run; instance: Instance }) {
  return (
    <li>
      <State kind={kinds[run.phase] ?? "waiting"}>Run {run.attempt}</State>
      <p>
        {describeRun(run, instance)} {mayReadLog(instance) && run.node && <a href={tabAddress({ tab: "logs", run: run.id })}>Its log</a>}
      </p>
      <span>{run.cost_micro_usd ? money(run.cost_micro_usd) : ""}</span>
    </li>
  );
}

function describeRun({ times, phase, reason, message, stop_message }: Run, instance: Instance): string {
  const why = clause(stop_message || message, instance);
  if (!times?.running)
    return times?.ended
      ? `It ended at ${when(times.ended)}, before its start: ${why}`
      : `It has been waiting since ${when(times?.created)}.`;
  const length = span((times.ended ? Date.parse(times.ended) : now.value) - Date.parse(times.running));
  if (!times.ended) return `It has been running for ${length}, since ${when(times.running)}.`;
  const ran = `It ran for ${length} from ${when(times.running)}`;
  if (phase === "succeeded") return `${ran}, and ended without an error.`;
  if (phase === "stopped") return isStoppedByUser(reason, instance) ? `${ran}, and was ${why}` : `${ran}, and was stopped: ${why}`;
  return `${ran}, and ${phase === "lost" ? "was lost" : "failed"}: ${why}`;
}
