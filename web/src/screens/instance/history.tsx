// The History tab, which lists an instance's events and its runs. Each start of the instance creates a new run.
import { State, type StateKind } from "../../components/badges";
import { Empty, Problem } from "../../components/placeholders";
import { Section } from "../../components/sections";
import { readRuns } from "../../data";
import { absolute, money, span, when } from "../../format";
import { now, useResource } from "../../live";
import { canReadLog } from "../../me";
import type { Instance, Run } from "../../model";
import { clause, describeEvent, isStoppedByUser, useEvents } from "./events";
import { tabAddress, type TabProps } from "./tab";

const maxRows = 100;

/** Returns the last maxRows items of a chronological list, newest first. */
function newestFirst<T>(items: T[] | undefined) {
  return items?.slice(-maxRows).toReversed();
}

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
          {newestFirst(runs.value.value)?.map((run) => (
            <RunRow key={run.id} run={run} instance={instance} />
          ))}
        </ol>
      </Section>
      <Section title="Events">
        <Problem of={events} />
        {events.value.value?.length === 0 && <Empty>No recent events</Empty>}
        <ol>
          {newestFirst(events.value.value)?.map((event) => (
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

/** The badge for each phase of a run. Other phases get the "waiting" badge. */
const badgeKinds: Record<string, StateKind> = {
  running: "running",
  succeeded: "done",
  failed: "failed",
  lost: "failed",
  stopped: "stopped",
};

function RunRow({ run, instance }: { run: Run; instance: Instance }) {
  const hasLogs = canReadLog(instance) && run.node;
  return (
    <li>
      <State kind={badgeKinds[run.phase] ?? "waiting"}>Run {run.attempt}</State>
      <p>
        {describeRun(run, instance)} {hasLogs && <a href={tabAddress({ tab: "logs", run: run.id })}>View logs</a>}
      </p>
      <span>{run.cost_micro_usd ? money(run.cost_micro_usd) : ""}</span>
    </li>
  );
}

function describeRun({ times, phase, reason, message, stop_message }: Run, instance: Instance): string {
  const why = clause(stop_message || message, instance);
  if (!times?.running) {
    if (times?.ended) return `Ended at ${when(times.ended)} without starting: ${why}`;
    return `Pending since ${when(times?.created)}.`;
  }

  const end = times.ended ? Date.parse(times.ended) : now.value;
  const length = span(end - Date.parse(times.running));
  if (!times.ended) return `Running since ${when(times.running)} (${length}).`;

  const started = `Started ${when(times.running)}`;
  if (phase === "succeeded") return `${started}, succeeded after ${length}.`;
  if (phase === "stopped" && isStoppedByUser(reason, instance)) {
    return `${started}, stopped after ${length} (${stop_message || message}).`;
  }

  const outcome = phase === "lost" || phase === "stopped" ? phase : "failed";
  return `${started}, ${outcome} after ${length}: ${why}`;
}
