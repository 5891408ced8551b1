// Adds a host: creates a join token, shows the command for the new host, and waits for the host.
import { useSignal } from "@preact/signals";
import { api, bodyOf, listAll } from "../../api";
import { Action, Dialog, Field } from "../../components/controls";
import { Command } from "../../components/copy";
import { Time } from "../../components/time";
import { eventsOf, useResource } from "../../live";
import type { IssuedJoinToken, JoinToken } from "../../model";
import { href } from "../../router";

type Role = "worker" | "server";

const validity = 3600; // seconds

export function AddNode({ onClose }: { onClose: () => void }) {
  const role = useSignal<Role>("worker");
  const uses = useSignal(1);
  const token = useSignal<IssuedJoinToken | undefined>(undefined);
  const create = async () => {
    token.value = (await bodyOf(
      api.POST("/berth/v1/cluster/tokens", { body: { role: role.value, uses: uses.value, ttl_seconds: validity } }),
    )) as IssuedJoinToken;
  };
  return (
    <Dialog title="Add a node" onClose={onClose}>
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
          <Field label="Number of nodes" hint="All of them join with the same command.">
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
              Create the command
            </Action>
          </footer>
        </div>
      )}
    </Dialog>
  );
}

const roleHints: Record<Role, string> = {
  worker: "Runs instances. The node needs no open port: it connects to the servers.",
  server:
    "Runs instances and stores the state of the cluster, with the keys for all secrets. Use one server or three; the others must reach its port 7181.",
};

function Join({ token }: { token: IssuedJoinToken }) {
  return (
    <div class="content">
      <ol class="steps">
        <li>
          Install berth on the new node, in a directory with the files of a release:
          <Command text="sh install.sh" />
        </li>
        <li>
          Paste these lines there as root:
          <Command text={`berthd join ${token.address} <<END\n${token.token}\nEND`} />
          <small>
            The token in the lines expires <Time at={token.expires_at} />. The page shows it only once: everybody who has the token can add
            a node
            {token.role === "server" && ", and a server can read all secrets of the cluster"}.
          </small>
        </li>
        {token.role === "worker" && <li>Open the new node here, and accept its hardware. Until then, the node gets no runs.</li>}
      </ol>
      <Arrivals token={token} />
    </div>
  );
}

/** Shows which hosts have joined with a token, and from where. */
function Arrivals({ token }: { token: IssuedJoinToken }) {
  const tokens = useResource(() => listAll<JoinToken>((page) => api.GET("/berth/v1/cluster/tokens", { params: { query: page } })), [], {
    changedBy: eventsOf("node."),
  });
  const hosts = tokens.value.value?.find((candidate) => candidate.id === token.id)?.joins ?? [];
  return (
    <div role="status">
      {hosts.map(({ node, name, from }) => (
        <p key={node} class="good">
          ✓ <a href={href(`nodes/${node}`)}>{name}</a> has joined the cluster from {from}.
        </p>
      ))}
      {hosts.length < (token.uses_left ?? 1) && (
        <p class="soft">Waiting for the node… This window shows when the node has joined. You can also close the window.</p>
      )}
    </div>
  );
}
