package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/runtime/oci"
	"berth/state/billing"
	"berth/state/memdb"
)

// The tests in this file write rows directly, to reach conditions for which commands would need a long history.

// scratch returns a function that makes transactions of a cluster admin. In each, the run r1 of the instance i1 has
// GPU-0 of the node n1, and MIG-1 is a slice of GPU-1.
func scratch(t *testing.T) func() *entryTx {
	w := newWorld(t)
	w.play("init\nreport n1 facts ready gpus=GPU-0,GPU-1,MIG-1<GPU-1\ncreate i1 gpus=1 run=r1 on=n1/GPU-0\nreport n1 run=r1:running")
	v := w.store.View()
	return func() *entryTx {
		return withRules(&entryTx{Txn: v.txn.Fork(), env: Envelope{Caller: boundaryAdmin}, at: v.At(), index: v.Index() + 1, position: &position{}})
	}
}

// changeRow writes a changed copy of a row, and returns the copy.
func changeRow[T any](tx *entryTx, table *memdb.Table[T], id string, change func(*T)) *T {
	row := *table.Get(tx, "id", id)
	change(&row)
	table.Put(tx, &row)
	return &row
}

func expectEqual[T comparable](t *testing.T, what any, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%+v: got %v, want %v", what, got, want)
	}
}

func TestRightsOfKeys(t *testing.T) {
	newTx := scratch(t)
	for later, isAllowed := range map[time.Duration]bool{0: true, time.Microsecond: false} {
		tx := newTx()
		keys.Put(tx, &model.Key{ID: "own", Bounds: model.Bounds{ExpiresAt: tx.at.Add(time.Hour)}})
		tx.env.Key = "own"
		err := tx.keys.checkBounds("the key", &model.Bounds{ExpiresAt: tx.at.Add(time.Hour + later)})
		expectEqual(t, fmt.Sprint("a key that expires later by ", later), err == nil, isAllowed)
	}
	for issuers, want := range map[int]model.Code{maxIssuers - 1: "", maxIssuers: model.CodeConflict} {
		tx := newTx()
		keys.Put(tx, &model.Key{ID: "k", Kind: model.KeyAdmin, Bounds: model.Bounds{IssuedWith: make([]string, issuers)}})
		tx.env.Key = "own"
		expectEqual(t, fmt.Sprint("rotation of a key with issuers: ", issuers), model.CodeOf((&RotateKey{ID: "k", Hash: "h"}).apply(tx)), want)
	}
	tx := newTx()
	keys.Put(tx, &model.Key{ID: "k", Kind: model.KeyUser, User: "n1"})
	expectEqual(t, "rotation without a secret", model.CodeOf((&RotateKey{ID: "k"}).apply(tx)), model.CodeInvalid)
	tx.env.Caller = Caller{Principal: "anna", Role: model.RoleMember}
	expectEqual(t, "key of a former member", tx.keys.checkRank("w0", "gone"), nil)

	tx.env.Caller = Caller{Principal: "n1", Role: model.RoleNode}
	_, err := tx.keys.require("k")
	expectEqual(t, "a node with the name of a user", model.CodeOf(err), model.CodeNotFound)
	changeRow(tx, clusters, "cluster", func(c *model.Cluster) { c.Creation = model.CreationByAnyone })
	expectEqual(t, "a node creates a workspace", model.CodeOf((&CreateWorkspace{}).checkAuthority(tx)), model.CodeDenied)
}

