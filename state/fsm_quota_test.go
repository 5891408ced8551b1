package state

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/model/process"
	"berth/test/support/tier"
)

// tableBounds says for each table why users can't make it grow without a limit. A new table needs
// a line here.
var tableBounds = map[string]string{
	"cluster": "one row", "meta": "one row",
	"workspaces": "space of the creator", "members": "space", "instances": "space",
	"volumes": "space", "keys": "space", "projects": "space", "secrets": "space", "authorized_keys": "space",
	"runs": "space, with the rows of each run in: meters, ledger", "meters": "with runs, and MaxOpenSteps", "ledger": "with runs, and space for models",
	"usage": "space", "outcomes": "space of the user; without an Idempotency-Key 10 minutes",
	"days": "one row for each row in usage", "accounts": "one row for each workspace", "job_accounts": "one row for each array",
	"months": "one row for each workspace and month, and for each job with external runs", "denials": "one row for each workspace, day and code",
	"unsettled":   "at most one row for each run",
	"commitments": "for each active run, at most one row for each budget and day of a month",
	"events":      "Capacity.Events", "audits": "the leader deletes the oldest", "audit_counts": "one row for each class, and user or workspace",
	"templates": "only cluster admins", "registries": "only cluster admins", "withdrawn_images": "only cluster admins",
	"prices": "only cluster admins", "model_prices": "only cluster admins", "tokens": "only cluster admins",
	"backups": "maxBackups for each subject, target and transfer", "obsolete_files": "the storage of each node",
	"backup_failures":  "one for each subject",
	"backup_warnings":  "one for each owner in a workspace",
	"cache_clears":     "one for each member, service key or cluster admin in a workspace",
	"removed_users":    "one row for each workspace and user; only cluster admins add users, and the rows of programs go with their keys",
	"sign_outs":        "as removed_users, with maxSignOuts in each row",
	"users":            "only cluster admins and the identity provider bring in new names",
	"callers":          "as users",
	"deleted_projects": "only projects with runs or with rows in usage",
	"provider_roles":   "one row for each membership, and for each cluster admin from the identity provider",
	"reservations":     "only cluster admins, and MaxReservations",
	"reaps":            "only cluster admins", "parts": "only cluster admins",
	"notification_targets": "space", "notification_queue": "MaxQueuedNotifications for each target, in the space of the target",
	"image_names": "space; those of cluster admins: maxImageNames", "nodes": "only hosts with a join token",
	"devices": "reported by nodes", "departures": "only cluster admins",
}

func TestAllTablesHaveBounds(t *testing.T) {
	for _, table := range savedTables {
		if tableBounds[table.TableName()] == "" {
			t.Errorf("table %s: say in tableBounds what limits its size; what users can add belongs into spaceUseOf", table.TableName())
		}
	}
}

// spaceHolds requires that the sums of the used space are those of the rows.
func spaceHolds(_, v View, _ Command) error {
	want := map[usedSpace]usedSpace{}
	add := func(key usedSpace, bytes int) {
		sum := cmp.Or(want[key], key)
		sum.Rows, sum.Bytes = sum.Rows+1, sum.Bytes+int64(bytes)
		want[key] = sum
	}
	for _, table := range savedTables {
		for row := range table.Rows(v.txn) {
			for _, s := range []spaceUse{spaceUseOf(row), wordedSpaceOf(rowAs[outcome](row))} {
				if s.kind == "" {
					continue
				}
				owner := spaceOwnerOf(v.txn, s)
				add(usedSpace{Owner: owner, Kind: s.kind}, s.bytes)
				if s.workspace != "" && s.user != "" {
					add(usedSpace{Owner: owner, User: s.user, Kind: s.kind}, s.bytes)
				}
			}
		}
	}
	have := collect(usedSpaces.Scan(v.txn, "id"))
	if len(have) != len(want) {
		return fmt.Errorf("%d owners use space, and %d have a sum", len(want), len(have))
	}
	for _, sum := range have {
		if used := want[usedSpace{Owner: sum.Owner, User: sum.User, Kind: sum.Kind}]; *sum != used {
			return fmt.Errorf("the used space is %+v, the sum says %+v", used, *sum)
		}
	}
	return nil
}

