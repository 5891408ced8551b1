package state

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/model/message"
	"berth/state/memdb"
)

// AdmitNode adds a host to the cluster and uses a join token up. The server that the host has
// asked proposes the command, after the host has proved that it has the private key of Key. If
// the answer was lost and the host asks again with the same key and token, the answer is the
// same and the token isn't used again.
type AdmitNode struct {
	Token   string `cbor:"1,keyasint"` // id of the join token
	Secret  string `cbor:"2,keyasint"` // hash of the secret that the host sent
	Node    string `cbor:"3,keyasint"`
	Name    string `cbor:"4,keyasint"`
	Role    string `cbor:"5,keyasint"`
	Address string `cbor:"6,keyasint,omitempty"`
	Key     string `cbor:"7,keyasint"` // hash of the host's public key
	// From is the IP address of the connection, as the server has seen it.
	From string `cbor:"8,keyasint,omitempty"`
}

func (c *AdmitNode) apply(t *entryTx) error {
	if err := CheckJoin(t, c, t.at); err != nil {
		return err
	}
	t.result.Object = c.Node
	token, old := tokens.Get(t, "id", c.Token), nodes.Get(t, "id", c.Node)
	if c.isRepeated(token, old) {
		return nil
	}
	t.nodes.removeReplaced(c.Node, c.Name)
	used := *token
	used.UsesLeft, used.ModifyIndex = used.UsesLeft-1, t.index
	used.Nodes = append(slices.Clone(used.Nodes), c.Node)
	from := ""
	if c.From != "" {
		used.Hosts = append(slices.Clone(used.Hosts), model.JoinedHost{Node: c.Node, Name: c.Name, From: c.From, At: t.at})
		from = " from " + c.From
	}
	tokens.Put(t, &used)
	n := model.Node{ID: c.Node, Reachable: true, Reason: "joining", CreatedAt: t.at, Since: t.at,
		Labels: token.Labels, NoRuns: token.NoRuns,
		Text: message.New("it was admitted and hasn't reported yet").Advise("is berthd running there?")}
	switch {
	// A host that joins again as the same node keeps its labels, and the hardware that cluster admins have accepted for
	// it. The new token adds neither.
	case old != nil:
		n = *old
	case c.Role == model.NodeWorker:
		n.Offers = &model.Offers{Unreported: model.AllReportParts}
	}
	// Cancel an admin's order to make this worker a server. Servers have the keys for all secrets, and a host that has
	// only shown a worker's join token must not get them.
	if n.NextRole == model.NodeServer && n.Key != c.Key {
		n.NextRole, n.RoleProblem = "", "it has joined with a new key after the order: give the order again"
	}
	n.Name, n.Role, n.Address, n.Key, n.JoinedFrom = c.Name, c.Role, c.Address, c.Key, c.From
	t.nodes.put(&n)
	t.addEventOf("node.joined", &n, "",
		"node "+n.Name+" joined as a "+n.Role+from+", with token "+token.ID+" of "+token.CreatedBy)
	return nil
}

// isRepeated reports whether the host has joined with this token before.
func (c *AdmitNode) isRepeated(token *model.JoinToken, old *model.Node) bool {
	return old != nil && old.Key == c.Key && old.Role == c.Role && slices.Contains(token.Nodes, c.Node)
}

// CheckJoin returns why a host can't join at a time. A server calls CheckJoin before it proposes the command, so that
// clients without a valid token can't fill the Raft log.
func CheckJoin(in memdb.Reader, c *AdmitNode, at time.Time) error {
	token, err := findJoinToken(in, c, at)
	if err != nil {
		return err
	}
	old := nodes.Get(in, "id", c.Node)
	if c.isRepeated(token, old) {
		return nil
	}
	if err := checkJoiningHost(in, c, old); err != nil {
		return err
	}
	if token.UsesLeft > 0 {
		return nil
	}
	last := ""
	if len(token.Hosts) > 0 {
		last = ". The last node was " + token.Hosts[len(token.Hosts)-1].String() + ": if you don't know this node, somebody has stolen the token"
	}
	return model.Errorf(model.CodeDenied, "join token %s is used up", token.ID).
		Advise("create another (`berth admin cluster token create`)%s", last)
}

