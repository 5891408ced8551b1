// The first runs in the queue, with their expected starts.
import { api, bodyOf } from "../../api";
import { Card, Command, Elapsed } from "../../components/basics";
import { eventsOf, useResource } from "../../live";
import { href } from "../../router";
import { ExpectedStart } from "../instance/queue";

const shown = 10;

export function Queue() {
  const page = useResource(() => bodyOf(api.GET("/berth/v1/queue", { params: { query: { limit: shown } } })), [], { changedBy: eventsOf("run.", "node."), polls: true }).value.value;
  const entries = page?.items?.filter((entry) => entry.position);
  if (!entries?.length) return null;
  return (
    <Card title="Queue" aside={<Command text="berth queue" />}>
      <ul class="list">
        {entries.map((entry) => (
          <li key={entry.run}>
            {entry.position}.{" "}
            <a href={href(`instances/${entry.instance}`)}>
              <b>{entry.name}</b>
            </a>{" "}
            of {entry.user}, has waited for <Elapsed since={entry.since} />
            <br />
            <small>
              Expected start: <ExpectedStart entry={entry} />
            </small>
          </li>
        ))}
      </ul>
    </Card>
  );
}
