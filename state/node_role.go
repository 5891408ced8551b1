package state

import (
	"fmt"
	"strings"
	"unicode"

	"berth/model"
)

// A node is either a server, which takes part in Raft and holds the cluster's secret keys, or a worker. Changing a
// node's role takes two commands. SetNodeRole records the request in Node.NextRole. Once the node is ready, PromoteNode
// or DemoteNode changes Node.Role.

// SetNodeRole requests that a worker become a server, or a server a worker. The role doesn't change until PromoteNode
// or DemoteNode. Requesting the node's current role cancels an earlier request.
type SetNodeRole struct {
	Node string `cbor:"1,keyasint"`
	Role string `cbor:"2,keyasint"`
}

func (c *SetNodeRole) apply(t *entryTx) error {
	old, err := t.nodes.require(c.Node)
	if err != nil {
		return err
	}
	if !isNodeRole(c.Role) {
		return invalidRole(c.Role)
	}

	if err := t.nodes.checkRoleRequest(old, c.Role); err != nil {
		return err
	}

	nextRole := c.Role
	verb := " will become a "
	if c.Role == old.Role { // cancel any pending change
		nextRole = ""
		verb = " will remain a "
	}

	unchanged := nextRole == old.NextRole && old.RoleProblem == ""
	if unchanged {
		return nil
	}

	n := *old
	n.NextRole = nextRole
	n.RoleProblem = ""
	t.nodes.put(&n)
	t.addEventOf("node.role_ordered", &n, "", "node "+n.Name+verb+c.Role+" (requested by "+t.env.Principal+")")
	return nil
}

// checkRoleRequest returns an error if a node can't be given the role right now.
func (t nodeRules) checkRoleRequest(n *model.Node, role string) error {
	if role == n.Role {
		return nil
	}
	if role == model.NodeWorker {
		return t.checkDemotion(n)
	}

	// The request is for a promotion.
	if !n.Reachable {
		return model.Errorf(model.CodeConflict, "can't make node %s a server: it's unreachable", n.Name).
			Advise("Start berthd on the node first")
	}
	return nil
}

// IsRemovedOrDemoted reports whether a node has been removed from the cluster or demoted to a worker.
func (v View) IsRemovedOrDemoted(node string) bool {
	if removedNodes.Get(v.txn, "id", node) != nil {
		return true
	}
	n := v.Node(node)
	return n != nil && !isServer(n) && !n.DemotedAt.IsZero()
}

func isServer(n *model.Node) bool { return n.Role == model.NodeServer }

// isStayingServer reports whether a node is a server with no demotion pending.
func isStayingServer(n *model.Node) bool { return isServer(n) && n.NextRole == "" }

// checkDemotion returns an error unless a majority of the remaining servers are reachable.
func (t nodeRules) checkDemotion(leaving *model.Node) error {
	staying := 0
	unreachable := []string{}
	for n := range nodes.Scan(t, "id") {
		if n.ID == leaving.ID || !isStayingServer(n) {
			continue
		}
		staying++
		if !n.Reachable {
			unreachable = append(unreachable, n.Name)
		}
	}

	switch {
	case staying == 0:
		return model.Errorf(model.CodeConflict, "node %s is the only server", leaving.Name).
			Advise("Promote another node first: `berth admin node set NODE --role server`")
	case 2*len(unreachable) >= staying: // half or more are unreachable
		return model.Errorf(model.CodeConflict, "the cluster would lose quorum without node %s", leaving.Name).
			Advise("Start berthd on %s first, or promote another node: `berth admin node set NODE --role server`",
				shortList(unreachable))
	}
	return nil
}

// PromoteNode completes a promotion requested with SetNodeRole. It is proposed when the worker asks for the cluster's
// secret keys. If the worker reports a problem, the promotion is canceled instead.
type PromoteNode struct {
	Node    string `cbor:"1,keyasint"`
	Key     string `cbor:"2,keyasint"` // hash of the node's public key
	Address string `cbor:"3,keyasint,omitempty"`
	Problem string `cbor:"4,keyasint,omitempty"` // why the node can't be a server
}

// maxRoleProblem is how many characters of PromoteNode.Problem are stored. The text comes from an untrusted worker.
const maxRoleProblem = 300

func (c *PromoteNode) apply(t *entryTx) error {
	old, err := t.nodes.require(c.Node)
	if err != nil {
		return err
	}
	if old.NextRole != model.NodeServer || old.Key != c.Key {
		return model.Errorf(model.CodeDenied, "node %s isn't being promoted to server, or its key doesn't match",
			old.Name)
	}

	// An invalid address cancels the promotion, just like a problem that the worker reported itself.
	problem := c.Problem
	if problem == "" {
		if _, err := model.NormalizeServerAddresses("address", []string{c.Address}); err != nil {
			problem = model.ErrorOf(err).Message
		}
	}

	if problem != "" {
		printable := strings.Join(strings.FieldsFunc(problem, unicode.IsControl), " ")
		n := *old
		n.NextRole = ""
		n.RoleProblem = fmt.Sprintf("%.*s", maxRoleProblem, printable)
		t.nodes.put(&n)
		t.addEventOf("node.role_ordered", &n, "", "couldn't promote node "+n.Name+" to server: "+n.RoleProblem)
		return nil
	}

	n := t.nodes.promote(old, c.Address)
	t.addEventOf("node.role_changed", n, "",
		"node "+n.Name+" is now a server at "+n.Address+" and can decrypt all secrets")
	return nil
}

// promote makes a worker a server and returns the updated node.
func (t nodeRules) promote(old *model.Node, address string) *model.Node {
	// Only a worker's hardware needs an admin's approval, so accept whatever is still waiting.
	if old.HasWaitingHardware() {
		t.acceptOffers(old, "on promotion to server")
	}

	n := *nodes.Get(t, "id", old.ID)
	n.Role = model.NodeServer
	n.NextRole = ""
	n.Address = address
	n.Offers = nil
	t.put(&n)
	return &n
}

// DemoteNode completes a demotion requested with SetNodeRole, once the server has left the Raft configuration. The
// node's current hardware is accepted automatically.
type DemoteNode struct {
	Node string `cbor:"1,keyasint"`
}

func (c *DemoteNode) apply(t *entryTx) error {
	old, err := t.nodes.require(c.Node)
	if err != nil {
		return err
	}
	if old.NextRole != model.NodeWorker {
		return model.Errorf(model.CodeConflict, "no pending demotion for node %s", old.Name)
	}

	t.nodes.demote(old)
	return nil
}

func (t nodeRules) demote(old *model.Node) {
	n := *old
	n.Role = model.NodeWorker
	n.NextRole = ""
	n.Address = ""
	n.DemotedAt = t.at

	// A worker has offers: the hardware that it advertises, which runs can use only once it has been accepted. Offer
	// and accept everything that the node has now. storeOffers also writes the node.
	offers := model.Offers{Facts: new(old.Facts), Shares: old.Shares}
	worker := t.storeOffers(&n, offers, model.AllReportParts)
	t.addEventOf("node.role_changed", worker, "", "node "+n.Name+" is now a worker")
}

func isNodeRole(role string) bool {
	return role == model.NodeServer || role == model.NodeWorker
}

func invalidRole(role string) error {
	return model.InvalidField("role", "must be %s or %s (got %.40q)", model.NodeServer, model.NodeWorker, role)
}