// findJoinToken returns the join token of a host if the token is valid at a time. Callers
// without the secret get no information about the token.
func findJoinToken(in memdb.Reader, c *AdmitNode, at time.Time) (*model.JoinToken, error) {
	token := tokens.Get(in, "id", c.Token)
	const createAnother = "create another (berth admin cluster token create)"
	switch {
	case token == nil || c.Secret == "" || token.Hash != c.Secret:
		return nil, model.Errorf(model.CodeDenied, "this cluster has no such join token: check that it is complete and of this cluster, or "+createAnother)
	case !token.RevokedAt.IsZero():
		return nil, model.Errorf(model.CodeDenied, "join token %s was revoked on %s: %s", token.ID, words.Time(token.RevokedAt), createAnother)
	case !token.ExpiresAt.After(at):
		return nil, model.Errorf(model.CodeDenied, "join token %s expired on %s, it is %s: %s", token.ID,
			words.ExactTime(token.ExpiresAt), words.ExactTime(at), createAnother)
	case !(&model.Restrictions{AllowedIPs: token.AllowedIPs}).Covers([]string{c.From}):
		return nil, model.Errorf(model.CodeDenied,
			"join token %s isn't valid for a node at %s, because an API key for certain addresses has created the token: on a server, %s",
			token.ID, c.From, createAnother)
	case token.Role != c.Role:
		return nil, model.Errorf(model.CodeDenied, "join token %s is for a %s, this node wants to be a %.40q: join as a %s, or %s",
			token.ID, token.Role, c.Role, token.Role, createAnother)
	}
	return token, nil
}

// checkJoiningHost checks what a host says about itself; old is the node that already has this
// id, or nil.
func checkJoiningHost(in memdb.Reader, c *AdmitNode, old *model.Node) error {
	if err := checkNotRemoved(in, c.Node); err != nil {
		return err
	}
	switch {
	case c.Node == "" || len(c.Node) > model.MaxNodeID:
		return model.InvalidField("node", "the id of a node has 1 to %d characters", model.MaxNodeID)
	case c.Key == "" || len(c.Key) > model.MaxNodeID:
		return model.InvalidField("key", "the hash of a public key is required")
	case len(c.Address) > model.MaxName:
		return model.InvalidField("address", "%d characters; at most %d", len(c.Address), model.MaxName)
	case len(c.From) > model.MaxName:
		return model.InvalidField("from", "%d characters; at most %d", len(c.From), model.MaxName)
	case c.Role == model.NodeServer && c.Address == "":
		return model.InvalidField("address", "a server needs an address that other nodes can connect to; a machine without one can join as a worker")
	case old != nil && old.Key != c.Key && old.Key != resetKey:
		return model.Errorf(model.CodeConflict, "node %s (%s) is in the cluster already, with another key", old.Name, old.ID).
			Advise("If this machine has a copy of its disk, run berthd clear --move-files here and join again. If "+
				"this machine is the node itself and has lost its key, run '`berth admin node reset-key %s`' on a server, and join again",
				old.Name)
	case old != nil && old.Role != c.Role:
		return model.Errorf(model.CodeConflict, "node %s is a %s of this cluster already", old.Name, old.Role).
			Advise("to make it a %s, run '`berth admin node set %s --role %s`' on a server", c.Role, old.Name, c.Role)
	}
	if memdb.Count(nodes.Scan(in, "id"), func(n *model.Node) bool { return isReplacedBy(n, c.Node, c.Name) }) > 0 {
		return model.ValidateNodeName("name", c.Name)
	}
	return checkNodeName(in, c.Node, c.Name)
}