var (
	rootCaller = Caller{Principal: "root", Role: model.RoleClusterAdmin}
	annCaller  = Caller{Principal: "ann", Role: model.RoleMember}
)

// newCrowdedWorld returns a world in which ann is a member of the default workspace w0, and a
// function that adds instances as a caller until that fails.
func newCrowdedWorld(t *testing.T) (w *world, fill func(by Caller, workspace string) (added int, refusal *model.Error)) {
	w = newWorld(t)
	w.play("init")
	w.apply(&SetMember{Workspace: "w0", User: "ann", Role: model.RoleAdmin, New: true}, rootCaller)
	env := []process.EnvVar{}
	for i := range 8 {
		env = append(env, process.EnvVar{Name: fmt.Sprint("A", i), Value: strings.Repeat("x", 31<<10)})
	}
	next := 0
	return w, func(by Caller, workspace string) (added int, refusal *model.Error) {
		for ; added < 1000; added++ {
			next++
			id := fmt.Sprint("i", next)
			res := w.apply(&CreateInstance{ID: id, Workspace: workspace, Name: id, Template: model.TemplateRef{Name: "none"}, Kind: model.KindJob,
				Resources: model.Resources{CPUMilli: 1000, MemoryMiB: 1024}, Spec: model.RunSpec{Image: "demo", Env: env}}, by)
			if res.Err != nil {
				return added, res.Err
			}
		}
		return added, nil
	}
}

// smallObjectQuota has room for a workspace and seven of the instances of newCrowdedWorld.
func smallObjectQuota(c *Capacity) { c.ObjectBytes = 2 << 20 }

