// The kill switch of a workspace or the cluster. Turning it on stops everything that runs there, and blocks new runs.
import { useSignal } from "@preact/signals";
import { api, bodyOf } from "../../api";
import { quote } from "../../commands";
import { Action, Dialog, Field } from "../../components/controls";
import { CopyLine } from "../../components/copy";
import { Failure } from "../../components/placeholders";
import { eventsOf, useResource } from "../../live";
import type { KillSwitch } from "../../model";
import { workspaceName } from "../workspaces";

interface SwitchProps {
  /** The workspace's ID, or undefined for the cluster's kill switch. */
  workspace?: string;
  /** The workspace's slug, or the cluster's name. */
  name: string;
  isOn: boolean;
  refresh: () => Promise<void>;
}

/** Fetches the kill switch of the workspace with the given ID, or of the cluster if there is no ID. */
function readSwitch(id: string | undefined): Promise<KillSwitch> {
  if (!id) return bodyOf(api.GET("/berth/v1/cluster/kill-switch"));
  return bodyOf(api.GET("/berth/v1/workspaces/{id}/kill-switch", { params: { path: { id } } }));
}

/** Turns a workspace's kill switch on or off, or the cluster's if there is no ID. */
function setSwitch(id: string | undefined, active: boolean): Promise<KillSwitch> {
  const body = { active };
  if (!id) return bodyOf(api.POST("/berth/v1/cluster/kill-switch", { body }));
  return bodyOf(api.POST("/berth/v1/workspaces/{id}/kill-switch", { params: { path: { id } }, body }));
}

/** A button that turns the switch off right away, or opens a confirmation dialog to turn it on. */
export function KillSwitchButton(props: SwitchProps) {
  const open = useSignal(false);

  if (props.isOn) {
    return (
      <Action small run={() => setSwitch(props.workspace, false).then(props.refresh)}>
        Turn off kill switch
      </Action>
    );
  }

  const scope = props.workspace ? `workspace ${props.name}` : "the cluster";
  return (
    <>
      <button
        type="button"
        class="small danger"
        aria-label={`Kill switch for ${scope}`}
        onClick={() => (open.value = true)}
      >
        Kill switch…
      </button>
      {open.value && <KillSwitchDialog {...props} onClose={() => (open.value = false)} />}
    </>
  );
}

/** Lists the runs that the switch would stop. To confirm, the user must type the workspace's or cluster's name. */
function KillSwitchDialog({ workspace, name, refresh, onClose }: SwitchProps & { onClose: () => void }) {
  const typed = useSignal("");
  const preview = useResource(() => readSwitch(workspace), [workspace], { changedBy: eventsOf("run.") });

  const stop = async () => {
    await setSwitch(workspace, true);
    await refresh();
    onClose();
  };

  const scope = workspace ? `workspace ${name}` : "all workspaces";
  const command = workspace ? `berth workspace kill-switch on ${quote(name)}` : "berth admin cluster kill-switch on";

  return (
    <Dialog title={`Stop everything in ${scope}`} onClose={onClose}>
      <div class="content">
        <p>
          This stops every run in {scope} and blocks new ones until you turn the kill switch off. Files are kept.
          Stopped runs won't restart automatically.
        </p>
        <Failure error={preview.error.value} />
        {preview.value.value && <AffectedRuns preview={preview.value.value} />}
        <Field label={`Type ${name} to confirm`}>
          <input
            value={typed}
            autocomplete="off"
            spellcheck={false}
            onInput={(event) => (typed.value = event.currentTarget.value)}
          />
        </Field>
        <footer>
          <CopyLine text={command} />
          <Action kind="danger" disabled={typed.value.trim() !== name} run={stop}>
            Stop everything
          </Action>
        </footer>
      </div>
    </Dialog>
  );
}

function AffectedRuns({ preview }: { preview: KillSwitch }) {
  const unreachable = preview.unreachable ?? [];
  const runs = [...(preview.runs ?? []), ...unreachable];
  if (!runs.length) return <p class="empty">No active runs</p>;

  return (
    <div class="costs-stopped" tabIndex={0}>
      <table aria-label="Runs that will be stopped">
        <thead>
          <tr>
            <th>Instance</th>
            <th>Owner</th>
            <th>Workspace</th>
            <th>Node</th>
          </tr>
        </thead>
        <tbody>
          {runs.map((run) => (
            <tr key={run.run}>
              <td>{run.name || "external run"}</td>
              <td>{run.user}</td>
              <td>{workspaceName(run.workspace)}</td>
              <td>
                {run.node_name || "–"}
                {unreachable.includes(run) && " (stops when the node reconnects)"}
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
