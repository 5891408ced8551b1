package state

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// AdmitNode adds a node to the cluster and consumes one use of a join token. The server that the node contacted
// proposes this command, once the node has proved that it holds the private key for Key. If the response is lost and
// the node retries with the same key and token, it gets the same response, and the token isn't consumed again.
type AdmitNode struct {
	Token   string `cbor:"1,keyasint"` // ID of the join token
	Secret  string `cbor:"2,keyasint"` // hash of the secret that the node sent
	Node    string `cbor:"3,keyasint"`
	Name    string `cbor:"4,keyasint"`
	Role    string `cbor:"5,keyasint"`
	Address string `cbor:"6,keyasint,omitempty"`
	Key     string `cbor:"7,keyasint"` // hash of the node's public key
	// From is the IP address that the server saw the node connect from.
	From string `cbor:"8,keyasint,omitempty"`
}

func (c *AdmitNode) apply(t *entryTx) error {
	if err := CheckJoin(t, c, t.at); err != nil {
		return err
	}

	t.result.Object = c.Node
	token := tokens.Get(t, "id", c.Token)
	old := nodes.Get(t, "id", c.Node)
	if c.isRepeated(token, old) {
		return nil
	}

	t.nodes.removeReplaced(c.Node, c.Name) // the new node replaces any lost node with the same name

	// Record the use of the token.
	used := *token
	used.UsesLeft--
	used.ModifyIndex = t.index
	used.Nodes = append(slices.Clone(used.Nodes), c.Node)
	fromPhrase := ""
	if c.From != "" {
		used.Hosts = append(slices.Clone(used.Hosts), model.JoinedHost{
			Node: c.Node,
			Name: c.Name,
			From: c.From,
			At:   t.at,
		})
		fromPhrase = " from " + c.From
	}
	tokens.Put(t, &used)

	n := model.Node{
		ID:        c.Node,
		Reachable: true,
		Reason:    "joining",
		CreatedAt: t.at,
		Since:     t.at,
		Labels:    token.Labels,
		NoRuns:    token.NoRuns,
		Text: message.New("waiting for the node's first report").
			Advise("Check that berthd is running on the node"),
	}

	switch {
	case old != nil:
		// A node that rejoins keeps its labels and the hardware that admins have accepted. The token changes neither.
		n = *old
	case c.Role == model.NodeWorker:
		// Runs can't use a new worker's hardware until it has been reported and accepted (node_offers.go).
		n.Offers = &model.Offers{Unreported: model.AllReportParts}
	}

	// Cancel a pending promotion to server if the key has changed. Servers hold the keys to all secrets, and a machine
	// that has only presented a worker's join token must not get them.
	if n.NextRole == model.NodeServer && n.Key != c.Key {
		n.NextRole = ""
		n.RoleProblem = "the node rejoined with a new key, so its role must be set again"
	}

	n.Name = c.Name
	n.Role = c.Role
	n.Address = c.Address
	n.Key = c.Key
	n.JoinedFrom = c.From
	t.nodes.put(&n)
	t.addEventOf("node.joined", &n, "",
		"node "+n.Name+" joined as a "+n.Role+fromPhrase+" using token "+token.ID+" (created by "+token.CreatedBy+")")
	return nil
}

// isRepeated reports whether this is a retry by a node that has already joined with this token.
func (c *AdmitNode) isRepeated(token *model.JoinToken, old *model.Node) bool {
	return old != nil && old.Key == c.Key && old.Role == c.Role && slices.Contains(token.Nodes, c.Node)
}

