package state

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"
	"unicode"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// removedNode is the permanent record of a node that was removed from the cluster. Reports of
// such a node are refused.
type removedNode struct {
	Node string    `cbor:"1,keyasint"`
	Name string    `cbor:"2,keyasint,omitempty"`
	At   time.Time `cbor:"3,keyasint"`
}

var removedNodes = memdb.NewTable("departures", func(d *removedNode) []byte { return memdb.Key(d.Node) })

// checkNotRemoved refuses the id of a removed node.
func checkNotRemoved(in memdb.Reader, node string) error {
	d := removedNodes.Get(in, "id", node)
	if d == nil {
		return nil
	}
	return model.Errorf(model.CodeDenied,
		"node %s (%s) was removed from the cluster on %s, and its id can't be used again: to use the host as a new node, stop berthd there, run berthd clear --move-files, start berthd, and join the cluster again",
		d.Name, d.Node, d.At.Format(model.TimeLayout))
}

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
		Message: "it was admitted and hasn't reported yet: is berthd running there?"}
	switch {
	case old != nil: // a host that joins again as the same node keeps its labels and its accepted hardware, and gets no more
		n = *old
	case c.Role == model.NodeWorker:
		n.Offers = &model.Offers{Unreported: model.AllReportParts}
	}
	if n.NextRole == model.NodeServer && n.Key != c.Key { // a join token for a worker must not lead to the keys for all secrets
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
		last = ". The last host was " + token.Hosts[len(token.Hosts)-1].String() + ": if you don't know this host, somebody has stolen the token"
	}
	return model.Errorf(model.CodeDenied, "join token %s is used up: create another (berth cluster token create)%s", token.ID, last)
}

