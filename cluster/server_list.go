package cluster

import (
	"cmp"
	"maps"
	"slices"

	"github.com/hashicorp/raft"

	"berth/cluster/autopilot"
	"berth/cluster/nodeapi"
	"berth/cluster/trust"
	"berth/internal/retry"
)

// otherServers returns the addresses of all other servers, keyed by node ID. It combines two sources: a new server is
// in the state before it's in the Raft configuration, and after a restart the state is empty at first.
func (c *Cluster) otherServers() map[string]string {
	servers := c.configuredServers()
	for n := range c.View().Nodes() {
		if n.Role == trust.Server && n.Address != "" && servers[n.ID] == "" {
			servers[n.ID] = n.Address
		}
	}
	delete(servers, c.cfg.NodeID)
	return servers
}

// listAndSaveServers is like otherServers, but also saves the addresses in cluster.json. That copy is for when the
// usual sources fail: Rejoin may find the log corrupt, and a server that starts without a leader has no current state.
func (c *Cluster) listAndSaveServers() map[string]string {
	servers := c.otherServers()
	ready := c.isReady()
	cluster := c.View().Cluster()

	err := c.joinState.update(func(js *JoinState) {
		if len(servers) > 0 {
			js.Servers = sortedAddresses(servers)
		}
		if ready && cluster != nil {
			js.ServerAddresses = cluster.ServerAddresses
		}
	})
	if err != nil {
		retry.Warn(c.log, "failed to save server addresses; will retry", err)
	}
	return servers
}

// configuredServers returns the addresses of the servers in the Raft configuration, keyed by node ID. It's cheaper
// than otherServers, which reads every node in the state.
func (c *Cluster) configuredServers() map[string]string {
	return addressesOf(configurationOf(c.raft), "")
}

// configurationOf returns the latest Raft configuration. GetConfiguration never blocks or fails.
func configurationOf(r *raft.Raft) raft.Configuration {
	return r.GetConfiguration().Configuration()
}

func votersOf(configuration raft.Configuration) (voters []raft.ServerID) {
	for _, s := range configuration.Servers {
		if s.Suffrage == raft.Voter {
			voters = append(voters, s.ID)
		}
	}
	return voters
}

// addressesOf returns the addresses of the servers in a Raft configuration, keyed by node ID. It leaves out skipNode,
// which may be empty, and servers that have no real address yet.
func addressesOf(configuration raft.Configuration, skipNode string) map[string]string {
	addresses := map[string]string{}
	for _, s := range configuration.Servers {
		id := NodeOf(s.ID)
		if id != skipNode && s.Address != placeholderAddress(string(s.ID)) {
			addresses[id] = autopilot.HostPort(string(s.Address))
		}
	}
	return addresses
}

// knownServers returns the servers that a worker can send requests to, including this one.
func (c *Cluster) knownServers() []nodeapi.ServerAddress {
	servers := c.configuredServers()
	if own := c.Address(); own != "" {
		servers[c.cfg.NodeID] = own
	}
	return sortedAddresses(servers)
}

// clusterInfoOf returns the information that a worker gets in response to each heartbeat.
func (c *Cluster) clusterInfoOf(node string) nodeapi.ClusterInfo {
	info := nodeapi.ClusterInfo{Servers: c.knownServers()}
	view := c.View()
	if n := view.Node(node); n != nil && view.Cluster() != nil {
		info.ServerAddresses = view.Cluster().ServerAddresses
		info.Role = cmp.Or(n.NextRole, n.Role) // a pending role change tells the worker to ask for its promotion
	}
	return info
}

// sortedAddresses turns a map from node ID to address into a list sorted by node ID.
func sortedAddresses(addresses map[string]string) []nodeapi.ServerAddress {
	var out []nodeapi.ServerAddress
	for _, id := range slices.Sorted(maps.Keys(addresses)) {
		out = append(out, nodeapi.ServerAddress{Node: id, Address: addresses[id]})
	}
	return out
}

// latestServers returns the servers in a Raft configuration, keyed by node ID. A node that has lost its log may appear
// under several Raft IDs. The last one wins, because it belongs to the node's current log.
func latestServers(configuration raft.Configuration) map[string]raft.Server {
	latest := map[string]raft.Server{}
	for _, s := range configuration.Servers {
		latest[NodeOf(s.ID)] = s
	}
	return latest
}
