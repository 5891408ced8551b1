// The kill switch of a workspace or of the cluster, with the runs that the switch stops.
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
  /** Id of the workspace; undefined: the kill switch of the cluster. */
  workspace?: string;
  /** Slug of the workspace, or name of the cluster. */
  name: string;
  isOn: boolean;
  refresh: () => Promise<void>;
}

const read = (id: string | undefined): Promise<KillSwitch> =>
  bodyOf(id ? api.GET("/berth/v1/workspaces/{id}/kill-switch", { params: { path: { id } } }) : api.GET("/berth/v1/cluster/kill-switch"));

function turn(id: string | undefined, active: boolean): Promise<KillSwitch> {
  const body = { active };
  return bodyOf(
    id
      ? api.POST("/berth/v1/workspaces/{id}/kill-switch", { params: { path: { id } }, body })
      : api.POST("/berth/v1/cluster/kill-switch", { body }),
  );
}

export function KillSwitchButton(props: SwitchProps) {
  const isOpen = useSignal(false);
  if (props.isOn)
    return (
      <Action small run={() => turn(props.workspace, false).then(props.refresh)}>
        Turn off kill switch
      </Action>
    );
  return (
    <>
      <button
        type="button"
        class="small danger"
        aria-label={`Kill switch for ${props.workspace ? `workspace ${props.name}` : "the cluster"}`}
        onClick={() => (isOpen.value = true)}
      >
        Kill switch…
      </button>
      {isOpen.value && <KillSwitchDialog {...props} onClose={() => (isOpen.value = false)} />}
    </>
  );
}

/** Names the runs that the switch stops, and asks for the name of the workspace or the cluster. */
function KillSwitchDialog({ workspace, name, refresh, onClose }: SwitchProps & { onClose: () => void }) {
  const typed = useSignal("");
  const preview = useResource(() => read(workspace), [workspace], { changedBy: eventsOf("run.") });
  const stop = async () => {
    await turn(workspace, true);
    await refresh();
    onClose();
  };
  const scope = workspace ? `workspace ${name}` : "all workspaces";
  return (
    <Dialog title={`Stop everything in ${scope}`} onClose={onClose}>
      <div class="content">
        <p>
          This stops every run in {scope} and blocks new ones until you turn the kill switch off. Files are kept. Stopped runs won't
          restart automatically.
        </p>
        <Failure error={preview.error.value} />
        {preview.value.value && <Stopped preview={preview.value.value} />}
        <Field label={`Type ${name} to confirm`}>
          <input value={typed} autocomplete="off" spellcheck={false} onInput={(event) => (typed.value = event.currentTarget.value)} />
        </Field>
        <footer>
          <CopyLine text={workspace ? `berth workspace kill-switch on ${quote(name)}` : "berth admin cluster kill-switch on"} />
          <Action kind="danger" disabled={typed.value.trim() !== name} run={stop}>
            Stop everything
          </Action>
        </footer>
      </div>
    </Dialog>
  );
}

function Stopped({ preview }: { preview: KillSwitch }) {
  const later = preview.unreachable ?? [];
  const runs = [...(preview.runs ?? []), ...later];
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
                {later.includes(run) && " (stops when the node reconnects)"}
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