// A member can't fill the memory of the servers with stopped instances. A cluster admin still can
// add some, and after a deletion the member can, too.
func TestObjectsOfAWorkspaceAreLimited(t *testing.T) {
	w, fill := newCrowdedWorld(t)
	w.store.SetTestCapacity(smallObjectQuota)
	n, refusal := fill(annCaller, "w0")
	if refusal == nil || refusal.Code != model.CodeConflict || !strings.Contains(refusal.Message, "2 MiB") || !strings.Contains(refusal.Message, "Delete some") {
		t.Fatalf("after %d instances: %v", n, refusal)
	}
	if spent := n * 250 << 10; spent > 2<<20 || spent < 2<<20-workspaceSpace-256<<10 {
		t.Errorf("%d instances fit", n)
	}
	if err := spaceHolds(View{}, w.store.View(), nil); err != nil {
		t.Error(err)
	}
	more := &CreateKey{ID: "k1", Kind: model.KeyWorkspace, Workspace: "w0", Hash: "h", User: "ann", Name: strings.Repeat("x", model.MaxText)}
	for range 100 { // the last instance was larger than the free space
		more.ID += "1"
		if res := w.apply(more, annCaller); res.Err != nil {
			break
		}
	}
	if res := w.apply(more, annCaller); res.Err == nil {
		t.Error("an API key still fits")
	}
	if res := w.apply(more, rootCaller); res.Err != nil {
		t.Errorf("a cluster admin: %v", res.Err)
	}
	if res := w.apply(&CreateProject{ID: "p1", Workspace: "w0", Title: "one"}, annCaller); res.Err != nil {
		t.Errorf("a project, which has a space of its own: %v", res.Err)
	}
	w.store = restored(t, w.store)
	w.store.SetTestCapacity(smallObjectQuota)
	if n, _ := fill(annCaller, "w0"); n != 0 {
		t.Errorf("after a restart %d more fit", n)
	}
	for _, id := range []string{"i1", "i2"} {
		if res := w.apply(&DeleteInstance{ID: id}, annCaller); res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	if n, _ := fill(annCaller, "w0"); n != 1 {
		t.Errorf("after deletions %d more fit", n)
	}
}

// Where everybody may create workspaces, all of them together have the space of one.
func TestWorkspacesOfAUserAreLimited(t *testing.T) {
	tier.Invariant(t)
	w, fill := newCrowdedWorld(t)
	w.store.SetTestCapacity(smallObjectQuota)
	anyone := model.CreationByAnyone
	if res := w.apply(&UpdateCluster{Creation: &anyone}, rootCaller); res.Err != nil {
		t.Fatal(res.Err)
	}
	create := func(n int) *model.Error {
		id := fmt.Sprint("mine", n)
		return w.apply(&CreateWorkspace{ID: id, Slug: id}, annCaller).Err
	}
	for n := range 2 {
		if err := create(n); err != nil {
			t.Fatal(err)
		}
	}
	if n, refusal := fill(annCaller, "mine0"); refusal == nil || !strings.Contains(refusal.Message, "workspaces created by ann") {
		t.Errorf("%d instances, then %v", n, refusal)
	}
	if n, _ := fill(annCaller, "mine1"); n != 0 {
		t.Errorf("%d instances fit into a second workspace", n)
	}
	if err := create(2); err == nil {
		t.Error("a third workspace still fits")
	}
	if n, _ := fill(annCaller, "w0"); n == 0 {
		t.Error("the workspace of an admin is full, too")
	}
}

// A user who deletes workspaces can create others, as often as needed.
func TestDeletedWorkspacesLeaveSpace(t *testing.T) {
	w, fill := newCrowdedWorld(t)
	w.store.SetTestCapacity(smallObjectQuota)
	anyone := model.CreationByAnyone
	w.apply(&UpdateCluster{Creation: &anyone}, rootCaller)
	for n := range 3 {
		id := fmt.Sprint("mine", n)
		if err := w.apply(&CreateWorkspace{ID: id, Slug: id}, annCaller).Err; err != nil {
			t.Fatal(err)
		}
		if n, _ := fill(annCaller, id); n < 7 {
			t.Errorf("only %d instances fit into workspace %s", n, id)
		}
		w.apply(&CreateProject{ID: id, Workspace: id, Title: id}, annCaller)
		if err := w.apply(&DeleteWorkspace{ID: id}, annCaller).Err; err != nil {
			t.Fatal(err)
		}
		if v := w.store.View(); v.Project(id) != nil || len(collect(v.Instances(id, ""))) != 0 {
			t.Errorf("projects or instances of workspace %s are left", id)
		}
	}
	for n := range 10 { // more than the quota holds at once
		id := fmt.Sprint("next", n)
		if err := cmp.Or(w.apply(&CreateWorkspace{ID: id, Slug: id}, annCaller).Err, w.apply(&DeleteWorkspace{ID: id}, annCaller).Err); err != nil {
			t.Fatalf("after %d deleted workspaces: %v", n, err)
		}
	}
}

func TestRequestsWithAKeyAreLimited(t *testing.T) {
	w, _ := newCrowdedWorld(t)
	w.store.SetTestCapacity(func(c *Capacity) { c.RequestBytes = 2 * outcomeSpace })
	create := func(id, idempotencyKey string) *model.Error {
		by := annCaller
		if idempotencyKey != "" {
			by.IdempotencyKey = &IdempotencyKey{Scope: idempotencyKey, Body: "b"}
		}
		return w.apply(&CreateProject{ID: id, Workspace: "w0", Title: id}, by).Err
	}
	for _, id := range []string{"p1", "p2", "p3"} {
		if err := create(id, id); err != nil {
			t.Fatal(err)
		}
	}
	if err := create("p4", "p4"); err == nil || !strings.Contains(err.Message, "Idempotency-Key") {
		t.Errorf("one more with a key: %v", err)
	}
	if err := create("p1", "p1"); err != nil {
		t.Errorf("a repeated request: %v", err)
	}
	if err := create("p4", ""); err != nil {
		t.Errorf("one more without a key: %v", err)
	}
}

// A long answer or an error takes more of the quota than other results.
func TestStoredResultsCountWithTheirTexts(t *testing.T) {
	tier.Invariant(t)
	long := strings.Repeat("x", 2*outcomeSpace)
	for answer, cmd := range map[string]Command{long + long: &StoreAnswer{},
		"": &CreateInstance{ID: "i1", Workspace: "w0", Name: "one", Kind: model.RunKind(long)}} {
		w, _ := newCrowdedWorld(t)
		w.store.SetTestCapacity(func(c *Capacity) { c.RequestBytes = 4 * outcomeSpace })
		by := annCaller
		by.IdempotencyKey = &IdempotencyKey{Scope: "first", Answer: answer}
		w.apply(cmd, by)
		by.IdempotencyKey = &IdempotencyKey{Scope: "second"}
		if err := w.apply(&StoreAnswer{}, by).Err; err == nil || !strings.Contains(err.Message, "Idempotency-Key") {
			t.Errorf("after %T with a long result: %v", cmd, err)
		}
	}
}

// An error can quote the request, but a stored error never takes more memory than it counts for.
func TestStoredErrorsAreBounded(t *testing.T) {
	tier.Invariant(t)
	w, _ := newCrowdedWorld(t)
	by := annCaller
	by.IdempotencyKey = &IdempotencyKey{Scope: "long"}
	cmd := &CreateInstance{ID: "i1", Workspace: "w0", Name: "one", Kind: model.RunKind(strings.Repeat("é", model.MaxText))}

	first := w.apply(cmd, by).Err
	again := w.apply(cmd, by).Err
	if len(first.Message) <= maxStoredProse || len(again.Message) > maxStoredProse || again.Code != first.Code {
		t.Errorf("the error has %d bytes and the code %s, and then %d bytes and the code %s",
			len(first.Message), first.Code, len(again.Message), again.Code)
	}

	stored := outcomes.Get(w.store.View(), "id", "key:long")
	if used, counted := wordedSpaceOf(stored).bytes, spaceUseOf(stored).bytes; used > counted {
		t.Errorf("the result takes %d bytes, but counts for %d", used, counted)
	}
}

// TestRequestQuotaKeepsItsMeaning is the example of a changed rule in docs/internals/formats.md. Entries of cluster
// version 1 count an error by its length, and later ones at a flat rate. Each kind of entry is refused in a case in
// which the other is accepted.
func TestRequestQuotaKeepsItsMeaning(t *testing.T) {
	const flatRate = outcomeSpace + 5*maxStoredProse + int64(len("kind"))
	for _, c := range []struct {
		version     uint64
		quoted      int // bytes of the request that the error quotes
		quota       int64
		wantRefusal bool
	}{
		{version: 1, quoted: 1, quota: flatRate - 1},
		{version: 2, quoted: 1, quota: flatRate - 1, wantRefusal: true},
		{version: 1, quoted: model.MaxText, quota: flatRate, wantRefusal: true},
		{version: 2, quoted: model.MaxText, quota: flatRate},
	} {
		w := newWorld(t)
		w.store.SetTestCapacity(func(capacity *Capacity) { capacity.RequestBytes = c.quota })
		w.apply(&InitCluster{ID: "c1", Workspace: "w0", Version: c.version}, systemCaller)
		w.apply(&SetMember{Workspace: "w0", User: "ann", Role: model.RoleMember, New: true}, rootCaller)

		by := annCaller
		by.IdempotencyKey = &IdempotencyKey{Scope: "invalid"}
		w.apply(&CreateInstance{ID: "i1", Workspace: "w0", Name: "one", Kind: model.RunKind(strings.Repeat("x", c.quoted))}, by)

		by.IdempotencyKey = &IdempotencyKey{Scope: "next"}
		err := w.apply(&StoreAnswer{}, by).Err
		if refused := err != nil && err.Code == model.CodeConflict; refused != c.wantRefusal {
			t.Errorf("%+v: the next request gives %v", c, err)
		}
	}
}

func TestStoredErrorsCountWithTheirParts(t *testing.T) {
	r := Result{Err: model.Errorf(model.CodeConflict, "cause").Advise("Run `berth ps`")}
	expectEqual(t, "size", wordedSpaceOf(&outcome{User: "ann", Result: r}).bytes, outcomeSpace+len("cause. Run berth ps"+"cause"+"Run berth ps"+"berth ps"))
}

// A member can't stop the others, neither with refused external runs nor with waiting jobs.
func TestMemberLeavesSpaceToOthers(t *testing.T) {
	tier.Invariant(t)
	w, _ := newCrowdedWorld(t)
	bob := Caller{Principal: "bob", Role: model.RoleMember}
	w.apply(&SetMember{Workspace: "w0", User: "bob", Role: model.RoleMember, New: true}, rootCaller)
	w.apply(&SetMember{Workspace: "w0", User: "carl", Role: model.RoleMember, New: true}, rootCaller)
	w.store.SetTestCapacity(func(c *Capacity) { c.RunBytes = 40 * rowSpace })
	w.store.SetTestCapacity(func(c *Capacity) { c.ObjectBytes = workspaceSpace + 100*rowSpace })
	next := 0
	external := func(by Caller) *model.Error {
		next++
		return w.apply(&StartExternal{Run: fmt.Sprint("x", next), Workspace: "w0"}, by).Err
	}
	job := func(by Caller) *model.Error {
		next++
		id := fmt.Sprint("job", next)
		return w.apply(&CreateInstance{ID: id, Workspace: "w0", Name: id, Template: model.TemplateRef{Name: "none"}, Kind: model.KindJob,
			Resources: model.Resources{CPUMilli: 1000, MemoryMiB: 1024}, Spec: model.RunSpec{Image: "demo"}}, by).Err
	}
	for name, add := range map[string]func(Caller) *model.Error{"external runs": external, "jobs": job} {
		n, refusal := 0, (*model.Error)(nil)
		for ; n < 100 && refusal == nil; n++ {
			refusal = add(bob)
		}
		if n > 60 || refusal == nil || !strings.Contains(refusal.Message, "user bob") {
			t.Errorf("%s: bob can add %d, then %v", name, n, refusal)
		}
		for _, other := range []Caller{{Principal: "carl", Role: model.RoleMember}, annCaller} {
			if err := add(other); err != nil {
				t.Errorf("%s: %s can't add any: %v", name, other.Principal, err)
			}
		}
	}
	if err := spaceHolds(View{}, w.store.View(), nil); err != nil {
		t.Error(err)
	}
}

// A restart adds a run, like a start.
func TestRestartNeedsSpace(t *testing.T) {
	w, _ := newCrowdedWorld(t)
	w.play("report n1 facts ready\ncreate i1 run=r1 on=n1\nreport n1 run=r1:running")
	restart := func(run string) *model.Error { return w.apply(&RestartInstance{ID: "i1", Run: run}, annCaller).Err }
	w.store.SetTestCapacity(func(c *Capacity) { c.RunBytes = 1 })
	if err := restart("r2"); err == nil || !strings.Contains(err.Message, "runs") {
		t.Errorf("without space: %v", err)
	}
	w.store.SetTestCapacity(func(c *Capacity) { c.RunBytes = 1 << 20 })
	if err := restart("r2"); err != nil {
		t.Errorf("with space: %v", err)
	}
}

// An admin of a workspace can create keys in the names of others. Requests with such keys use the
// space of the workspace.
func TestRequestsWithForeignNames(t *testing.T) {
	tier.Invariant(t)
	w, _ := newCrowdedWorld(t)
	w.store.SetTestCapacity(func(c *Capacity) { c.RequestBytes = 8 * outcomeSpace })
	w.apply(&SetMember{Workspace: "w0", User: "bob", Role: model.RoleMember, New: true}, rootCaller)
	next := 0
	create := func(user, workspace string) *model.Error {
		next++
		id := fmt.Sprint("p", next)
		return w.apply(&CreateProject{ID: id, Workspace: "w0", Title: id},
			Caller{Principal: user, Role: model.RoleMember, Workspace: workspace, IdempotencyKey: &IdempotencyKey{Scope: id, Body: "b"}}).Err
	}
	for range 20 {
		_ = create("bob", "w0")
	}
	if err := create("bob", "w0"); err == nil {
		t.Error("requests with a key for the workspace have no limit")
	}
	if err := create("bob", ""); err != nil {
		t.Errorf("bob's own requests: %v", err)
	}
	if err := create("ann", "w0"); err != nil {
		t.Errorf("others in the workspace: %v", err)
	}
	if err := spaceHolds(View{}, restored(t, w.store).View(), nil); err != nil {
		t.Error(err)
	}
}

// History deletes a run early if its workspace, or its member, uses more than half of the space for runs.
func TestExcessRunsAtTheLimit(t *testing.T) {
	tx := scratch(t)()
	members.Put(tx, &model.Member{Workspace: "w0", User: "anna", Role: model.RoleMember})
	ended := tx.at.Add(-minHistory - time.Second)
	runs.Put(tx, &model.Run{ID: "old", Workspace: "w0", User: "anna", Phase: model.PhaseFailed, Times: model.RunTimes{Ended: ended}})
	half := capacityOf(tx).HistoryBytes / 2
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
