package cluster

import (
	"cmp"
	"fmt"
	"strings"

	"berth/model"
	"berth/state"
)

// ExplainNoLeader describes why this server has no leader, and what an operator can do about it.
func (c *Cluster) ExplainNoLeader() string {
	contact := c.voterContact()
	for _, id := range contact.silent {
		err := c.network.mesh.dialError(id)
		if model.CodeOf(err) == model.CodeDenied {
			return err.Error() // this server was removed from the cluster
		}
	}
	return contact.explain(c.namesOf(contact.silent), c.network.mesh.addresses.advice())
}

// voterContact summarizes which of Raft's voters this server can reach.
type voterContact struct {
	voters  int      // the total number of voters
	reached int      // how many are reachable, including this server
	silent  []string // node IDs of the unreachable voters that may come back
}

func (v voterContact) hasMajority() bool { return v.reached > v.voters/2 }

// explain describes why there's no leader. silentNames names the voters that don't respond, and searchAdvice says
// which addresses were tried and what an operator can do.
func (v voterContact) explain(silentNames, searchAdvice string) string {
	if v.hasMajority() {
		return "no cluster leader: election in progress (usually takes a few seconds)"
	}
	return fmt.Sprintf("no cluster leader: only %d of %d voters reachable, including this server (quorum is %d). "+
		"Start berthd on %s or fix the network. %s. If a majority of voters is permanently lost, run: berthd recover",
		v.reached, v.voters, v.voters/2+1, silentNames, searchAdvice)
}

func (c *Cluster) voterContact() (v voterContact) {
	configuration := configurationOf(c.raft)
	latest := latestServers(configuration)
	for _, voter := range votersOf(configuration) {
		v.voters++
		id := NodeOf(voter)
		switch {
		case latest[id].ID != voter:
			// The node lost its log and came back with a new Raft ID. This voter is its old ID, which will soon be
			// replaced, so it counts as neither reached nor silent.
		case id == c.cfg.NodeID || c.network.mesh.client(id) != nil:
			v.reached++
		default:
			v.silent = append(v.silent, id)
		}
	}
	return v
}

// namesOf lists the names of servers for use in a message. It falls back to their addresses, because the state is
// stale or empty when this server has started without a leader.
func (c *Cluster) namesOf(servers []string) string {
	var names []string
	addresses := c.configuredServers()
	for _, id := range servers {
		name := nameOf(c.View(), id)
		if name == id { // the node isn't in the state
			name = cmp.Or(addresses[id], id)
		}
		names = append(names, name)
	}
	return strings.Join(names, " and ")
}

// nameOf returns a node's name, or its ID if the node isn't in view.
func nameOf(view state.View, node string) string {
	if n := view.Node(node); n != nil {
		return n.Name
	}
	return node
}