// CheckJoin returns an error if the node can't join at the given time. Servers call it before proposing the command, so
// that clients without a valid token can't fill the Raft log.
func CheckJoin(in memdb.Reader, c *AdmitNode, at time.Time) error {
	token, err := findJoinToken(in, c, at)
	if err != nil {
		return err
	}

	old := nodes.Get(in, "id", c.Node)
	if c.isRepeated(token, old) {
		return nil
	}
	if err := checkJoiningNode(in, c, old); err != nil {
		return err
	}
	if token.UsesLeft > 0 {
		return nil
	}

	lastUse := ""
	if len(token.Hosts) > 0 {
		lastNode := token.Hosts[len(token.Hosts)-1]
		lastUse = " (last used by " + lastNode.String() + "; if you don't recognize that node, the token was stolen)"
	}

	return model.Errorf(model.CodeDenied, "join token %s has no uses left%s", token.ID, lastUse).
		Advise("To create a new one: `berth admin cluster token create`")
}

// findJoinToken returns the token that the node presented, if it's valid at the given time. Callers without the secret
// learn nothing about the token.
func findJoinToken(in memdb.Reader, c *AdmitNode, at time.Time) (*model.JoinToken, error) {
	token := tokens.Get(in, "id", c.Token)
	const createAnother = "To create a new one: `berth admin cluster token create`"
	switch {
	case token == nil || c.Secret == "" || token.Hash != c.Secret:
		return nil, model.Errorf(model.CodeDenied, "invalid join token").
			Advise("Check that you copied the whole token and that it's for this cluster. " + createAnother)
	case !token.RevokedAt.IsZero():
		return nil, model.Errorf(model.CodeDenied, "join token %s was revoked at %s",
			token.ID, words.Time(token.RevokedAt)).Advise(createAnother)
	case !token.ExpiresAt.After(at):
		return nil, model.Errorf(model.CodeDenied, "join token %s expired at %s (cluster time is %s)", token.ID,
			words.ExactTime(token.ExpiresAt), words.ExactTime(at)).Advise(createAnother)
	case !(&model.Restrictions{AllowedIPs: token.AllowedIPs}).Covers([]string{c.From}):
		return nil, model.Errorf(model.CodeDenied,
			"join token %s can't be used from %s: it was created with an IP-restricted API key", token.ID, c.From).
			Advise("Create a new one on a server: `berth admin cluster token create`")
	case token.Role != c.Role:
		return nil, model.Errorf(model.CodeDenied, "join token %s is for a %s, but this node is joining as %.40q",
			token.ID, token.Role, c.Role).
			Advise("Join as a %s, or create a new token: `berth admin cluster token create`", token.Role)
	}
	return token, nil
}

// checkJoiningNode validates what a joining node says about itself. old is the existing node with the same ID, or nil.
func checkJoiningNode(in memdb.Reader, c *AdmitNode, old *model.Node) error {
	if err := checkNotRemoved(in, c.Node); err != nil {
		return err
	}

	switch {
	case c.Node == "" || len(c.Node) > model.MaxNodeID:
		return model.InvalidField("node", "ID must be 1 to %d characters", model.MaxNodeID)
	case c.Key == "" || len(c.Key) > model.MaxNodeID:
		return model.InvalidField("key", "public key hash is required")
	case len(c.Address) > model.MaxName:
		return model.InvalidField("address", "too long (%d characters, max %d)", len(c.Address), model.MaxName)
	case len(c.From) > model.MaxName:
		return model.InvalidField("from", "too long (%d characters, max %d)", len(c.From), model.MaxName)
	case c.Role == model.NodeServer && c.Address == "":
		return model.InvalidField("address",
			"a server needs an address that other nodes can reach. Set one, or join as a worker")
	case old != nil && old.Key != c.Key && old.Key != resetKey:
		return model.Errorf(model.CodeConflict, "node %s (%s) already joined with a different key", old.Name, old.ID).
			Advise("If this machine is a clone of that node, run berthd clear --move-files here and join again. "+
				"If it's the same node and lost its key, run '`berth admin node reset-key %s`' on a server and join again",
				old.Name)
	case old != nil && old.Role != c.Role:
		return model.Errorf(model.CodeConflict, "node %s is already a %s in this cluster", old.Name, old.Role).
			Advise("To make it a %s, run '`berth admin node set %s --role %s`' on a server", c.Role, old.Name, c.Role)
	}

	// A node that replaces a lost one takes over its name, so the name doesn't have to be free.
	replaced := func(n *model.Node) bool { return isReplacedBy(n, c.Node, c.Name) }
	if memdb.Count(nodes.Scan(in, "id"), replaced) > 0 {
		return model.ValidateNodeName("name", c.Name)
	}
	return checkNodeName(in, c.Node, c.Name)
}

