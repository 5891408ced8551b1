// The wait of an instance in the queue: its position, its expected start, who is in the way, and what would help.
import { api, bodyOf } from "../../api";
import { berth, withWorkspace } from "../../commands";
import { Card, Command, Time } from "../../components/basics";
import { absolute } from "../../format";
import { eventsOf, useResource } from "../../live";
import type { Instance, QueueEntry } from "../../model";

export function ExpectedStart({ entry }: { entry: QueueEntry }) {
  if (!entry.starts_at) return <>unknown, because {withWorkspace(entry.workspace, entry.unknown_because)}</>;
  return Date.parse(entry.starts_at) <= Date.now() ? <>now</> : <>{absolute(entry.starts_at)} (<Time at={entry.starts_at} />)</>;
}

export function Queue({ instance }: { instance: Instance }) {
  const answer = useResource(() => bodyOf(api.GET("/berth/v1/instances/{id}/explain", { params: { path: { id: instance.id } } })), [instance.id], { changedBy: eventsOf("run.", "node."), polls: true });
  const entry = answer.value.value?.queue;
  if (!entry?.position) return null;
  const changed = { ...instance, name: entry.array ?? instance.name };
  return (
    <Card title={`Position ${entry.position} in the queue`}>
      <p>
        Expected start: <ExpectedStart entry={entry} />
      </p>
      <ul class="list">
        {entry.in_the_way?.map(({ name, owner, holds, node, ends_by }, i) => (
          <li key={i}>
            In the way: <b>{name ? `${name} (${owner})` : "a run of another workspace"}</b> with {holds} on {node}, {ends_by ? <>ends <Time at={ends_by} /> at the latest</> : "no known end"}
          </li>
        ))}
        {entry.advice?.map(({ flags, starts_at }) => (
          <li key={flags}>
            With {flags} it would start {starts_at ? <Time at={starts_at} /> : "now"}: <Command text={berth("set", changed, flags)} />
          </li>
        ))}
        {!entry.starts_at && entry.in_the_way && entry.on_wait !== "ask" && (
          <li>
            Ask the owners in the way to make room: <Command text={berth("set", changed, "--on-wait ask")} />
          </li>
        )}
      </ul>
    </Card>
  );
}
