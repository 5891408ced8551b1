// The servers that store the state of the cluster.
import { api, bodyOf } from "../../api";
import { Badge, Card } from "../../components/basics";
import { useResource } from "../../live";
import type { Server } from "../../model";
import { href } from "../../router";

export function Servers() {
  const servers = useResource(async () => (await bodyOf(api.GET("/berth/v1/cluster/servers"))).items, [], { polls: true });
  const list = servers.value.value;
  if (!list) return null;
  return (
    <Card title="Servers" aside={<small>The servers store the state of the cluster. A change needs the majority of the voters.</small>}>
      <div class="scroll">
        <table class="plain">
          <thead>
            <tr>
              <th>Name</th>
              <th>Role</th>
              <th>Health</th>
              <th class="p2 right">Entries behind</th>
              <th class="p2 right">Clock</th>
              <th class="p2">Version</th>
            </tr>
          </thead>
          <tbody>
            {list.map((server) => (
              <tr key={server.node}>
                <td>
                  <a href={href(`hosts/${server.node}`)}>{server.name}</a>
                </td>
                <td>{server.leader ? "leader" : server.voter ? "voter" : "no vote yet"}</td>
                <td>
                  <Badge tone={server.healthy ? "good" : "bad"}>{server.healthy ? "healthy" : "not healthy"}</Badge> {server.message}
                </td>
                <td class="p2 right">{server.missing_entries}</td>
                <td class="p2 right">{server.clock_offset_ms} ms</td>
                <td class="p2">{server.version}</td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      <Majority servers={list} />
    </Card>
  );
}

function Majority({ servers }: { servers: Server[] }) {
  const voters = servers.filter((server) => server.voter);
  const spare = voters.filter((server) => server.healthy).length - (Math.floor(voters.length / 2) + 1);
  if (voters.length === 1) return <p class="faint">The cluster depends on this one server. With three servers, the cluster continues after the loss of one server.</p>;
  if (spare < 1) return <p class="bad">If one more server fails, the cluster can't confirm changes until a server is back.</p>;
  return <p class="faint">The cluster continues after the loss of {spare === 1 ? "one server" : `${spare} servers`}.</p>;
}
