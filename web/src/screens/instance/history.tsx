// Why the instance has its status, what has happened, and all of its runs.
import { withWorkspace } from "../../commands";
import { api, bodyOf, listAll } from "../../api";
import { Badge, Card, Empty, Failure, Time, type Tone } from "../../components/basics";
import { readRuns } from "../../data";
import { absolute, span, money, inLocalTime } from "../../format";
import { now, useResource } from "../../live";
import { mayRead } from "../../me";
import type { Event, Run } from "../../model";
import { plainText } from "./log-text";
import { tabAddress, type TabProps } from "./tab";

type InstanceProps = Pick<TabProps, "instance">;

export function History({ instance }: TabProps) {
  return (
    <div class="history">
      <div>
        <Why instance={instance} />
        <Runs instance={instance} />
      </div>
      <Events instance={instance} />
    </div>
  );
}

const pathOf = (id: string) => ({ path: { id } });

/** Why the instance has its status. Hosts and other runs change the answer for a waiting instance. */
function Why({ instance }: InstanceProps) {
  const explanation = useResource(() => bodyOf(api.GET("/berth/v1/instances/{id}/explain", { params: pathOf(instance.id) })), [instance.id, instance.status], {
    changedBy: ({ type }) => instance.status === "PENDING" && (type.startsWith("run.") || type.startsWith("node.")),
  });
  const answer = explanation.value.value;
  const placement = answer?.placement;
  const price = answer?.price;
  return (
    <Card title="Why">
      <Failure error={explanation.error.value} />
      <p>{withWorkspace(instance.workspace, answer?.message) || answer?.reason}</p>
      {placement?.fits && <p class="good">{placement.message || "The instance starts now."}</p>}
      {placement?.impossible && <p class="bad">No host of the cluster can ever run this instance, so that waiting doesn't help. Choose fewer resources under Edit.</p>}
      {price?.paid_until && (
        <p>
          Paid until about {absolute(price.paid_until)} by {price.budget}.
        </p>
      )}
      {price?.note && <p>{price.note}</p>}
      {instance.status === "FAILED" && instance.run && mayRead(instance) && <LastOutput instance={instance} run={instance.run} />}
    </Card>
  );
}

function LastOutput({ instance, run }: InstanceProps & { run: string }) {
  const output = useResource(() => bodyOf(api.GET("/berth/v1/instances/{id}/logs", { params: { ...pathOf(instance.id), query: { run, tail: 10 } }, parseAs: "text" })), [run]);
  const text = output.value.value?.split("\n").map(plainText).join("\n").trim();
  if (!text) return null;
  return (
    <>
      <p class="faint">Last output:</p>
      <pre class="last-output">{text}</pre>
    </>
  );
}

const shown = 100; // the newest runs and events

const tones: Record<string, Tone> = { running: "good", succeeded: "good", failed: "bad", lost: "bad", stopped: "off", stopping: "off" };

function Runs({ instance }: InstanceProps) {
  const runs = useResource(() => readRuns(instance.id), [instance.id], { changedBy: (event) => event.instance === instance.id });
  const list = runs.value.value?.slice(-shown).toReversed();
  return (
    <Card title="Runs">
      <Failure error={runs.error.value} />
      {list?.length === 0 && <Empty>The instance was never started.</Empty>}
      <ul class="list">
        {list?.map((run) => (
          <li key={run.id} class="run">
            <b>{run.attempt}</b>
            <div>
              <Badge tone={tones[run.phase] ?? "warn"}>{run.phase}</Badge> {withWorkspace(run.workspace, run.message)}
              <small>
                <Time at={run.times?.created} /> · ran {runTime(run)}{run.times?.ended && ` · ${money(run.cost_micro_usd)}`}
                {run.exit_code !== undefined && ` · exit code ${run.exit_code}`}
                {run.oom_killed && " · out of memory"}
                {mayRead(instance) && (
                  <>
                    {" "}
                    · <a href={tabAddress({ tab: "logs", run: run.id })}>logs</a>
                  </>
                )}
              </small>
            </div>
          </li>
        ))}
      </ul>
    </Card>
  );
}

function runTime({ times }: Run): string {
  if (!times?.running) return "–";
  return span((times.ended ? Date.parse(times.ended) : now.value) - Date.parse(times.running));
}

function Events({ instance }: InstanceProps) {
  const events = useResource(
    () => listAll<Event>((page) => api.GET("/berth/v1/events", { params: { query: { object: instance.id, ...page } } })),
    [instance.id],
    { changedBy: (event) => event.instance === instance.id },
  );
  return (
    <Card title="Events">
      <Failure error={events.error.value} />
      <ol class="list">
        {events.value.value?.slice(-shown).toReversed().map((event) => (
          <li key={event.id} class="event">
            <small>
              <Time at={event.at} />
            </small>
            <span>{withWorkspace(event.workspace, inLocalTime(event.message)) || event.type}</span>
          </li>
        ))}
      </ol>
    </Card>
  );
}