// findJoinToken returns the join token of a host if the token is valid at a time. Callers
// without the secret get no information about the token.
func findJoinToken(in memdb.Reader, c *AdmitNode, at time.Time) (*model.JoinToken, error) {
	token := tokens.Get(in, "id", c.Token)
	const createAnother = "create another (berth cluster token create)"
	switch {
	case token == nil || c.Secret == "" || token.Hash != c.Secret:
		return nil, model.Errorf(model.CodeDenied, "this cluster has no such join token: check that it is complete and of this cluster, or "+createAnother)
	case !token.RevokedAt.IsZero():
		return nil, model.Errorf(model.CodeDenied, "join token %s was revoked on %s: %s", token.ID, token.RevokedAt.Format(model.TimeLayout), createAnother)
	case !token.ExpiresAt.After(at):
		return nil, model.Errorf(model.CodeDenied, "join token %s expired on %s, it is %s: %s", token.ID,
			token.ExpiresAt.Format("2006-01-02 15:04:05 UTC"), at.Format("15:04:05"), createAnother)
	case !(&model.Bounds{AllowedIPs: token.AllowedIPs}).Covers([]string{c.From}):
		return nil, model.Errorf(model.CodeDenied, "join token %s isn't valid for a host at %s, because an API key for certain addresses has created the token: on a server, %s",
			token.ID, c.From, createAnother)
	case token.Role != c.Role:
		return nil, model.Errorf(model.CodeDenied, "join token %s is for a %s, this host wants to be a %.40q: join as a %s, or %s",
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
		return model.InvalidField("address", "a server needs an address that other nodes can connect to; a host without one can join as a worker")
	case old != nil && old.Key != c.Key && old.Key != resetKey:
		return model.Errorf(model.CodeConflict,
			"node %s (%s) is in the cluster already, with another key. If this host has a copy of its disk, run berthd clear --move-files here and join again. If this host is the node itself and has lost its key, run berth node reset-key %s on a server, and join again",
			old.Name, old.ID, old.Name)
	case old != nil && old.Role != c.Role:
		return model.Errorf(model.CodeConflict, "node %s is a %s of this cluster already: to make it a %s, run berth node set %s --role %s on a server",
			old.Name, old.Role, c.Role, old.Name, c.Role)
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
	t.addEventOf("node.identified", &n, "", "node "+n.Name+" needs a new key, by order of "+t.env.Principal+": its host must join again")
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
			return model.Errorf(model.CodeExists,
				"another node is called %s (%s): give this host another name, or remove that node if this host took its place (berth node remove %s)", n.Name, n.ID, n.ID)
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
			Message: "its agent hasn't reported that it is ready"}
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

// SetNodeRole orders that a worker becomes a server, or a server a worker. The node keeps its role until PromoteNode
// or DemoteNode. The present role of the node cancels an order.
type SetNodeRole struct {
	Node string `cbor:"1,keyasint"`
	Role string `cbor:"2,keyasint"`
}

func (c *SetNodeRole) apply(t *entryTx) error {
	old, err := t.nodes.require(c.Node)
	if err != nil {
		return err
	}
	n, news := *old, " becomes a "
	n.NextRole, n.RoleProblem = c.Role, ""
	switch {
	case !isNodeRole(c.Role):
		return invalidRole(c.Role)
	case c.Role == old.Role:
		n.NextRole, news = "", " stays a "
	case c.Role == model.NodeWorker:
		err = t.nodes.checkDemotion(old)
	case !old.Reachable:
		err = model.Errorf(model.CodeConflict, "node %s is unreachable, so it can't become a server: start berthd there first", old.Name)
	}
	if err != nil || n.NextRole == old.NextRole && old.RoleProblem == "" {
		return err
	}
	t.nodes.put(&n)
	t.addEventOf("node.role_ordered", &n, "", "node "+n.Name+news+c.Role+", by order of "+t.env.Principal)
	return nil
}

// HasLeftServers reports whether a node was removed from the cluster, or has stopped being a server.
func HasLeftServers(v View, node string) bool {
	n := v.Node(node)
	return removedNodes.Get(v.txn, "id", node) != nil || n != nil && !isServer(n) && !n.DemotedAt.IsZero()
}

// isStayingServer reports whether a node is a server without an order to become a worker.
func isStayingServer(n *model.Node) bool { return isServer(n) && n.NextRole == "" }

// checkDemotion returns an error unless most of the servers that stay are reachable.
func (t nodeRules) checkDemotion(leaving *model.Node) error {
	staying, unreachable := 0, []string{}
	for n := range nodes.Scan(t, "id") {
		if n.ID == leaving.ID || !isStayingServer(n) {
			continue
		}
		if staying++; !n.Reachable {
			unreachable = append(unreachable, n.Name)
		}
	}
	switch {
	case staying == 0:
		return model.Errorf(model.CodeConflict, "node %s is the last server: the cluster's state is there. Make another node a server first (berth node set NODE --role server)", leaving.Name)
	case 2*len(unreachable) >= staying:
		return model.Errorf(model.CodeConflict, "without node %s, the reachable servers would be no majority: first start berthd on %s, or make another node a server (berth node set NODE --role server)",
			leaving.Name, shortList(unreachable))
	}
	return nil
}

// PromoteNode makes a worker a server after SetNodeRole, when the host asks for the keys. If the host has a problem,
// the order ends instead.
type PromoteNode struct {
	Node    string `cbor:"1,keyasint"`
	Key     string `cbor:"2,keyasint"` // hash of the host's public key
	Address string `cbor:"3,keyasint,omitempty"`
	Problem string `cbor:"4,keyasint,omitempty"` // why the host can't be a server
}

// maxRoleProblem limits PromoteNode.Problem in characters, because the text comes from a worker.
const maxRoleProblem = 300

func (c *PromoteNode) apply(t *entryTx) error {
	old, err := t.nodes.require(c.Node)
	if err != nil {
		return err
	}
	if old.NextRole != model.NodeServer || old.Key != c.Key {
		return model.Errorf(model.CodeDenied, "no cluster admin has ordered that node %s with this key becomes a server", old.Name)
	}
	problem := c.Problem
	if _, err := model.NormalizeServerAddresses("its address", []string{c.Address}); err != nil && problem == "" {
		problem = model.ErrorOf(err).Message
	}
	if problem != "" {
		n := *old
		n.NextRole, n.RoleProblem = "", fmt.Sprintf("%.*s", maxRoleProblem, strings.Join(strings.FieldsFunc(problem, unicode.IsControl), " "))
		t.nodes.put(&n)
		t.addEventOf("node.role_ordered", &n, "", "node "+n.Name+" stays a worker, because it can't be a server: "+n.RoleProblem)
		return nil
	}
	if old.HasWaitingHardware() {
		t.nodes.acceptOffers(old, "because the node becomes a server")
	}
	n := *nodes.Get(t, "id", c.Node)
	n.Role, n.NextRole, n.Address, n.Offers = model.NodeServer, "", c.Address, nil
	t.nodes.put(&n)
	t.addEventOf("node.role_changed", &n, "", "node "+n.Name+" is a server now, at "+n.Address+", and has the keys for all secrets")
	return nil
}

// DemoteNode makes a server a worker after SetNodeRole, when the server has left Raft's configuration. The present
// hardware of the node counts as accepted.
type DemoteNode struct {
	Node string `cbor:"1,keyasint"`
}

func (c *DemoteNode) apply(t *entryTx) error {
	old, err := t.nodes.require(c.Node)
	if err != nil {
		return err
	}
	if old.NextRole != model.NodeWorker {
		return model.Errorf(model.CodeConflict, "no cluster admin has ordered that node %s becomes a worker", old.Name)
	}
	n := *old
	n.Role, n.NextRole, n.Address, n.DemotedAt = model.NodeWorker, "", "", t.at
	worker := t.nodes.storeOffers(&n, model.Offers{Facts: new(old.Facts), Shares: old.Shares}, model.AllReportParts)
	t.addEventOf("node.role_changed", worker, "", "node "+n.Name+" is a worker now")
	return nil
}

func (t nodeRules) put(n *model.Node) {
	n.UpdatedAt, n.ModifyIndex = t.at, t.index
	nodes.Put(t, n)
}

// restore keeps the present nodes, removed nodes and join tokens during a restore. A server
// that joined after the snapshot is still a Raft voter, a node removed since then must stay
// out, and a token that was used since then must not be valid again.
func (t nodeRules) restore(present View) {
	for current := range present.Nodes() {
		n := *current
		t.restorer.markUnreported(&n)
		t.put(&n)
		if !n.FencedAt.IsZero() {
			t.endRuns(&n, model.ReasonNodeFenced, "its node "+n.Name+" was fenced after the snapshot that the cluster was restored from")
		}
	}
	for d := range removedNodes.Scan(present.txn, "id") {
		if restored := nodes.Get(t, "id", d.Node); restored != nil {
			t.endRuns(restored, "restored", "its node "+restored.Name+" was removed after the snapshot that the cluster was restored from")
			t.drop(restored)
		}
		removedNodes.Put(t, d)
	}
	tokens.DeleteAll(t, "id")
	for current := range present.Tokens() {
		tokens.Put(t, current)
	}
}

// tokens has the join tokens. Invalid tokens stay for a while, so that their users are told why
// they were refused.
var tokens = memdb.NewTable("tokens", func(j *model.JoinToken) []byte { return memdb.Key(j.ID) })

// tokenRetention is how long an expired join token is stored.
const tokenRetention = 30 * 24 * time.Hour

// CreateToken creates a join token. The state gets only a hash of the secret.
type CreateToken struct {
	ID         string            `cbor:"1,keyasint"`
	Role       string            `cbor:"2,keyasint"`
	Hash       string            `cbor:"3,keyasint"`
	Uses       int               `cbor:"4,keyasint,omitempty"` // 0: model.DefaultJoinTokenUses
	TTLSeconds int64             `cbor:"5,keyasint,omitempty"` // 0: model.DefaultJoinTokenTTL
	Labels     map[string]string `cbor:"530,keyasint,omitempty"`
	NoRuns     bool              `cbor:"531,keyasint,omitempty"`
}

func (c *CreateToken) apply(t *entryTx) error {
	uses := cmp.Or(c.Uses, model.DefaultJoinTokenUses)
	ttl := cmp.Or(c.TTLSeconds, int64(model.DefaultJoinTokenTTL.Seconds()))
	most := int64(model.MaxJoinTokenTTL.Seconds())
	switch {
	case !isNodeRole(c.Role):
		return invalidRole(c.Role)
	case uses < 1 || uses > model.MaxJoinTokenUses:
		return model.InvalidField("uses", "%d; a token admits 1 to %d hosts", c.Uses, model.MaxJoinTokenUses)
	case ttl < 1 || ttl > most:
		return model.InvalidField("ttl_seconds", "%s", words.OutOfRange("ttl_seconds", c.TTLSeconds, 1, most))
	case c.Hash == "":
		return model.InvalidField("hash", "is required: a token without a secret would let anyone in")
	}
	b := model.Bounds{ExpiresAt: t.at.Add(time.Duration(ttl) * time.Second)}
	if err := cmp.Or(model.ValidateNodeLabels("labels", c.Labels), t.keys.confine("the join token", &b), checkNewID("join token", c.ID, tokens.Get(t, "id", c.ID))); err != nil {
		return err
	}
	for old := range tokens.Scan(t, "id") {
		if old.ExpiresAt.Add(tokenRetention).Before(t.at) {
			tokens.Delete(t, old)
		}
	}
	n := &model.JoinToken{ID: c.ID, Role: c.Role, Hash: c.Hash, UsesLeft: uses, ExpiresAt: b.ExpiresAt, AllowedIPs: b.AllowedIPs, IssuedWith: b.IssuedWith,
		IssuedBy: b.IssuedBy, Labels: c.Labels, NoRuns: c.NoRuns, CreatedBy: t.env.Principal, CreatedAt: t.at, ModifyIndex: t.index}
	tokens.Put(t, n)
	t.result.Object = n.ID
	t.addEventOf("token.created", n, "", fmt.Sprintf("join token %s created by %s: for %s until %s",
		n.ID, n.CreatedBy, words.Count(n.UsesLeft, n.Role), n.ExpiresAt.Format(model.TimeLayout)))
	return nil
}

// countedForm returns a number with the singular or the plural of some words: "1 run ends", "2 runs end".
func countedForm(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

func isNodeRole(role string) bool {
	return role == model.NodeServer || role == model.NodeWorker
}

func invalidRole(role string) error {
	return model.InvalidField("role", "%.40q; a node is a %s or a %s", role, model.NodeServer, model.NodeWorker)
}

// RevokeToken makes a join token invalid. Nodes that joined with the token stay.
type RevokeToken struct {
	ID string `cbor:"1,keyasint"`
}

func (c *RevokeToken) apply(t *entryTx) error {
	old := tokens.Get(t, "id", c.ID)
	if old == nil {
		return model.Errorf(model.CodeNotFound, "there is no join token %.40q: berth cluster token ls lists them", c.ID)
	}
	t.result.Object = old.ID
	if old.RevokedAt.IsZero() {
		t.nodes.revokeToken(old)
	}
	return nil
}

func (t nodeRules) revokeToken(old *model.JoinToken) {
	n := *old
	n.RevokedAt, n.ModifyIndex = t.at, t.index
	tokens.Put(t, &n)
	t.addEventOf("token.revoked", &n, "", "join token "+n.ID+" revoked by "+t.env.Principal)
}

// revokeTokens revokes each join token for which isRevoked is true, and returns the number of revoked
// tokens. Tokens that are used up are revoked too, because their hosts can repeat the join.
func (t nodeRules) revokeTokens(isRevoked func(*model.JoinToken) bool) (count int) {
	for j := range tokens.Scan(t, "id") {
		if j.RevokedAt.IsZero() && j.ExpiresAt.After(t.at) && isRevoked(j) {
			t.revokeToken(j)
			count++
		}
	}
	return count
}

// Token returns a join token, also an invalid one; nil when there is none.
func (v View) Token(id string) *model.JoinToken { return tokens.Get(v.txn, "id", id) }

// Tokens returns all join tokens by id, also invalid ones.
func (v View) Tokens() iter.Seq[*model.JoinToken] { return tokens.Scan(v.txn, "id") }
