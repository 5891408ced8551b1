// The "Add node" dialog. It creates a join token, shows the command to run on the new node, and waits for it to join.
import { useSignal } from "@preact/signals";
import { api, bodyOf, listAll } from "../../api";
import { Action, Dialog, Field } from "../../components/controls";
import { Command } from "../../components/copy";
import { Time } from "../../components/time";
import { eventsOf, useResource } from "../../live";
import type { IssuedJoinToken, JoinToken } from "../../model";
import { href } from "../../router";

type Role = "worker" | "server";

const tokenLifetimeSeconds = 3600;

export function AddNode({ onClose }: { onClose: () => void }) {
  const role = useSignal<Role>("worker");
  const uses = useSignal(1);
  const token = useSignal<IssuedJoinToken | undefined>(undefined);

  const create = async () => {
    const body = { role: role.value, uses: uses.value, ttl_seconds: tokenLifetimeSeconds };
    const issued = await bodyOf(api.POST("/berth/v1/cluster/tokens", { body }));
    token.value = issued as IssuedJoinToken;
  };

  return (
    <Dialog title="Add node" onClose={onClose}>
      {token.value ? (
        <Join token={token.value} />
      ) : (
        <div class="content">
          <Field label="Role" hint={roleHints[role.value]}>
            <select value={role} onChange={(event) => (role.value = event.currentTarget.value as Role)}>
              <option value="worker">Worker</option>
              <option value="server">Server</option>
            </select>
          </Field>
          <Field label="Number of nodes" hint="They all use the same join command.">
            <input
              type="number"
              min="1"
              max="1000"
              value={uses}
              onInput={(event) => (uses.value = event.currentTarget.valueAsNumber || 1)}
            />
          </Field>
          <footer>
            <Action kind="primary" run={create}>
              Generate join command
            </Action>
          </footer>
        </div>
      )}
    </Dialog>
  );
}

const roleHints: Record<Role, string> = {
  worker: "Runs workloads. Connects out to the servers, so it doesn't need any open ports.",
  server:
    "Runs workloads and stores cluster state, including the keys to all secrets. Use 1 or 3 servers. Other nodes must reach it on port 7181.",
};

/** The steps to follow on the new node, shown once the token has been created. */
function Join({ token }: { token: IssuedJoinToken }) {
  return (
    <div class="content">
      <ol class="steps">
        <li>
          On the new node, install berth from the release directory:
          <Command text="sh install.sh" />
        </li>
        <li>
          Run this on the node as root:
          <Command text={`berthd join ${token.address} <<END\n${token.token}\nEND`} />
          <small>
            This token expires <Time at={token.expires_at} /> and won't be shown again. Anyone who has it can add a node
            {token.role === "server" && " and read all cluster secrets"}.
          </small>
        </li>
        {token.role === "worker" && (
          <li>Open the node's page and accept its hardware so runs can be scheduled on it.</li>
        )}
      </ol>
      <Arrivals token={token} />
    </div>
  );
}

const listTokens = () => listAll<JoinToken>((page) => api.GET("/berth/v1/cluster/tokens", { params: { query: page } }));

/** Shows which nodes have joined with a token, and from where. */
function Arrivals({ token }: { token: IssuedJoinToken }) {
  const tokens = useResource(listTokens, [], { changedBy: eventsOf("node.") });
  const joins = tokens.value.value?.find((candidate) => candidate.id === token.id)?.joins ?? [];

  return (
    <div role="status">
      {joins.map(({ node, name, from }) => (
        <p key={node} class="good">
          ✓ <a href={href(`nodes/${node}`)}>{name}</a> joined from {from}.
        </p>
      ))}
      {joins.length < (token.uses_left ?? 1) && (
        <p class="soft">Waiting for the node to join… You can safely close this dialog.</p>
      )}
    </div>
  );
}
