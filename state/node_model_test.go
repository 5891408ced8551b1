package state

import (
	"cmp"
	"slices"

	"pgregory.net/rapid"

	"berth/model"
)

// operate sends a command of an operator for a node. Usually it ends an earlier drain or
// cordon, since runs need nodes.
func (m *modelRun) operate(t *rapid.T) {
	node := one(t, m.nodes, "node")
	by := m.caller(t, model.RoleClusterAdmin)
	n := m.view().Node(node)
	switch {
	case n == nil: // the removal is sent twice
		m.rejoin(t, node)
		return
	case n.Draining && !rarely(t, "goes on"):
		m.do(t, &DrainNode{Node: node, Off: true}, by)
		return
	case (n.Cordoned || !n.FencedAt.IsZero() && n.Reachable) && !rarely(t, "stays"):
		m.do(t, &CordonNode{Node: node}, by)
		return
	}
	if m.changePools(t, n, by) {
		return
	}
	containers := []string{"orphan", "c"}
	for _, o := range n.Orphans {
		containers = append(containers, o.Container, o.Container)
	}
	switch upTo(t, 15, "order") {
	case 0:
		m.do(t, &CordonNode{Node: node, On: coin.Draw(t, "on")}, by)
	case 1, 2:
		m.do(t, &DrainNode{Node: node, Seconds: one(t, []int64{0, 1, 60, 3600, -1, 1 << 40}, "patience")}, by)
	case 3, 4:
		if !rarely(t, "heard") {
			m.do(t, &SetReachable{Node: node}, Caller{Role: model.RoleSystem})
		}
		m.do(t, &FenceNode{Node: node}, by)
	case 5, 6:
		if coin.Draw(t, "off") {
			m.do(t, &SetReachable{Node: node}, Caller{Role: model.RoleSystem})
			m.do(t, &FenceNode{Node: node}, Caller{Role: model.RoleClusterAdmin})
		}
		m.do(t, &RemoveNode{Node: node, LoseVolumes: coin.Draw(t, "lose volumes")}, by)
		m.rejoin(t, node)
	case 7, 8, 9, 10, 11:
		m.do(t, &ReapOrphan{Node: node, Container: one(t, containers, "container")}, by)
	case 12:
		m.do(t, &ClearDevice{UUID: one(t, hardware[hostOf(node)], "device").UUID}, by)
	case 13:
		m.do(t, &ForgetDevice{UUID: one(t, hardware[hostOf(node)], "device").UUID}, by)
	default:
		adopt := &AdoptOrphan{Node: node, Container: one(t, containers, "container")}
		if !rarely(t, "no beat yet") {
			adopt.Stamp = ptr(m.stamp(node))
		}
		m.do(t, adopt, by)
	}
}

// drainGPU drains a GPU as an operator or as a program. Usually it ends earlier drains, since runs need GPUs.
func (m *modelRun) drainGPU(t *rapid.T) {
	by, source := m.caller(t, one(t, []model.Role{model.RoleClusterAdmin, model.RoleDrainer}, "role")), one(t, []string{"", "dcgm"}, "source")
	uuids := []string{one(t, hardware[hostOf(one(t, m.nodes, "node"))], "device").UUID}
	for d := range m.view().Devices() {
		if d.IsDrained() && d.Parent == "" && !rarely(t, "stays") {
			m.do(t, &EnableDevice{UUID: d.UUID, Source: source, All: by.Role != model.RoleDrainer || rarely(t, "all")}, by)
		}
		if len(d.Holders) > 0 {
			uuids = append(uuids, cmp.Or(d.Parent, d.UUID))
		}
	}
	if coin.Draw(t, "drains") {
		m.do(t, &DrainDevice{UUID: one(t, uuids, "GPU"), Source: source, DeadlineSeconds: one(t, []int64{0, 0, 1, 60, -1}, "deadline"),
			DurationSeconds: one(t, []int64{0, 1, 30, 120}, "duration")}, by)
	}
}

