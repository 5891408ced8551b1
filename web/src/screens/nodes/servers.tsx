// The table of servers, which are the nodes that store the cluster's state and replicate it with Raft.
import { api, bodyOf } from "../../api";
import { Badge } from "../../components/badges";
import { Section } from "../../components/sections";
import { count } from "../../format";
import { useResource } from "../../live";
import type { Server } from "../../model";
import { href } from "../../router";

const readServers = async () => (await bodyOf(api.GET("/berth/v1/cluster/servers"))).items;

export function Servers() {
  const servers = useResource(readServers, [], { polls: true });
  const list = servers.value.value;
  if (!list) return null;

  return (
    <Section title="Servers" class="block" note={<FaultTolerance servers={list} />}>
      <div class="scroll">
        <table>
          <thead>
            <tr>
              <th>Name</th>
              <th>Role</th>
              <th>Health</th>
              <th class="p2 right">Lag (entries)</th>
              <th class="p2 right">Clock skew</th>
              <th class="p2 right">Version</th>
            </tr>
          </thead>
          <tbody>
            {list.map((server) => (
              <tr key={server.node}>
                <td class="text">
                  <a href={href(`nodes/${server.node}`)}>{server.name}</a>
                </td>
                <td>{raftRole(server)}</td>
                <td class="text">
                  <Badge tone={server.healthy ? "good" : "bad"}>{server.healthy ? "healthy" : "unhealthy"}</Badge>{" "}
                  {server.message}
                </td>
                <td class="p2 right">{server.missing_entries}</td>
                <td class="p2 right">{server.clock_offset_ms}ms</td>
                <td class="p2 right">{server.version}</td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    </Section>
  );
}

function raftRole({ leader, voter }: Server): string {
  if (leader) return "leader";
  return voter ? "voter" : "non-voter";
}

/** Says how many more servers can fail before the cluster loses quorum. */
function FaultTolerance({ servers }: { servers: Server[] }) {
  const voters = servers.filter((server) => server.voter);
  if (voters.length === 1) {
    return <span>This server is a single point of failure. Use three servers for high availability.</span>;
  }

  const quorum = Math.floor(voters.length / 2) + 1;
  const tolerableFailures = voters.filter((server) => server.healthy).length - quorum;
  if (tolerableFailures < 1) {
    return <span class="bad">If one more server fails, the cluster will lose quorum and stop accepting changes.</span>;
  }
  return <span>The cluster can tolerate {count(tolerableFailures, "server failure")}.</span>;
}