func TestLimitsOfJoiningHosts(t *testing.T) {
	tx := scratch(t)()
	for name, c := range map[string]struct {
		field       func(*AdmitNode) *string
		least, most int
	}{
		"node":    {func(c *AdmitNode) *string { return &c.Node }, 1, model.MaxNodeID},
		"key":     {func(c *AdmitNode) *string { return &c.Key }, 1, model.MaxNodeID},
		"address": {func(c *AdmitNode) *string { return &c.Address }, 0, model.MaxName},
		"from":    {func(c *AdmitNode) *string { return &c.From }, 0, model.MaxName},
	} {
		for _, n := range []int{0, 1, c.most, c.most + 1} {
			join := &AdmitNode{Node: "n2", Name: "host", Key: "k", Role: model.NodeWorker}
			*c.field(join) = strings.Repeat("x", n)
			expectEqual(t, fmt.Sprint(name, " of ", n), checkJoiningHost(tx, join, nil) == nil, n >= c.least && n <= c.most)
		}
	}
	expectEqual(t, "token for a second", (&CreateToken{ID: "t", Role: model.NodeWorker, Hash: "h", TTLSeconds: 1}).apply(tx), nil)
	changeRow(tx, tokens, "t", func(j *model.JoinToken) { j.Hash = "" })
	_, err := findJoinToken(tx, &AdmitNode{Token: "t", Role: model.NodeWorker}, tx.at)
	expectEqual(t, "empty secret", model.CodeOf(err), model.CodeDenied)
}

func TestNumbersOfSSHKeysAndImageNames(t *testing.T) {
	tx := scratch(t)()
	authorizedKeys.Put(tx, &model.AuthorizedKeys{Workspace: "w0", User: "root", Keys: make([]model.SSHKey, model.MaxSSHKeys-1)})
	for i := range maxImageNames - 1 {
		imageNames.Put(tx.Txn, &model.ImageName{Reference: fmt.Sprint(i)})
	}
	for i, want := range []model.Code{"", model.CodeConflict} {
		id := fmt.Sprint("a", i)
		add := &AddAuthorizedKey{ID: id, Workspace: "w0", Name: id, PublicKey: "ssh-ed25519 " + id}
		expectEqual(t, "SSH key "+id, model.CodeOf(add.apply(tx)), want)
		image := NamedImage{Reference: id, Digest: "sha256:" + strings.Repeat("0", 64)}
		expectEqual(t, "image "+id, model.CodeOf(tx.setImageName(oci.Scope{}, image)), want)
	}
}

func TestImportScope(t *testing.T) {
	newTx := scratch(t)
	own, shared := oci.Scope{Workspace: "w0", Owner: "anna"}, oci.Scope{Workspace: "w0"}
	for _, c := range []struct {
		imports []oci.Scope
		want    oci.Scope
	}{
		{[]oci.Scope{shared}, shared}, {[]oci.Scope{own, shared}, own}, {[]oci.Scope{shared, own}, own},
		{[]oci.Scope{{Workspace: "w1", Owner: "anna"}, {Workspace: "w1"}, {Workspace: "w0", Owner: "bob"}}, oci.Scope{}},
	} {
		tx := newTx()
		for i, s := range c.imports {
			imageNames.Put(tx, &model.ImageName{Reference: fmt.Sprint(i), Digest: "d", Workspace: s.Workspace, Owner: s.Owner})
		}
		expectEqual(t, c.imports, tx.view().ImportScope("d", own), c.want)
	}
}

func TestHalfOfTheMonthlyRuns(t *testing.T) {
	tx := scratch(t)()
	tx.env.Caller = Caller{Principal: "anna", Role: model.RoleMember}
	months.Put(tx, &month{Workspace: "w0", Month: model.Month(tx.at), Runs: 5})
	months.Put(tx, &month{Workspace: "w0", User: "anna", Month: model.Month(tx.at), Runs: 3})
	for limit, isAllowed := range map[int64]bool{8: false, 9: true} {
		w := changeRow(tx, workspaces, "w0", func(w *model.Workspace) { w.Limits.MonthlyRuns = &limit })
		expectEqual(t, limit, tx.checkExternalRuns(&model.Run{Workspace: "w0", User: "anna"}, w) == nil, isAllowed)
	}
}

