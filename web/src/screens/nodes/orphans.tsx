// Orphans are containers that are running on a node but don't belong to any run that the cluster knows about. The UI
// calls them quarantined containers. An admin can adopt one or kill it, which the API calls reaping.
import { api, bodyOf } from "../../api";
import { Confirm } from "../../components/confirm";
import { Action } from "../../components/controls";
import { Copy } from "../../components/copy";
import { Section } from "../../components/sections";
import { canManageCluster } from "../../me";
import type { Node } from "../../model";

export function Orphans({ node }: { node: Node }) {
  const orphans = node.orphans ?? [];
  if (!orphans.length) return null;

  return (
    <Section title="Quarantined containers">
      <p>
        These containers don't belong to any known run. Their GPUs stay allocated until an admin adopts or kills them.
      </p>
      <ul class="list">
        {orphans.map((orphan, at) => (
          <li key={orphan.container || at}>
            <p>
              <code>{orphan.container || "container"}</code> {orphan.container && <Copy text={orphan.container} />}{" "}
              {orphan.reason}
            </p>
            {orphan.reaping ? (
              <p class="soft">Killing container…</p>
            ) : (
              orphan.container && <OrphanActions nodeId={node.id} container={orphan.container} />
            )}
          </li>
        ))}
      </ul>
    </Section>
  );
}

function OrphanActions({ nodeId, container }: { nodeId: string; container: string }) {
  if (!canManageCluster()) return null;

  const params = { path: { id: nodeId, container } };
  const adopt = () => bodyOf(api.POST("/berth/v1/nodes/{id}/orphans/{container}/adopt", { params }));
  const kill = () => bodyOf(api.POST("/berth/v1/nodes/{id}/orphans/{container}/reap", { params }));

  return (
    <span class="buttons">
      <Action run={adopt}>Adopt</Action>
      <Confirm text="Kill" title="Kill container?" run={kill}>
        This kills all processes in the container and removes it.
      </Confirm>
    </span>
  );
}