// quarantined returns the containers without a run that are on a node after a restore, as the
// node reports them.
func (m *modelRun) quarantined(t *rapid.T, node string) (all []model.Orphan) {
	n, b := m.view().Node(node), m.boots[node]
	if n == nil || n.Stamp.BootID != b.id {
		return []model.Orphan{}
	}
	for _, o := range n.Orphans {
		if o.Instance == "" || rarely(t, "ended since") {
			continue
		}
		if m.lives[o.Container] == 0 && !rarely(t, "created only") {
			m.lives[o.Container] = m.now
		}
		if from := m.lives[o.Container]; from >= b.at && from > 0 {
			o.Started = model.BootTimestamp{BootID: b.id, BoottimeMS: (from - b.at) / 1000}
		}
		all = append(all, o)
	}
	return append([]model.Orphan{}, all...)
}

// rejoin adds the host of a removed node again, with a new node id. Before, the old node sends
// another report.
func (m *modelRun) rejoin(t *rapid.T, old string) {
	if m.view().Node(old) != nil {
		return
	}
	m.report(t, old, func(r *model.Report) { r.Ready = &model.Readiness{Ready: true} })
	system := Caller{Role: model.RoleSystem}
	node, token := m.newID(t, hostOf(old)+".", nil), m.newID(t, "t", nil)
	m.do(t, &CreateToken{ID: token, Role: model.NodeServer, Hash: "h"}, system)
	admit := &AdmitNode{Token: token, Secret: "h", Node: node, Name: node, Role: model.NodeServer, Address: "a", Key: "k"}
	m.do(t, admit, system)
	if coin.Draw(t, "asked again") {
		m.do(t, admit, system)
	}
	m.boots[node] = m.boots[old]
	m.nodes[slices.Index(m.nodes, old)] = node
	m.introduce(t, node)
}

// join creates and revokes join tokens, and uses valid and invalid ones.
func (m *modelRun) join(t *rapid.T) {
	ids := []string{"t"}
	for j := range m.view().Tokens() {
		ids = append(ids, j.ID)
	}
	role := one(t, []string{model.NodeServer, model.NodeWorker, "king"}, "role")
	node := one(t, m.nodes, "node")
	var cmd Command
	switch upTo(t, 9, "what") {
	case 6, 7:
		m.do(t, &SetNodeRole{Node: node, Role: role}, m.caller(t, model.RoleClusterAdmin))
		return
	case 8:
		cmd = &PromoteNode{Node: node, Key: one(t, []string{"k", "k", "", "other"}, "key"), Address: one(t, []string{"a", "a", ""}, "address")}
	case 9:
		cmd = &DemoteNode{Node: node}
	case 0:
		cmd = &CreateToken{ID: m.newID(t, "t", ids), Role: role, Hash: "h",
			Uses: one(t, []int{0, 0, 3, -1, 1 << 20}, "uses"), TTLSeconds: one(t, []int64{0, 60, 1 << 40}, "ttl")}
	case 1:
		cmd = &RevokeToken{ID: one(t, ids, "token")}
	case 2:
		cmd = &IdentifyNode{Node: node, Role: model.NodeServer, Address: one(t, []string{"", "a", "b"}, "address"), Key: one(t, []string{"", "k"}, "key")}
	default:
		cmd = &AdmitNode{Token: one(t, ids, "token"), Secret: one(t, []string{"h", "h", "guessed"}, "secret"), Node: node, Name: node, Role: role, From: "10.0.0.9",
			Address: "a", Key: one(t, []string{"k", "k", "other"}, "key")}
	}
	m.do(t, cmd, m.caller(t, model.RoleSystem))
}