// History deletes a run early if its workspace, or its member, uses more than half of the space for runs.
func TestExcessRunsAtTheLimit(t *testing.T) {
	tx := scratch(t)()
	members.Put(tx, &model.Member{Workspace: "w0", User: "anna", Role: model.RoleMember})
	ended := tx.at.Add(-minHistory - time.Second)
	runs.Put(tx, &model.Run{ID: "old", Workspace: "w0", User: "anna", Phase: model.PhaseFailed, Times: model.RunTimes{Ended: ended}})
	half := spaceLimits[spaceHistory].bytes / 2
	for _, c := range []struct {
		all, own int64
		want     int
	}{{half, half / memberDivisor, 0}, {half + 1, 0, 1}, {half, half/memberDivisor + 1, 1}} {
		usedSpaces.Put(tx, &usedSpace{Owner: "w0", Kind: spaceHistory, Bytes: c.all})
		usedSpaces.Put(tx, &usedSpace{Owner: "w0", User: "anna", Kind: spaceHistory, Bytes: c.own})
		expectEqual(t, c, countRows(tx.view().ExcessRuns()), c.want)
	}
	for _, later := range []int64{0, 1} {
		tx.runs.foldAll([]string{"old"}, ended.UnixMicro()+later)
		expectEqual(t, "the run is deleted", tx.view().Run("old") == nil, later > 0)
	}
}

func TestDevicesInUseStay(t *testing.T) {
	newTx := scratch(t)
	for container, stays := range map[string]bool{"": false, "c1": true} {
		tx := newTx()
		tx.devices.put(changeRow(tx, devices, "MIG-1", func(d *gpu.Device) { d.Missing, d.Blocked = true, container }))
		expectEqual(t, "missing slice of "+container, tx.view().Device("MIG-1") != nil, stays)
	}

	tx := newTx()
	changeRow(tx, devices, "GPU-1", func(d *gpu.Device) { d.Missing = true })
	changeRow(tx, devices, "MIG-1", func(d *gpu.Device) { d.Holders = []gpu.Holder{{Run: "r2"}} })
	expectEqual(t, "GPU with a held slice", model.CodeOf((&ForgetDevice{UUID: "GPU-1"}).apply(tx)), model.CodeConflict)

	changeRow(tx, devices, "GPU-0", func(d *gpu.Device) { d.LeftHost = true })
	tx.devices.setInventory(&model.Node{ID: "n2"}, &gpu.Inventory{Devices: []gpu.Info{{UUID: "GPU-0"}}})
	expectEqual(t, "node of a held GPU that has left its host", tx.view().Device("GPU-0").Node, "n1")

	tx = newTx()
	changeRow(tx, devices, "GPU-1", func(d *gpu.Device) { d.Missing, d.Blocked = true, "c1" })
	for i := range model.MaxNodeDevices {
		devices.Put(tx.Txn, &gpu.Device{Info: gpu.Info{UUID: fmt.Sprint("X", i)}, Node: "n1", Missing: true})
	}
	tx.devices.deleteMissing(tx.view().Node("n1"))
	expectEqual(t, "devices of the node", countRows(tx.view().NodeDevices("n1")), model.MaxNodeDevices)
	expectEqual(t, "the blocked GPU stays", tx.view().Device("GPU-1") != nil, true)
}

// The fault of a GPU is the fault of its slices on the same node.
func TestFaultsOfSlices(t *testing.T) {
	tx := scratch(t)()
	devices.Put(tx, &gpu.Device{Info: gpu.Info{UUID: "MIG-2", Parent: "GPU-1"}, Node: "n1", Health: gpu.Healthy})
	run := &model.Run{Node: "n1", Devices: []model.DeviceAllocation{{UUID: "MIG-1"}, {UUID: "MIG-2"}}}
	for _, c := range []struct {
		node     string
		severity gpu.Severity
		faulty   int
	}{{"n1", gpu.Worn, 1}, {"n2", gpu.Worn, 0}} {
		changeRow(tx, devices, "GPU-1", func(d *gpu.Device) { d.Node, d.Health, d.Reason, d.Severity = c.node, gpu.Unhealthy, "xid", c.severity })
		expectEqual(t, c, len(faultyDevicesOf(tx, run)), c.faulty)
		expectEqual(t, "a worn GPU is broken", brokenGPUOf(tx, run) != nil, false)
	}
}

