// What a cluster administrator can do with a host.
import { useSignal } from "@preact/signals";
import { api, bodyOf } from "../../api";
import { quote } from "../../commands";
import { Confirm } from "../../components/confirm";
import { Action } from "../../components/controls";
import { mayManageCluster } from "../../me";
import type { Node } from "../../model";
import { navigate } from "../../router";
import { Drain } from "./drain";

export function NodeActions({ node }: { node: Node }) {
  const isDraining = useSignal(false);
  if (!mayManageCluster()) return null;
  const params = { params: { path: { id: node.id } } };
  const isClosed = node.cordoned || node.fenced_at !== undefined;
  return (
    <>
      {!node.reachable && !node.fenced_at && <Fence node={node} />}
      {node.draining && <Action run={() => bodyOf(api.POST("/berth/v1/nodes/{id}/undrain", params))}>Cancel the drain</Action>}
      {isClosed && !node.draining && <Action run={() => bodyOf(api.POST("/berth/v1/nodes/{id}/uncordon", params))}>Uncordon</Action>}
      {!isClosed && !node.draining && <Action run={() => bodyOf(api.POST("/berth/v1/nodes/{id}/cordon", params))}>Cordon</Action>}
      {!node.draining && (
        <button type="button" onClick={() => (isDraining.value = true)}>
          Drain…
        </button>
      )}
      {(node.fenced_at || (node.draining && !node.runs?.length)) && <Remove node={node} />}
      {isDraining.value && <Drain node={node} onClose={() => (isDraining.value = false)} />}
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
      Fence a node only if it is really switched off: the cluster can't tell a node that is off from a broken network. The runs of the node
      end as lost, and start on other nodes if their restart policy allows that. If the node still works, the same run can execute twice.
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
      The node leaves the cluster for good. It can join again as a new node (berthd clear --move-files on the node, then berthd join).
    </Confirm>
  );
}