// resetKey takes the place of the hash of a node's key after ResetNodeKey.
const resetKey = "reset"

// ResetNodeKey refuses the present key of a node, and lets its host join again as the same node with a join token and
// a new key: the host has lost its key, or somebody else may have the key.
type ResetNodeKey struct {
	Node string `cbor:"1,keyasint"`
}

func (c *ResetNodeKey) apply(t *entryTx) error {
	old, err := t.nodes.require(c.Node)
	if err != nil {
		return err
	}
	n := *old
	n.Key = resetKey
	t.nodes.put(&n)
	t.addEventOf("node.identified", &n, "", "node "+n.Name+" needs a new key, by order of "+t.env.Principal+": it must join again")
	return nil
}

// checkNodeName refuses a name that could mean another node. Operators name nodes by name or id,
// so a node can't have the id of another node as its name, nor the reverse.
func checkNodeName(in memdb.Reader, node, name string) error {
	if err := model.ValidateNodeName("name", name); err != nil {
		return err
	}
	for n := range nodes.Scan(in, "id") {
		if n.ID != node && (strings.EqualFold(n.Name, name) || strings.EqualFold(n.ID, name) || strings.EqualFold(n.Name, node)) {
			return model.Errorf(model.CodeExists, "another node is called %s (%s)", n.Name, n.ID).
				Advise("give this machine another name, or remove that node if this machine took its place (`berth admin node remove %s`)",
					n.ID)
		}
	}
	return nil
}

// chooseName returns the name that a node gets when it asks for the name "wanted". A worker keeps the name with which
// it joined. A server may take any free name.
func (t nodeRules) chooseName(n *model.Node, wanted string) string {
	isFixed := n.Role == model.NodeWorker && n.Name != ""
	if wanted == n.Name || isFixed || checkNodeName(t, n.ID, wanted) != nil {
		return cmp.Or(n.Name, n.ID)
	}
	return wanted
}

// IdentifyNode stores what a server says about itself. AdmitNode isn't enough: the first server of a cluster never
// joins, and the address of a server may change.
type IdentifyNode struct {
	Node    string `cbor:"1,keyasint"`
	Name    string `cbor:"2,keyasint,omitempty"` // empty: unchanged
	Role    string `cbor:"3,keyasint"`
	Address string `cbor:"4,keyasint,omitempty"` // empty: other nodes can't connect to the server
	Key     string `cbor:"5,keyasint,omitempty"` // empty: unchanged
}

func (c *IdentifyNode) apply(t *entryTx) error {
	if err := checkNotRemoved(t, c.Node); err != nil {
		return err
	}
	switch {
	case c.Node == "":
		return model.InvalidField("node", "is required")
	case !isNodeRole(c.Role):
		return invalidRole(c.Role)
	}
	old := nodes.Get(t, "id", c.Node)
	if old != nil && old.Role != c.Role {
		return model.Errorf(model.CodeConflict, "node %s is a %s of this cluster, it can't become a %s", old.Name, old.Role, c.Role)
	}
	t.result.Object = c.Node
	if old == nil {
		old = &model.Node{ID: c.Node, Reachable: true, Reason: "starting", CreatedAt: t.at, Since: t.at,
			Text: message.New("its agent hasn't reported that it is ready")}
	}
	n := *old
	n.Role, n.Address, n.Key = c.Role, c.Address, cmp.Or(c.Key, n.Key)
	if c.Name != "" {
		n.Name = t.nodes.chooseName(&n, c.Name)
	}
	if n.Name == old.Name && n.Role == old.Role && n.Address == old.Address && n.Key == old.Key {
		return nil
	}
	t.nodes.put(&n)
	at := "other nodes can't connect to it"
	if n.Address != "" {
		at = "its address is " + n.Address
	}
	t.addEventOf("node.identified", &n, "", "node "+n.Name+" is a "+n.Role+": "+at)
	return nil
}