func TestQuarterOfThePlaces(t *testing.T) {
	tx := scratch(t)()
	for i := range 6 { // with GPU-0 and GPU-1 there are 8 GPUs
		devices.Put(tx, &gpu.Device{Info: gpu.Info{UUID: fmt.Sprint("X", i)}})
	}
	expectEqual(t, "evictions with 8 GPUs", newEvictionLimit(tx, tx.at).most, 2)
	changeRow(tx, devices, "X0", func(d *gpu.Device) { d.LeftHost = true })
	expectEqual(t, "evictions with 7 GPUs", newEvictionLimit(tx, tx.at).most, 1)
	for i, want := range []bool{true, false} {
		d := changeRow(tx, devices, fmt.Sprint("X", i), func(d *gpu.Device) { d.RunsFailSince = tx.at })
		expectEqual(t, "another device may be suspended", maySuspend(tx, runPlace{device: d}), want)
	}
	for _, reason := range []string{"", "runs fail"} {
		n := changeRow(tx, nodes, "n1", func(n *model.Node) { n.CordonReason = reason })
		expectEqual(t, "another node may be suspended", maySuspend(tx, runPlace{node: n}), reason == "")
	}
}

func TestRunsThatShowAFault(t *testing.T) {
	tx := scratch(t)()
	failed := changeRow(tx, runs, "r1", func(r *model.Run) { r.Times.Ended = tx.at })
	place := runPlace{node: &model.Node{ID: "n1", RunFailures: gpu.RunFailures{{Run: "r1"}}}}
	for name, change := range map[string]func(*model.Run){
		"":              func(r *model.Run) { r.Times.Running = failed.Times.Assigned },
		"other image":   func(r *model.Run) { r.Spec.Image = "other" },
		"earlier start": func(r *model.Run) { r.Times.Running = failed.Times.Assigned.Add(-1) },
	} {
		works := *failed
		works.Node = "n2"
		change(&works)
		expectEqual(t, name, showsFaultOf(tx, place, &works, failed), name == "")
	}
	keys.Put(tx, &model.Key{ID: "program", Service: true})
	keys.Put(tx, &model.Key{ID: "person"})
	for user, want := range map[string]bool{"key-program": true, "program": false, "key-person": false, "key-none": false} {
		expectEqual(t, user, isServiceUser(tx, user), want)
	}
}

func TestProgramErrorsOfANode(t *testing.T) {
	newTx := scratch(t)
	for _, c := range []struct {
		node, run  string
		afterEnd   time.Duration
		isAccepted bool
	}{
		{"n1", "r1", model.ProgramErrorFailureGap, true}, {"n1", "r1", model.ProgramErrorFailureGap + 1, false}, {"n2", "r1", 0, false}, {"n1", "none", 0, false},
	} {
		tx := newTx()
		run := changeRow(tx, runs, "r1", func(r *model.Run) { r.Phase, r.Times.Ended = model.PhaseFailed, tx.at.Add(-c.afterEnd) })
		tx.runs.applyProgramError(c.node, &model.RunProgramError{Run: c.run, Epoch: run.Epoch})
		run = tx.view().Run("r1")
		expectEqual(t, c, run.ProgramError != nil, c.isAccepted)
		expectEqual(t, c, hasRecentProgramError(run, tx.at), c.isAccepted)
	}
}

// A node deletes only the images of deleted workspaces, and only the containers that an operator has named.
func TestOrdersToDelete(t *testing.T) {
	tx := scratch(t)()
	image := oci.Scope{Workspace: "w0"}.StoredName("docker.io/library/demo:1")
	n := changeRow(tx, nodes, "n1", func(n *model.Node) {
		n.Images, n.Orphans = []model.NodeImage{{Reference: image}}, []model.Orphan{{Container: "c1"}}
	})
	reapOrders.Put(tx, &ReapOrphan{Node: "n1", Container: "c1"})
	reapOrders.Put(tx, &ReapOrphan{Node: "n1", Container: "gone"})
	tx.orphans.pruneReapOrders(n)
	expectEqual(t, "containers", fmt.Sprint(tx.view().NodeOrders("n1").KillOrphans), "[c1]")
	for _, deletedAt := range []time.Time{{}, tx.at} {
		changeRow(tx, workspaces, "w0", func(w *model.Workspace) { w.DeletedAt = deletedAt })
		expectEqual(t, deletedAt, slices.Contains(tx.view().NodeOrders("n1").DeleteImages, image), !deletedAt.IsZero())
	}
}