// resetKey is stored in place of a node's key hash after ResetNodeKey.
const resetKey = "reset"

// ResetNodeKey revokes a node's current key, and lets the machine rejoin as the same node with a join token and a new
// key. Use it when the key has been lost or may have been stolen.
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
	t.addEventOf("node.identified", &n, "",
		"key for node "+n.Name+" reset by "+t.env.Principal+"; the node must rejoin")
	return nil
}

// checkNodeName rejects a name that could refer to another node. Operators refer to nodes by name or ID, so one node's
// name must not match another's ID either.
func checkNodeName(in memdb.Reader, node, name string) error {
	if err := model.ValidateNodeName("name", name); err != nil {
		return err
	}

	for n := range nodes.Scan(in, "id") {
		if n.ID == node {
			continue
		}
		if strings.EqualFold(n.Name, name) || strings.EqualFold(n.ID, name) || strings.EqualFold(n.Name, node) {
			return model.Errorf(model.CodeExists, "node %s already exists (ID %s)", n.Name, n.ID).
				Advise("Choose a different name, or remove the old node if this machine replaces it: `berth admin node remove %s`",
					n.ID)
		}
	}
	return nil
}

// chooseName returns the name to give a node that asks to be called wanted. A worker keeps the name it joined with. A
// server can take any free name. If the request is refused, the node keeps its name, or uses its ID if it has none.
func (t nodeRules) chooseName(n *model.Node, wanted string) string {
	keepsName := n.Role == model.NodeWorker && n.Name != ""
	if wanted == n.Name || keepsName || checkNodeName(t, n.ID, wanted) != nil {
		return cmp.Or(n.Name, n.ID)
	}
	return wanted
}

// IdentifyNode stores what a server says about itself. AdmitNode isn't enough, because a cluster's first server never
// joins, and a server's address may change.
type IdentifyNode struct {
	Node    string `cbor:"1,keyasint"`
	Name    string `cbor:"2,keyasint,omitempty"` // left unchanged if empty
	Role    string `cbor:"3,keyasint"`
	Address string `cbor:"4,keyasint,omitempty"` // empty if other nodes can't connect to the server
	Key     string `cbor:"5,keyasint,omitempty"` // left unchanged if empty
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
		return model.Errorf(model.CodeConflict, "node %s is registered as a %s and can't start as a %s",
			old.Name, old.Role, c.Role)
	}

	t.result.Object = c.Node
	if old == nil { // start from a node without a name or role, so that the comparison below finds a change
		old = &model.Node{
			ID:        c.Node,
			Reachable: true,
			Reason:    "starting",
			CreatedAt: t.at,
			Since:     t.at,
			Text:      message.New(agentStarting),
		}
	}

	n := *old
	n.Role = c.Role
	n.Address = c.Address
	n.Key = cmp.Or(c.Key, n.Key)
	if c.Name != "" {
		n.Name = t.nodes.chooseName(&n, c.Name)
	}
	if n.Name == old.Name && n.Role == old.Role && n.Address == old.Address && n.Key == old.Key {
		return nil
	}

	t.nodes.put(&n)

	where := "with no reachable address"
	if n.Address != "" {
		where = "at " + n.Address
	}
	t.addEventOf("node.identified", &n, "", "node "+n.Name+" registered as a "+n.Role+" "+where)
	return nil
}
