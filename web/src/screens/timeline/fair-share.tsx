// The dialog that explains the queue's order. The server gives each user a fair-share score based on their GPU usage.
// Scores are in GPU time, and fields that end in gpu_milli are in thousandths of a GPU.
import { useSignal } from "@preact/signals";
import { api, bodyOf } from "../../api";
import { withWorkspace } from "../../commands";
import { Dialog } from "../../components/controls";
import { Skeleton, Problem } from "../../components/placeholders";
import { count, inLocalTime, short } from "../../format";
import { eventsOf, useResource } from "../../live";
import { openWorkspaces } from "../../me";
import type { FairShareUser } from "../../model";
import { href } from "../../router";

const maxRows = 20;

const hours = (ms = 0) => `${short(ms / 3_600_000)}h`;

/** A button that opens the fair-share dialog. */
export function FairShareOrder() {
  const isOpen = useSignal(false);
  return (
    <>
      <button type="button" class="quiet" onClick={() => (isOpen.value = true)}>
        Fair share
      </button>
      {isOpen.value && (
        <Dialog title="Fair share" onClose={() => (isOpen.value = false)}>
          <Report />
        </Dialog>
      )}
    </>
  );
}

const readReport = () => bodyOf(api.GET("/berth/v1/usage/fair", { params: { query: { workspace: "*" } } }));

function Report() {
  const fair = useResource(readReport, [], { polls: true, changedBy: eventsOf("run.") });
  const report = fair.value.value;
  const rows = report?.items ?? [];
  const spansWorkspaces = rows.some((row) => row.workspace !== rows[0].workspace);

  return (
    <div class="content turns">
      <Problem of={fair} />
      <p>{report?.summary ?? <Skeleton width={300} />}</p>
      {rows.length > 0 && (
        <table>
          <thead>
            <tr>
              <th>Position</th>
              <th>User</th>
              <th class="right hide">Recent GPU time</th>
              <th class="right hide">GPUs in use</th>
              <th class="right">Score</th>
              <th class="right hide">Queued</th>
              <th>Next run</th>
            </tr>
          </thead>
          <tbody>
            {rows.slice(0, maxRows).map((row) => (
              <UserRow key={`${row.workspace}/${row.user}`} row={row} showsWorkspace={spansWorkspaces} />
            ))}
          </tbody>
        </table>
      )}
      <p class="small soft">
        {rows.length > maxRows && `${count(rows.length - maxRows, "more user")} not shown. `}
        {report?.rule}
      </p>
    </div>
  );
}

function workspaceLabel(id: string | undefined): string {
  return openWorkspaces().find((workspace) => workspace.id === id)?.slug ?? "an archived workspace";
}

function UserRow({ row, showsWorkspace }: { row: FairShareUser; showsWorkspace: boolean }) {
  return (
    <tr>
      <td>{row.position}</td>
      <td class="text">
        {row.user}
        {showsWorkspace && <small> in {workspaceLabel(row.workspace)}</small>}
      </td>
      <td class="right hide">{hours(row.recent_gpu_ms)}</td>
      <td class="right hide">
        {short((row.held_gpu_milli ?? 0) / 1000)}
        {row.counts_as_gpu_milli && (
          <small> (counted as {short(row.counts_as_gpu_milli / 1000)} due to CPU or memory use)</small>
        )}
      </td>
      <td class="right">
        {hours(row.score_ms)}
        {row.group_score_ms && <small> (group: {hours(row.group_score_ms)})</small>}
      </td>
      <td class="right hide">{row.waiting}</td>
      <td class="text">
        {row.next_instance && <a href={href(`instances/${row.next_instance}`)}>{row.next_name}</a>}
        {row.next_instance && ": "}
        {withWorkspace(row.workspace, inLocalTime(row.why))}
      </td>
    </tr>
  );
}