func TestAdoptionIsChecked(t *testing.T) {
	newTx := scratch(t)
	for _, c := range []struct {
		change func(*entryTx, *AdoptOrphan)
		want   model.Code
	}{
		{func(*entryTx, *AdoptOrphan) {}, ""},
		{func(_ *entryTx, c *AdoptOrphan) { c.Stamp.BootID = "other" }, model.CodeUnavailable},
		{func(tx *entryTx, _ *AdoptOrphan) {
			changeRow(tx, workspaces, "w0", func(w *model.Workspace) { w.KillSwitch = true })
		}, model.CodeKillSwitch},
		{func(tx *entryTx, _ *AdoptOrphan) {
			changeRow(tx, nodes, "n1", func(n *model.Node) { n.Cordoned = true })
		}, model.CodeConflict},
		{func(tx *entryTx, _ *AdoptOrphan) {
			changeRow(tx, instances, "i2", func(i *model.Instance) { i.Desired = model.DesiredDeleted })
		}, model.CodeConflict},
	} {
		tx := newTx()
		instances.Put(tx, &model.Instance{ID: "i2", Workspace: "w0", Owner: "root"})
		n := changeRow(tx, nodes, "n1", func(n *model.Node) {
			n.Orphans = []model.Orphan{{Container: "r2", Cluster: "c1", Instance: "i2", Started: n.Stamp}}
		})
		adopt := &AdoptOrphan{Node: "n1", Container: "r2", Stamp: new(n.Stamp)}
		c.change(tx, adopt)
		expectEqual(t, "adoption", model.CodeOf(adopt.apply(tx)), c.want)
	}
}

// Only a cluster without objects takes the snapshot of another cluster.
func TestRestorableClusters(t *testing.T) {
	w := newWorld(t)
	w.play("init")
	empty := w.store.View()
	for name, add := range map[string]func(*memdb.Txn){
		"":          func(*memdb.Txn) {},
		"workspace": func(txn *memdb.Txn) { workspaces.Put(txn, &model.Workspace{ID: "w1"}) },
		"run":       func(txn *memdb.Txn) { runs.Put(txn, &model.Run{ID: "r"}) },
		"volume":    func(txn *memdb.Txn) { volumes.Put(txn, &model.Volume{ID: "v"}) },
	} {
		txn := empty.txn.Fork()
		add(txn)
		expectEqual(t, name, View{txn: txn}.CheckRestorable(&model.Cluster{ID: "other", Version: 1}) == nil, name == "")
	}
	expectEqual(t, "no cluster", model.CodeOf(empty.CheckRestorable(nil)), model.CodeInvalid)
	expectEqual(t, "newer version", model.CodeOf(empty.CheckRestorable(&model.Cluster{ID: "c1", Version: Version + 1})), model.CodeInvalid)
}

func TestRestoreWithLaterObjects(t *testing.T) {
	newTx := scratch(t)
	present, saved := newTx(), newTx()
	workspaces.Put(saved, &model.Workspace{ID: "ended", DeletedAt: saved.at})
	workspaces.Put(present, &model.Workspace{ID: "new", Slug: "new"})
	workspaces.Put(present, &model.Workspace{ID: "deleted", Slug: "deleted", DeletedAt: present.at})
	workspaces.Put(present, &model.Workspace{ID: "default", Slug: "other", IsDefault: true})
	volumes.Put(saved, &model.Volume{ID: "old"})
	volumes.Put(present, &model.Volume{ID: "old"})
	volumes.Put(present, &model.Volume{ID: "new"})
	changeRow(present, instances, "i1", func(i *model.Instance) { i.Desired = model.DesiredDeleted })
	plan := PreviewRestore(present.view(), saved.view())
	expectEqual(t, "preview", fmt.Sprint(plan.LostWorkspaces, plan.LostVolumes, plan.RestoredInstances, plan.Replaced.Instances), "[new] [new] [default/i1] 0")

	for _, w := range []string{"w0", "new", "ended"} {
		authorizedKeys.Put(present, &model.AuthorizedKeys{Workspace: w})
		imageNames.Put(present, &model.ImageName{Reference: w, Workspace: w})
	}
	saved.restorer.reconcile(present.view())
	for w, want := range map[string]bool{"w0": true, "new": false, "ended": false} {
		expectEqual(t, "SSH keys in "+w, saved.view().AuthorizedKeys(w, "") != nil, want)
		expectEqual(t, "image in "+w, saved.view().ImageName(w) != nil, w != "new")
	}

	tx := newTx()
	meta.Put(saved, &position{Index: tx.index})
	tx.restorer.replaceState(newDatabase(), saved.Txn)
	expectEqual(t, "index after a snapshot with the same index", tx.index, saved.index+1)
}