// issue creates, changes and revokes API keys, and uses them to create workspaces and runs.
func (m *modelRun) issue(t *rapid.T) {
	var all []*model.Key
	for k := range m.view().Keys() {
		all = append(all, k)
	}
	by := m.caller(t, model.RoleClusterAdmin)
	if len(all) == 0 || upTo(t, 3, "what") == 0 {
		m.do(t, &CreateKey{ID: m.newID(t, "k", nil), Kind: one(t, []model.KeyKind{model.KeyAdmin, model.KeyUser, model.KeyWorkspace, model.KeyMetrics}, "kind"),
			Hash: "h", User: one(t, []string{"", "alice", "bob"}, "user"), Workspace: one(t, append(m.workspaceIDs(), ""), "workspace"),
			TTLSeconds: one(t, []int64{0, 3600, -1}, "ttl"), ReadOnly: coin.Draw(t, "read only"),
			Service: upTo(t, 3, "service") == 0, AllowedIPs: one(t, [][]string{nil, nil, {"10.0.0.1"}, {"here"}}, "from")}, by)
		return
	}
	k := one(t, all, "key")
	if coin.Draw(t, "by key") {
		by.Principal, by.Key, by.Workspace, by.Role = k.User, k.ID, k.Workspace, model.RoleMember
		if k.Kind == model.KeyAdmin {
			by.Role = model.RoleClusterAdmin
		}
	}
	m.do(t, one(t, []Command{&RotateKey{ID: k.ID, Hash: "g"}, &RevokeKey{ID: k.ID}, &StopInstance{ID: "i"}, &NoteKeyUse{Used: map[string]int64{k.ID: 5}},
		&CreateKey{ID: m.newID(t, "k", nil), Kind: model.KeyUser, Hash: "h"}}, "command"), by)
}

// noteNodes counts what an entry did to nodes.
func (p paths) noteNodes(before, after View, cmd Command, res Result) {
	_, admits := cmd.(*AdmitNode)
	p.count(admits && res.Err != nil, "token refused")
	for old, n := range changes(before, after, nodes) {
		if old == nil {
			p.count(admits, "node joined anew")
			continue
		}
		live := slices.ContainsFunc(collect(before.NodeRuns(old.ID)), func(r *model.Run) bool { return r.Phase.IsActive() })
		if n == nil {
			p.count(true, "node removed")
			continue
		}
		p.count(live && n.DrainDeadlinePassed && !old.DrainDeadlinePassed, "node drained with runs")
		p.count(live && !n.FencedAt.IsZero() && old.FencedAt.IsZero(), "node fenced with runs")
		p.count(!n.FencedAt.IsZero() && n.Reachable && !old.Reachable, "node fenced and heard again")
	}
	for old, r := range changes(before, after, runs) {
		p.count(old != nil && r != nil && old.StopReason == "" && r.StopReason == model.ReasonGPUDrained, "GPU drained with runs")
	}
	for old, x := range changes(before, after, volumes) {
		p.count(old != nil && x != nil && !old.IsLost() && x.IsLost() && (removedNodes.Get(after, "id", x.Node) != nil), "data lost with its node")
	}
	for old, d := range changes(before, after, devices) {
		if old != nil && d != nil && old.RepairOrder.IsActive() && d.RepairOrder != nil && d.RepairOrder.Step != old.RepairOrder.Step {
			p.count(true, "repair: "+string(old.RepairOrder.Step)+", then "+string(d.RepairOrder.Step))
		}
	}
	for old, r := range changes(before, after, reapRequests) {
		_, removes := cmd.(*RemoveNode)
		p.count(old != nil && r == nil && !removes, "quarantined container ended")
	}
}

// changePools sometimes changes which runs may use a node, and reports whether it has sent commands. Usually it ends
// earlier restrictions, since runs need nodes.
func (m *modelRun) changePools(t *rapid.T, n *model.Node, by Caller) bool {
	var ids []string
	for w := range m.view().Workspaces("") {
		if ids = append(ids, w.ID); len(w.Pools) > 0 && w.DeletedAt.IsZero() && !rarely(t, "pools stay") {
			m.do(t, &UpdateWorkspace{ID: w.ID, Pools: &[]string{"open"}}, by)
		}
	}
	if n.NoRuns {
		m.do(t, &UpdateNode{Node: n.ID, NoRuns: new(false)}, by)
	}
	if upTo(t, 5, "pools") != 5 {
		return false
	}
	m.do(t, &UpdateNode{Node: n.ID, SetLabels: map[string]string{"pool": one(t, []string{"a", "b", "open"}, "pool")}, NoRuns: new(rarely(t, "no runs"))}, by)
	m.do(t, &UpdateWorkspace{ID: one(t, ids, "workspace"), Pools: new(one(t, [][]string{{"a"}, {"b", "open"}, {"a", "b"}, {"A"}}, "pools"))}, by)
	return true
}

func drawSelector(t *rapid.T) string {
	if !rarely(t, "selects nodes") {
		return ""
	}
	return one(t, []string{"pool!=a", "pool!=a", "pool=a"}, "selector")
}
