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
          <Empty>{instance.run ? "Run history has expired" : "No runs yet"}</Empty>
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
      <Section title="Events">
        <Problem of={events} />
        {events.value.value?.length === 0 && <Empty>No recent events</Empty>}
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
        {describeRun(run, instance)} {mayReadLog(instance) && run.node && <a href={tabAddress({ tab: "logs", run: run.id })}>View logs</a>}
      </p>
      <span>{run.cost_micro_usd ? money(run.cost_micro_usd) : ""}</span>
    </li>
  );
}

function describeRun({ times, phase, reason, message, stop_message }: Run, instance: Instance): string {
  const why = clause(stop_message || message, instance);
  if (!times?.running)
    return times?.ended
      ? `Ended at ${when(times.ended)} without starting: ${why}`
      : `Pending since ${when(times?.created)}.`;
  const length = span((times.ended ? Date.parse(times.ended) : now.value) - Date.parse(times.running));
  if (!times.ended) return `Running since ${when(times.running)} (${length}).`;
  const ran = `Started ${when(times.running)}`;
  if (phase === "succeeded") return `${ran}, succeeded after ${length}.`;
  if (phase === "stopped" && isStoppedByUser(reason, instance)) return `${ran}, stopped after ${length} (${stop_message || message}).`;
  return `${ran}, ${phase === "lost" || phase === "stopped" ? phase : "failed"} after ${length}: ${why}`;
}