func TestNotesOnPrices(t *testing.T) {
	tx := scratch(t)()
	billing.Prices.Put(tx, &model.Price{Resource: "cpu", Amount: 10})
	run := *tx.view().Run("r1")
	note := func(rate int64) string {
		run.Rate = rate
		return tx.view().Money(tx.at).limitGap(&run)
	}
	expectEqual(t, "free run", note(0), "started before the price was set: free until the next start")
	expectEqual(t, "present price", note(10), "")
	billing.Prices.Put(tx, &model.Price{Resource: "gpu", GPUType: "*", Amount: 1})
	expectEqual(t, "free GPUs", note(10), "started before the price of the GPUs was set: they are free until the next start")

	changeRow(tx, workspaces, "w0", func(w *model.Workspace) { w.Limits.DailyBudget = new(int64(5)) })
	for seconds, isBudgetFirst := range map[int64]bool{0: true, 60: false, 24 * 3600: true} {
		expectEqual(t, seconds, len(tx.view().Money(tx.at).ShortfallsWith(run.Workspace, run.User, billing.NewDemand(10, seconds))) > 0, isBudgetFirst)
	}
}

// After a reset of the clock, no stored time is in the future, and no expired outcome is valid again.
func TestTimesAfterClockReset(t *testing.T) {
	tx := scratch(t)()
	was := tx.at.Add(time.Hour)
	outcomes.Put(tx, &outcome{ID: "expired", Until: was.UnixMicro() - 1})
	outcomes.Put(tx, &outcome{ID: "valid", Until: was.UnixMicro()})
	tx.redateOutcomes(was)
	for id, want := range map[string]bool{"expired": false, "valid": true} {
		expectEqual(t, id, outcomes.Get(tx, "id", id) != nil, want)
	}

	tx.runs.redate(changeRow(tx, runs, "r1", func(r *model.Run) { r.ProgramError = &model.ProgramError{At: was} }), time.Hour)
	expectEqual(t, "error of a program", tx.view().Run("r1").ProgramError.At, tx.at)

	changeRow(tx, devices, "GPU-0", func(d *gpu.Device) { d.Health, d.FaultySince = gpu.Unhealthy, was })
	changeRow(tx, devices, "GPU-1", func(d *gpu.Device) { d.SliceOrder = &gpu.SliceOrder{Ordered: tx.at, Failed: was} })
	tx.devices.redate()
	expectEqual(t, "fault", tx.view().Device("GPU-0").FaultySince, tx.at)
	expectEqual(t, "failed order", tx.view().Device("GPU-1").SliceOrder.Failed, tx.at)
}

// An instance that has got another volume keeps that volume when its earlier volume is lost.
func TestInstanceKeepsItsLaterVolume(t *testing.T) {
	tx := scratch(t)()
	changeRow(tx, instances, "i1", func(i *model.Instance) { i.Volume = "later" })
	tx.volumes.removeFromInstance(&model.Volume{ID: "earlier", Instance: "i1"})
	tx.volumes.removeFromInstance(&model.Volume{ID: "later", Instance: "gone"})
	expectEqual(t, "volume", tx.view().Instance("i1").Volume, "later")
}
