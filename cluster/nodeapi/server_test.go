package nodeapi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/gpu"
	"berth/internal/keyset"
	"berth/internal/keyset/keysettest"
	"berth/model"
	"berth/model/process"
	"berth/state"
	"berth/state/statetest"
	"berth/test/support/tier"
)

const testNode = "node-1"

var (
	system = state.Caller{Role: model.RoleSystem, Principal: "system"}
	admin  = state.Caller{Role: model.RoleClusterAdmin, Principal: "alice"}
)

// fakeCluster applies commands to a state at once, without a log.
type fakeCluster struct {
	addedKeys []string // IDs of the keys after k1
	t         *testing.T
	store     *state.Store

	mu         sync.Mutex
	index      uint64
	lostKey    bool // secrets can't be decrypted
	leaderless bool
	heartbeats []model.Heartbeat
	blobs      map[string]blobFunc // by node; see uploadAgent
}

// newCluster returns a cluster whose node testNode is ready and has GPUs and no run.
func newCluster(t *testing.T, gpus int) *fakeCluster {
	t.Helper()
	c := &fakeCluster{t: t, store: state.New()}
	c.addNode(gpus)
	return c
}

func (c *fakeCluster) addNode(gpus int) {
	c.t.Helper()
	c.propose(&state.InitCluster{ID: "cluster-1", Name: "test", Workspace: "ws-default"}, system)
	inventory := &gpu.Inventory{Source: "simulated"}
	for i := range gpus {
		inventory.Devices = append(inventory.Devices, gpu.Info{
			UUID: fmt.Sprintf("GPU-%d", i), Index: i, Model: "NVIDIA A100", Type: "A100", Vendor: "NVIDIA", MemoryMiB: 81920,
		})
	}
	c.send(model.Report{
		Facts:   &model.NodeFacts{Name: "host-1", BootID: "boot-1", CPUMilli: 64000, MemoryMiB: 1 << 20, StorageMiB: 1 << 20},
		Devices: inventory, Ready: &model.Readiness{Ready: true},
	})
}

func (c *fakeCluster) View() state.View { return c.store.View() }

func (c *fakeCluster) Consistent(context.Context) (state.View, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leaderless {
		return state.View{}, model.Errorf(model.CodeUnavailable, "there is no leader")
	}
	return c.store.View(), nil
}

