// The dialog for draining a node, which shows what will happen to each of its runs. A drain keeps new runs off the
// node, and stops the runs that are still active at a deadline.
import { type Signal, useSignal } from "@preact/signals";
import { api, bodyOf } from "../../api";
import { quote } from "../../commands";
import { Action, Dialog, Field } from "../../components/controls";
import { Command } from "../../components/copy";
import { Empty } from "../../components/placeholders";
import { span } from "../../format";
import { now } from "../../live";
import type { Node } from "../../model";
import { consequence, type NodeRun } from "./drain-effect";

/** The deadlines that the user can choose from, in seconds from now. */
const deadlines = [0, 15 * 60, 3600, 4 * 3600, 8 * 3600, 24 * 3600, 3 * 24 * 3600];

/** Returns the CLI flag for a deadline that is the given number of seconds away. */
export function deadlineFlag(seconds: number): string {
  if (!seconds) return "--now";

  const duration = seconds % 3600 === 0 ? `${seconds / 3600}h` : `${seconds / 60}m`;
  return `--deadline ${duration}`;
}

/**
 * Lets the user choose when a drain stops the remaining runs.
 * If mayWait is set, they can also choose no deadline, which sets seconds to Infinity.
 */
export function Deadline({ seconds, mayWait }: { seconds: Signal<number>; mayWait?: boolean }) {
  return (
    <Field label="Deadline">
      <select value={seconds} onChange={(event) => (seconds.value = Number(event.currentTarget.value))}>
        {mayWait && <option value={Infinity}>None (wait for runs to finish)</option>}
        {deadlines.map((choice) => (
          <option key={choice} value={choice}>
            {choice ? `In ${span(choice * 1000)}` : "Now"}
          </option>
        ))}
      </select>
    </Field>
  );
}

export function Drain({ node, onClose }: { node: Node; onClose: () => void }) {
  const seconds = useSignal(3600);
  const runs = node.runs ?? [];

  const drain = async () => {
    const body = { deadline_seconds: seconds.value };
    await bodyOf(api.POST("/berth/v1/nodes/{id}/drain", { params: { path: { id: node.id } }, body }));
    onClose();
  };

  return (
    <Dialog title={`Drain ${node.name}`} onClose={onClose}>
      <div class="content">
        <p>No new runs will be scheduled on this node. Any runs still active at the deadline will be stopped.</p>
        <Deadline seconds={seconds} />
        {runs.length ? (
          <Affected runs={runs} deadline={now.value + seconds.value * 1000} />
        ) : (
          <Empty>No active runs on this node</Empty>
        )}
        <footer>
          <Command text={`berth admin node drain ${quote(node.name)} ${deadlineFlag(seconds.value)}`} />
          <Action kind="danger" run={drain}>
            Drain {node.name}
          </Action>
        </footer>
      </div>
    </Dialog>
  );
}

/** Lists what will happen to each run if the node is drained by deadline, a timestamp in ms. */
export function Affected({ runs, deadline }: { runs: NodeRun[]; deadline: number }) {
  return (
    <div class="scroll">
      <table aria-label="Runs on this node">
        <thead>
          <tr>
            <th>Instance</th>
            <th>Owner</th>
            <th>Impact</th>
          </tr>
        </thead>
        <tbody>
          {runs.map((run) => (
            <tr key={run.run}>
              <td class="text">{run.instance_name || "–"}</td>
              <td>{run.user || "–"}</td>
              <td class="text">{consequence(run, deadline, now.value)}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
