// The buttons that a cluster admin uses to manage a node:
// - Cordon stops new runs from being scheduled on the node.
// - Drain does the same, and also stops the node's remaining runs at a deadline.
// - Fence declares that an unreachable node is powered off, so that its runs can restart elsewhere.
import { useSignal } from "@preact/signals";
import { api, bodyOf } from "../../api";
import { quote } from "../../commands";
import { Confirm } from "../../components/confirm";
import { Action } from "../../components/controls";
import { canManageCluster } from "../../me";
import type { Node } from "../../model";
import { navigate } from "../../router";
import { Drain } from "./drain";

export function NodeActions({ node }: { node: Node }) {
  const isDrainDialogOpen = useSignal(false);
  if (!canManageCluster()) return null;

  const request = { params: { path: { id: node.id } } };
  const undrain = () => bodyOf(api.POST("/berth/v1/nodes/{id}/undrain", request));
  const uncordon = () => bodyOf(api.POST("/berth/v1/nodes/{id}/uncordon", request));
  const cordon = () => bodyOf(api.POST("/berth/v1/nodes/{id}/cordon", request));

  const isUnschedulable = node.cordoned || node.fenced_at !== undefined;
  const isDrained = node.draining && !node.runs?.length;

  return (
    <>
      {!node.reachable && !node.fenced_at && <Fence node={node} />}
      {node.draining && <Action run={undrain}>Cancel drain</Action>}
      {isUnschedulable && !node.draining && <Action run={uncordon}>Uncordon</Action>}
      {!isUnschedulable && !node.draining && <Action run={cordon}>Cordon</Action>}
      {!node.draining && (
        <button type="button" onClick={() => (isDrainDialogOpen.value = true)}>
          Drain…
        </button>
      )}
      {(node.fenced_at || isDrained) && <Remove node={node} />}
      {isDrainDialogOpen.value && <Drain node={node} onClose={() => (isDrainDialogOpen.value = false)} />}
    </>
  );
}

function Fence({ node: { id, name } }: { node: Node }) {
  return (
    <Confirm
      text="Fence…"
      title={`Fence ${name}?`}
      command={`berth admin node fence ${quote(name)}`}
      run={() => bodyOf(api.POST("/berth/v1/nodes/{id}/fence", { params: { path: { id } } }))}
    >
      Only fence a node if you're sure it's powered off. berth can't tell a dead node from a network failure. Its runs
      are marked lost and restart on other nodes if their restart policy allows. If the node is still up, the same run
      could execute twice.
    </Confirm>
  );
}

function Remove({ node: { id, name } }: { node: Node }) {
  const remove = async () => {
    await bodyOf(api.DELETE("/berth/v1/nodes/{id}", { params: { path: { id } } }));
    navigate("nodes");
  };

  return (
    <Confirm text="Remove…" title={`Remove ${name}?`} command={`berth admin node remove ${quote(name)}`} run={remove}>
      This permanently removes the node from the cluster. To add it back as a new node, run{" "}
      <code>berthd clear --move-files</code> on it, then <code>berthd join</code>.
    </Confirm>
  );
}
