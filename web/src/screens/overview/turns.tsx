// Whose turn is next in the queue, and why.
import { api, bodyOf } from "../../api";
import { withWorkspace } from "../../commands";
import { Card, Empty, Failure } from "../../components/basics";
import { short } from "../../format";
import { eventsOf, useResource } from "../../live";
import { openWorkspaces } from "../../me";
import type { FairShareUser } from "../../model";
import { href } from "../../router";

const shown = 20;

const hours = (ms = 0) => `${short(ms / 3_600_000)} h`;

export function Turns() {
  const fair = useResource(() => bodyOf(api.GET("/berth/v1/usage/fair", { params: { query: { workspace: "*" } } })), [], {
    polls: true,
    changedBy: eventsOf("run."),
  });
  const report = fair.value.value;
  const rows = report?.items ?? [];
  const hasWorkspaces = rows.some((row) => row.workspace !== rows[0].workspace);
  return (
    <Card title="Whose turn is next">
      <Failure error={fair.error.value} />
      {rows.some((row) => row.position) ? <p>{report?.summary}</p> : <Empty>{report?.summary ?? "…"}</Empty>}
      {rows.length > 0 && (
        <>
          <table class="plain">
            <thead>
              <tr>
                <th>Position</th>
                <th>User</th>
                <th class="right p2">Recent GPU time</th>
                <th class="right p2">GPUs now</th>
                <th class="right">Score</th>
                <th class="right p2">Waiting</th>
                <th>Next run, and why</th>
              </tr>
            </thead>
            <tbody>
              {rows.slice(0, shown).map((row) => (
                <Turn key={`${row.workspace}/${row.user}`} row={row} hasWorkspace={hasWorkspaces} />
              ))}
            </tbody>
          </table>
          <p class="faint note">
            {rows.length > shown && `${rows.length - shown} more users follow. `}
            {report?.rule}
          </p>
        </>
      )}
    </Card>
  );
}

function Turn({ row, hasWorkspace }: { row: FairShareUser; hasWorkspace: boolean }) {
  return (
    <tr>
      <td>{row.position}</td>
      <td class="text">
        {row.user}
        {hasWorkspace && <small> in {openWorkspaces().find(({ id }) => id === row.workspace)?.slug ?? "an archived workspace"}</small>}
      </td>
      <td class="right p2">{hours(row.recent_gpu_ms)}</td>
      <td class="right p2">
        {short((row.held_gpu_milli ?? 0) / 1000)}
        {row.counts_as_gpu_milli && <small> (cores or memory count as {short(row.counts_as_gpu_milli / 1000)})</small>}
      </td>
      <td class="right">
        {hours(row.score_ms)}
        {row.group_score_ms && <small> (group: {hours(row.group_score_ms)})</small>}
      </td>
      <td class="right p2">{row.waiting}</td>
      <td class="text">
        {row.next_instance && <a href={href(`instances/${row.next_instance}`)}>{row.next_name}</a>}
        {row.next_instance && ": "}
        {withWorkspace(row.workspace, row.why)}
      </td>
    </tr>
  );
}