func (c *fakeCluster) Propose(ctx context.Context, cmd state.Command, by state.Caller) (state.Result, error) {
	if ctx.Err() != nil {
		return state.Result{}, model.Errorf(model.CodeUnavailable, "the request has ended")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.index++
	entry, err := state.Encode(cmd, by, time.Now())
	if err != nil {
		return state.Result{}, err
	}
	res, err := c.store.Apply(c.index, entry)
	if err == nil && res.Err != nil {
		err = res.Err
	}
	return res, err
}

func (c *fakeCluster) Seal(s model.Secret) (model.SealedSecret, error) {
	return model.SealedSecret{KeyID: "key-1", Ciphertext: []byte(s.Reveal())}, nil
}

func (c *fakeCluster) Open(s model.SealedSecret) (model.Secret, error) {
	if c.lostKey {
		return model.Secret{}, fmt.Errorf("secret.key has no key %s", s.KeyID)
	}
	return model.NewSecret(string(s.Ciphertext)), nil
}

func (c *fakeCluster) DeriveKeys(purpose string) keyset.Set {
	return keysettest.New(append([]string{"k1"}, c.addedKeys...)...).DeriveKeys(purpose)
}

func (c *fakeCluster) Heartbeat(_ context.Context, heartbeat model.Heartbeat) error {
	c.heartbeats = append(c.heartbeats, heartbeat)
	return nil
}

func (c *fakeCluster) propose(cmd state.Command, by state.Caller) {
	c.t.Helper()
	if _, err := c.Propose(c.t.Context(), cmd, by); err != nil {
		c.t.Fatalf("propose %T: %v", cmd, err)
	}
}

// server returns a Server that has sent nothing yet.
func (c *fakeCluster) server(node string) *Server { return New(c, node, slog.New(slog.DiscardHandler)) }

func (c *fakeCluster) send(r model.Report) {
	c.t.Helper()
	r.Node, r.Stamp = testNode, model.BootTimestamp{BootID: "boot-1", BoottimeMS: 2}
	if err := c.server(testNode).Report(c.t.Context(), r); err != nil {
		c.t.Fatal(err)
	}
}

func (c *fakeCluster) report(run string, phase model.Phase, released ...model.DeviceRelease) {
	c.t.Helper()
	c.send(model.Report{Released: released, Runs: []model.RunReport{
		{Run: run, Epoch: c.View().Run(run).Epoch, Phase: phase, Reason: "test", Message: "test"},
	}})
}

func (c *fakeCluster) reportVolume(v model.VolumeReport) {
	c.t.Helper()
	c.send(model.Report{Volumes: []model.VolumeReport{v}})
}

// start starts an instance and places its run on a node. A run with a GPU gets the GPU with the last digit of its id.
func (c *fakeCluster) start(node string, cmd *state.CreateInstance, by state.Caller) {
	c.t.Helper()
	c.propose(cmd, by)
	place := state.Suggestion{Node: node}
	if cmd.Resources.GPUCount > 0 {
		place.Devices = []model.DeviceAllocation{{UUID: "GPU-" + cmd.ID[len(cmd.ID)-1:], Milli: 1000}}
	}
	c.propose(statetest.PlaceRun(cmd.Run, place), state.Caller{Role: model.RoleSystem})
}

// createInstance returns a command that starts an instance with a GPU.
func createInstance(id string, secrets map[string]model.SealedSecret) *state.CreateInstance {
	return &state.CreateInstance{
		ID: id, Workspace: "ws-default", Name: id, Template: model.TemplateRef{Name: "plain"}, Secrets: secrets,
		Resources: model.Resources{GPUCount: 1, CPUMilli: 1000, MemoryMiB: 512},
		Kind:      model.KindInteractive, Start: true, Run: "run-" + id,
		Spec: model.RunSpec{Image: "demo:latest", ImageDigest: "sha256:0", Stoppable: true},
	}
}

func wantCode(t *testing.T, err error, code model.Code) {
	t.Helper()
	if model.CodeOf(err) != code {
		t.Fatalf("got error %v, want code %s", err, code)
	}
}

func assignments(t *testing.T, s *Server, after gpu.Epoch) model.AssignmentView {
	t.Helper()
	view, err := s.Assignments(t.Context(), after)
	if err != nil {
		t.Fatal(err)
	}
	return view
}

func TestAssignments(t *testing.T) {
	c := &fakeCluster{t: t, store: state.New()}
	s := c.server(testNode)
	first := make(chan model.AssignmentView, 1)
	go func() {
		view, err := s.Assignments(t.Context(), gpu.Epoch{}) // waits for the cluster's first entry
		if err != nil {
			t.Error(err)
		}
		first <- view
	}()
	c.addNode(2)
	view := <-first
	if !view.Snapshot || len(view.Upsert) != 0 || view.Cluster != "cluster-1" || view.At.Incarnation != 1 {
		t.Fatalf("the first view: %+v", view)
	}

	sealed, err := c.Seal(model.NewSecret("s3cret"))
	if err != nil {
		t.Fatal(err)
	}
	c.start(testNode, createInstance("inst-0", map[string]model.SealedSecret{"token": sealed}), admin)
	view = assignments(t, s, view.At)
	if view.Snapshot || len(view.Upsert) != 1 || len(view.Removed) != 0 {
		t.Fatalf("after a start: %+v", view)
	}
	a := view.Upsert[0]
	if a.Run != "run-inst-0" || a.Name != "inst-0" || a.Desired != model.RunDesiredRunning || a.Phase != model.PhaseAssigned ||
		a.Spec.ImageDigest != "sha256:0" || len(a.Devices) != 1 || a.Epoch.Index == 0 || a.Secrets["token"].Reveal() != "s3cret" {
		t.Errorf("the assignment: %+v", a)
	}

	c.start(testNode, createInstance("inst-1", nil), admin)
	view = assignments(t, s, view.At)
	if len(view.Upsert) != 1 || view.Upsert[0].Run != "run-inst-1" {
		t.Errorf("a change names more than what changed: %+v", view)
	}
	c.report("run-inst-0", model.PhaseRunning)
	c.propose(&state.StopInstance{ID: "inst-0"}, admin)
	view = assignments(t, s, view.At)
	if len(view.Upsert) != 1 || view.Upsert[0].Desired != model.RunDesiredStopped || view.Upsert[0].StopReason == "" {
		t.Errorf("after a stop: %+v", view)
	}
	c.report("run-inst-0", model.PhaseStopped)
	view = assignments(t, s, view.At)
	if len(view.Upsert) != 1 || !view.Upsert[0].Unreleased {
		t.Errorf("an ended run whose device is held: %+v", view)
	}
	c.report("run-inst-0", model.PhaseStopped,
		model.DeviceRelease{Device: "GPU-0", Run: "run-inst-0", Epoch: a.Epoch})
	view = assignments(t, s, view.At)
	if len(view.Upsert) != 0 || !slices.Equal(view.Removed, []string{"run-inst-0"}) {
		t.Errorf("after the release: %+v", view)
	}

	for name, after := range map[string]gpu.Epoch{
		"zero": {}, "another incarnation": {Incarnation: 7, Index: view.At.Index}, "ahead": {Incarnation: 1, Index: 1 << 40},
		"a view handed out before": {Incarnation: 1, Index: 3},
	} {
		if again := assignments(t, s, after); !again.Snapshot || len(again.Upsert) != 1 {
			t.Errorf("epoch %s: %+v", name, again)
		}
	}
	if again := assignments(t, c.server(testNode), view.At); !again.Snapshot {
		t.Errorf("a Server that has sent nothing sent only changes: %+v", again)
	}
	if other := assignments(t, c.server("node-2"), gpu.Epoch{}); len(other.Upsert) != 0 {
		t.Errorf("another node sees %+v", other)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := s.Assignments(ctx, assignments(t, s, gpu.Epoch{}).At); !errors.Is(err, context.Canceled) {
		t.Errorf("with nothing new: %v", err)
	}
}

// A run comes with its volume and with the login to the registry of its image. Volumes to
// delete come in every view, and also when no run has changed.
func TestAssignmentsOfVolumesAndLogins(t *testing.T) {
	c := newCluster(t, 2)
	s := c.server(testNode)
	password, err := c.Seal(model.NewSecret("s3cret"))
	if err != nil {
		t.Fatal(err)
	}
	c.propose(&state.SetRegistry{Host: "ghcr.io", Username: "bot", Password: password}, admin)
	inst := createInstance("inst-0", nil)
	inst.Spec.Image, inst.Spec.VolumePath, inst.Resources.StorageMiB = "ghcr.io/lab/demo:1", "/home", 100
	c.start(testNode, inst, admin)
	c.start(testNode, createInstance("inst-1", nil), admin)

	view := assignments(t, s, gpu.Epoch{})
	if len(view.Upsert) != 2 || len(view.PurgeVolumes) != 0 {
		t.Fatalf("the first view: %+v", view)
	}
	a, other := view.Upsert[0], view.Upsert[1]
	if a.Volume == nil || *a.Volume != (model.AssignedVolume{ID: "run-inst-0", SizeMiB: 100}) {
		t.Errorf("the volume of the first: %+v", a.Volume)
	}
	if a.Login == nil || a.Login.Host != "ghcr.io" || a.Login.Username != "bot" || a.Login.Password.Reveal() != "s3cret" {
		t.Errorf("the login of the first: %+v", a.Login)
	}
	if other.Volume != nil || other.Login != nil {
		t.Errorf("the other, of another registry and without a volume: %+v", other)
	}

	c.reportVolume(model.VolumeReport{ID: "run-inst-0", OnDisk: true})
	c.report("run-inst-0", model.PhaseRunning)
	view = assignments(t, s, gpu.Epoch{})
	if a := view.Upsert[0]; a.Volume == nil || !a.Volume.OnDisk || a.Login != nil {
		t.Errorf("once it runs: %+v", a)
	}

	c.propose(&state.DeleteInstance{ID: "inst-0"}, admin)
	c.report("run-inst-0", model.PhaseStopped, model.DeviceRelease{Device: "GPU-0", Run: "run-inst-0", Epoch: a.Epoch})
	view = assignments(t, s, gpu.Epoch{})
	c.propose(&state.RemoveVolume{ID: "run-inst-0"}, admin)
	for _, after := range []gpu.Epoch{view.At, {}} {
		if view = assignments(t, s, after); !slices.Equal(view.PurgeVolumes, []string{"run-inst-0"}) {
			t.Errorf("after its removal, from %+v: %+v", after, view)
		}
	}
	c.reportVolume(model.VolumeReport{ID: "run-inst-0", Deleted: true})
	if view = assignments(t, s, view.At); len(view.PurgeVolumes) != 0 || c.View().Volume("run-inst-0") != nil {
		t.Errorf("once it is gone: %+v", view)
	}
}

// An operator's instruction to end a quarantined container is sent until the container is gone.
func TestAssignmentsOfOrphans(t *testing.T) {
	c := newCluster(t, 1)
	s := c.server(testNode)
	has := func(orphans ...model.Orphan) {
		t.Helper()
		if err := s.Report(t.Context(), model.Report{Node: testNode, Stamp: model.BootTimestamp{BootID: "boot-1", BoottimeMS: 2}, Orphans: &orphans}); err != nil {
			t.Fatal(err)
		}
	}
	has(model.Orphan{Container: "stray"})
	view := assignments(t, s, gpu.Epoch{})
	c.propose(&state.ReapOrphan{Node: testNode, Container: "stray"}, admin)
	for _, after := range []gpu.Epoch{view.At, {}} {
		if view = assignments(t, s, after); !slices.Equal(view.KillOrphans, []string{"stray"}) {
			t.Errorf("after the instruction, from %+v: %+v", after, view)
		}
	}
	has()
	if view = assignments(t, s, view.At); len(view.KillOrphans) != 0 {
		t.Errorf("once it is gone: %+v", view)
	}
}

// An operator's instruction to clear the faults of a GPU reaches its node, also after a restart.
func TestAssignmentsOfClearedDevices(t *testing.T) {
	c := newCluster(t, 1)
	s := c.server(testNode)
	inventory := gpu.Inventory{Source: "nvml", Devices: []gpu.Info{{UUID: "GPU-1"}}}
	if err := s.Report(t.Context(), model.Report{Node: testNode, Stamp: model.BootTimestamp{BootID: "boot-1", BoottimeMS: 2}, Devices: &inventory}); err != nil {
		t.Fatal(err)
	}
	view := assignments(t, s, gpu.Epoch{})
	c.propose(&state.ClearDevice{UUID: "GPU-1"}, admin)
	for _, after := range []gpu.Epoch{view.At, {}} {
		if view = assignments(t, s, after); view.ClearedDevices["GPU-1"] != view.At {
			t.Errorf("from %+v: %+v", after, view)
		}
	}
}

// A run whose secrets can't be decrypted fails with a reason that its owner can read. A run
// that was started before goes on.
func TestUnreadableSecret(t *testing.T) {
	c := newCluster(t, 3)
	sealed, err := c.Seal(model.NewSecret("s3cret"))
	if err != nil {
		t.Fatal(err)
	}
	secrets := map[string]model.SealedSecret{"token": sealed}
	c.start(testNode, createInstance("inst-0", secrets), admin)
	c.report("run-inst-0", model.PhaseRunning)
	c.start(testNode, createInstance("inst-1", secrets), admin)
	c.propose(&state.SetRegistry{Host: "ghcr.io", Username: "bot", Password: sealed}, admin)
	private := createInstance("inst-2", nil)
	private.Spec.Image = "ghcr.io/lab/demo:1"
	c.start(testNode, private, admin)
	c.lostKey = true

	s := c.server(testNode)
	view := assignments(t, s, gpu.Epoch{})
	if len(view.Upsert) != 1 || view.Upsert[0].Run != "run-inst-0" {
		t.Errorf("handed out: %+v", view.Upsert)
	}
	run := c.View().Run("run-inst-1")
	if run.Phase != model.PhaseFailed || run.Reason != "secret_unreadable" ||
		!strings.Contains(run.Message, "secret.key") || !strings.Contains(run.Message, sealed.KeyID) {
		t.Errorf("the run that can't start: %+v", run)
	}
	if run := c.View().Run("run-inst-2"); run.Phase != model.PhaseFailed || !strings.Contains(run.Message, "registry ghcr.io") {
		t.Errorf("the run whose registry's login can't be opened: %+v", run)
	}
	if view = assignments(t, s, view.At); len(view.Upsert) != 2 || !view.Upsert[0].Unreleased {
		t.Errorf("its device isn't asked back: %+v", view)
	}
}

// TestNamedSecrets requires that a node gets the current value of a secret with each run, and that a
// run without its secret fails with a reason.
func TestNamedSecrets(t *testing.T) {
	c := newCluster(t, 3)
	set := func(text string) {
		sealed, err := c.Seal(model.NewSecret(text))
		if err != nil {
			t.Fatal(err)
		}
		c.propose(&state.SetSecret{Workspace: "ws-default", Name: "HF_TOKEN", Value: sealed}, admin)
	}
	createWithSecret := func(id string) {
		create := createInstance(id, nil)
		create.Spec.Secrets = []model.SecretRef{{Name: "HF_TOKEN", Env: "TOKEN"}}
		c.start(testNode, create, admin)
	}
	set("old")
	createWithSecret("inst-0")
	set("new")
	s := c.server(testNode)
	view := assignments(t, s, gpu.Epoch{})
	if a := view.Upsert[0]; a.Secrets[a.Spec.Secrets[0].Key()].Reveal() != "new" {
		t.Errorf("the node got %+v", a)
	}
	createWithSecret("inst-1")
	c.propose(&state.RemoveSecret{Workspace: "ws-default", Name: "HF_TOKEN"}, admin)
	assignments(t, s, gpu.Epoch{})
	if run := c.View().Run("run-inst-1"); run.Phase != model.PhaseFailed || run.Reason != "secret_missing" || !strings.HasPrefix(run.Message, "instance ") {
		t.Errorf("the run without its secret: %+v", run)
	}
}

// A node gets each change of the SSH keys of an instance's owner, and no other keys.
func TestSSHKeys(t *testing.T) {
	c := newCluster(t, 2)
	c.start(testNode, createInstance("inst-0", nil), admin)
	s := c.server(testNode)
	view := assignments(t, s, gpu.Epoch{})
	check := func(want ...string) {
		t.Helper()
		view = assignments(t, s, view.At)
		if len(view.Upsert) != 1 || !slices.Equal(view.Upsert[0].AuthorizedKeys, want) {
			t.Errorf("the node got %+v, want the keys %q", view.Upsert, want)
		}
	}
	add := func(id string, by state.Caller) {
		c.propose(&state.AddAuthorizedKey{ID: id, Workspace: "ws-default", Name: id, PublicKey: "ssh-ed25519 " + id}, by)
	}
	other := admin
	other.Principal = "other"
	add("x", other)
	add("a", admin)
	check("ssh-ed25519 a")
	add("b", admin)
	check("ssh-ed25519 a", "ssh-ed25519 b")
	for _, id := range []string{"a", "b"} {
		c.propose(&state.RemoveAuthorizedKey{ID: id, Workspace: "ws-default"}, admin)
	}
	check()
}

func TestGoAhead(t *testing.T) {
	c := newCluster(t, 4)
	ask := func(node, run string) model.GoAheadAnswer {
		t.Helper()
		answer, err := c.server(node).GoAhead(t.Context(), run, model.BootTimestamp{BootID: "boot-1", BoottimeMS: 3})
		if err != nil {
			t.Fatal(err)
		}
		if answer.Cluster != "cluster-1" || answer.At != c.View().Epoch() {
			t.Errorf("the answer doesn't say on what it stands: %+v", answer)
		}
		if !answer.Start && answer.Reason == "" {
			t.Errorf("a refusal without a reason: %+v", answer)
		}
		return answer
	}
	for _, id := range []string{"inst-0", "inst-1", "inst-2"} {
		c.start(testNode, createInstance(id, nil), admin)
	}
	if a := ask(testNode, "run-inst-0"); !a.Start || !a.Known || a.Ended {
		t.Errorf("a wanted run: %+v", a)
	}
	c.report("run-inst-0", model.PhaseStarting)
	if a := ask(testNode, "run-inst-0"); !a.Start {
		t.Errorf("a run that is starting: %+v", a)
	}
	if a := ask("node-2", "run-inst-0"); a.Start || !a.Known || a.Ended {
		t.Errorf("a run of another node: %+v", a)
	}
	c.report("run-inst-0", model.PhaseRunning)
	if a := ask(testNode, "run-inst-0"); a.Start || a.Ended {
		t.Errorf("a run that was started: %+v", a)
	}
	if a := ask(testNode, "run-nobody"); a.Start || a.Known || a.Ended {
		t.Errorf("an unknown run: %+v", a)
	}
	c.propose(&state.StopInstance{ID: "inst-1"}, admin)
	if a := ask(testNode, "run-inst-1"); a.Start || !a.Known || a.Ended {
		t.Errorf("a run that is to stop: %+v", a)
	}
	c.report("run-inst-2", model.PhaseFailed)
	if a := ask(testNode, "run-inst-2"); a.Start || !a.Known || !a.Ended {
		t.Errorf("a run that has ended: %+v", a)
	}
	c.start(testNode, createInstance("inst-3", nil), admin)
	if a, err := c.server(testNode).GoAhead(t.Context(), "run-inst-3", model.BootTimestamp{BootID: "boot-2"}); err != nil || a.Start ||
		!strings.Contains(a.Reason, "boot") {
		t.Errorf("in a boot that isn't recorded: %+v, %v", a, err)
	}
	c.leaderless = true
	_, err := c.server(testNode).GoAhead(t.Context(), "run-inst-0", model.BootTimestamp{})
	wantCode(t, err, model.CodeUnavailable)
}

func TestReportOfAnotherNode(t *testing.T) {
	c := newCluster(t, 0)
	err := c.server("node-2").Report(t.Context(), model.Report{Node: testNode})
	wantCode(t, err, model.CodeDenied)
}

// A run under a budget comes with its lease, and a new lease counts as a change. The run
// starts only with a lease of the present boot. A warning tells when the lease ends soon.
func TestAssignmentsOfLeases(t *testing.T) {
	c := newCluster(t, 2)
	s, budget := c.server(testNode), int64(1_000_000)
	c.propose(&state.SetPrice{Resource: "gpu", GPUType: "*", Amount: 2_000_000}, admin)
	c.start(testNode, createInstance("inst-1", nil), admin)
	c.propose(&state.UpdateWorkspace{ID: "ws-default", Limits: model.LimitChanges{DailyBudget: model.Some(budget)}}, admin)
	view := assignments(t, s, gpu.Epoch{})
	if len(view.Upsert) != 1 || view.Upsert[0].Lease != nil {
		t.Fatalf("a run that was placed without a budget: %+v", view.Upsert)
	}
	c.propose(&state.StopInstance{ID: "inst-1"}, admin)
	c.report("run-inst-1", model.PhaseStopped)
	c.start(testNode, createInstance("inst-0", nil), admin)
	view = assignments(t, s, gpu.Epoch{})
	a := view.Upsert[0]
	if a.Run != "run-inst-0" || a.Lease == nil || !a.Lease.IsDeadline || a.Lease.End.BootID != "" || len(a.Warnings) != 0 {
		t.Fatalf("before its node was heard: %+v, lease %+v", a, a.Lease)
	}
	stamp := model.BootTimestamp{BootID: "boot-1", BoottimeMS: 100_000}
	if answer, err := s.GoAhead(t.Context(), a.Run, stamp); err != nil || answer.Start || !strings.Contains(answer.Reason, "hasn't been renewed") {
		t.Errorf("a start before the time is granted: %+v, %v", answer, err)
	}
	c.propose(&state.RenewLeases{Node: testNode, Stamp: stamp, Runs: []model.RunLifetime{{Run: a.Run}}}, system)
	if view = assignments(t, s, view.At); len(view.Upsert) != 1 {
		t.Fatalf("after a grant: %+v", view)
	}
	a = view.Upsert[0]
	if a.Lease == nil || *a.Lease != *c.View().Meter(a.Run).Lease || a.Lease.End.BootID != "boot-1" {
		t.Errorf("the lease after its grant: %+v", a.Lease)
	}
	if len(a.Warnings) != 1 || a.Warnings[0].Reason != string(model.CodeWorkspaceBudget) {
		t.Errorf("its budget pays for no more than that: %+v", a.Warnings)
	}
	if answer, err := s.GoAhead(t.Context(), a.Run, stamp); err != nil || !answer.Start {
		t.Errorf("a start with its time granted: %+v, %v", answer, err)
	}
	c.report(a.Run, model.PhaseRunning)
	view = assignments(t, s, view.At)
	budget *= 10
	c.propose(&state.UpdateWorkspace{ID: "ws-default", Limits: model.LimitChanges{DailyBudget: model.Some(budget)}}, admin)
	for _, lived := range []int64{a.Lease.GrantedMS / 4, a.Lease.GrantedMS} {
		c.propose(&state.RenewLeases{Node: testNode, Stamp: model.BootTimestamp{BootID: "boot-1", BoottimeMS: stamp.BoottimeMS + lived},
			Runs: []model.RunLifetime{{Run: a.Run, LivedMS: lived}}}, system)
		view = assignments(t, s, view.At)
		if len(view.Upsert) != 1 || view.Upsert[0].Lease.End.BoottimeMS <= a.Lease.End.BoottimeMS || len(view.Upsert[0].Warnings) != 0 {
			t.Errorf("after a renewal: %+v", view)
		}
		a.Lease = view.Upsert[0].Lease
	}
}

func TestHeartbeatOfAnotherNode(t *testing.T) {
	c := newCluster(t, 0)
	if err := c.server(testNode).Heartbeat(t.Context(), model.Heartbeat{Node: testNode}); err != nil || len(c.heartbeats) != 1 {
		t.Errorf("%d heartbeats came, %v", len(c.heartbeats), err)
	}
	wantCode(t, c.server(testNode).Heartbeat(t.Context(), model.Heartbeat{Node: "node-2"}), model.CodeDenied)
}

// A node gets SSH keys with the bounds of the API key that has stored them or has given them to the instance, and
// learns of the revocation of this API key.
func TestRestrictionsOfSSHKeys(t *testing.T) {
	tier.Invariant(t)
	c := newCluster(t, 2)
	c.propose(&state.CreateKey{ID: "k", Kind: model.KeyAdmin, Hash: "h", TTLSeconds: 3600, AllowedIPs: []string{"192.0.2.7", "10.0.0.0/8"}}, admin)
	limited := admin
	limited.Key = "k"
	c.propose(&state.AddAuthorizedKey{ID: "a", Workspace: "ws-default", Name: "a", PublicKey: "ssh-ed25519 a"}, limited)
	create := createInstance("inst-0", nil)
	create.Spec.Env = []process.EnvVar{{Name: "BERTH_SSH_KEY", Value: "ssh-ed25519 b\n\nssh-ed25519 c"}, {Name: "OTHER", Value: "x"}}
	c.start(testNode, create, limited)
	s := c.server(testNode)
	var view model.AssignmentView
	check := func(end func(*model.Key) time.Time, keys ...string) {
		t.Helper()
		view = assignments(t, s, view.At)
		for i, key := range keys {
			keys[i] = `expiry-time="` + end(c.View().Key("k")).Format("20060102150405") + `Z",from="192.0.2.7,10.0.0.0/8" ssh-ed25519 ` + key
		}
		if len(view.Upsert) != 1 || !slices.Equal(view.Upsert[0].AuthorizedKeys, keys) || !slices.Equal(view.Upsert[0].Spec.Env, create.Spec.Env[1:]) {
			t.Errorf("the node got %+v, want the keys %q and one variable", view.Upsert, keys)
		}
	}
	check(func(k *model.Key) time.Time { return k.ExpiresAt }, "a", "b", "c")
	c.propose(&state.RevokeKey{ID: "k"}, admin)
	check(func(k *model.Key) time.Time { return k.RevokedAt }, "b", "c")
}
