package fakecluster

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"berth/api"
	"berth/cluster/leader"
	"berth/internal/keyset"
	"berth/internal/keyset/keysettest"
	"berth/internal/message"
	"berth/internal/secretscan"
	"berth/model"
	"berth/model/oci"
	"berth/scheduler"
	"berth/state"
	"berth/state/statetest"
)

// NodeID is the ID of the first node, which is named host1.
const NodeID = "01980000-0000-7000-8000-00000000000a"

// cluster implements the interfaces through which the API and the scheduler reach a cluster. It applies commands (state
// changes that would normally be Raft log entries) directly to a store. It also plays the agent of every node, by
// sending made-up reports about the node's hardware, images and runs.
type cluster struct {
	store *statetest.Store

	mu         sync.Mutex // serializes commands, and guards leaderless, address and authority
	leaderless bool       // set by LoseLeader

	clockOffset atomic.Int64 // nanoseconds added to the real time

	// address is the address of the TLS port, and authority is the hash of its certificate authority. OpenTLS sets
	// them.
	address, authority string

	containers containers
	disks      disks

	loop    *scheduler.Loop                               // runs after each command
	prepare func(state.View, state.Caller, state.Command) // adds IDs to a command, as a real leader does
}

func newCluster() *cluster {
	c := &cluster{store: statetest.New(), containers: newContainers()}
	c.disks.cluster = c
	c.disks.quarters = map[string]int64{}

	log := slog.New(slog.DiscardHandler)
	c.loop = &scheduler.Loop{Cluster: c, Planner: scheduler.NewPlanner(), Log: log}
	c.prepare = leader.New(leader.Config{Log: log, Boottime: func() time.Duration { return 0 }}).Prepare
	return c
}

// bootstrap creates the cluster and sends the node's first report.
func (c *cluster) bootstrap(conf Config) error {
	err := c.propose(byLeader, &state.InitCluster{
		ID:        "01980000-0000-7000-8000-000000000001",
		Name:      "test",
		Workspace: "01980000-0000-7000-8000-000000000002",
		Templates: conf.Templates,
	})
	if err != nil {
		return err
	}

	var images []model.NodeImage
	if !conf.WithoutImage {
		images = append(images, model.NodeImage{
			Reference: "docker.io/library/demo:latest",
			Digest:    digest("demo"),
			Size:      3 << 20,
		})
	}

	return c.report(model.Report{
		Facts: &model.NodeFacts{
			Name:         "host1",
			BootID:       "boot-1",
			Version:      "1.2.3-test",
			Kernel:       "6.1.0",
			Arch:         "amd64",
			Runtime:      "containerd 1.6.20",
			CPUMilli:     8000,
			MemoryMiB:    16384,
			StorageMiB:   102400,
			GPUSource:    "simulated",
			CapacityNote: "it offers 8 cores, the node has 2",
		},
		Devices: simulatedDevices(),
		Images:  &images,
		Shares: &[]model.Share{
			{
				Name:     "imagenet",
				Path:     "/srv/nfs/imagenet",
				ReadOnly: true,
				SizeMiB:  1 << 20,
				FreeMiB:  1 << 18,
				Note:     "containers can read public files only",
			},
			{Name: "scratch", Path: "/srv/scratch", Problem: "its directory doesn't exist"},
			{Name: "faces", Path: "/srv/faces", ReadOnly: true, Workspaces: []string{"vision"}},
		},
		Ready: &model.Readiness{Ready: true, Reason: "ready", Text: message.New("it takes runs")},
	})
}

// Propose applies a command. It then does what a real leader would do in the background: it assigns pending runs to
// nodes, and processes backups and volume moves.
func (c *cluster) Propose(ctx context.Context, cmd state.Command, by state.Caller) (state.Result, error) {
	res, err := c.apply(cmd, by)
	// The follow-up work proposes its own commands as the system, and those must not trigger it again. FinishSetup
	// also comes from the system, but it releases runs.
	_, finishesSetup := cmd.(*state.FinishSetup)
	if err == nil && (by.Role != model.RoleSystem || finishesSetup) {
		err = errors.Join(c.priceRuns(), c.placeRuns(ctx), c.disks.afterCommand())
	}
	return res, err
}

// priceRuns applies first prices to the active runs.
func (c *cluster) priceRuns() error {
	cmd := &state.PriceRuns{}
	for _, run := range c.View().UnpricedRuns() {
		cmd.Runs = append(cmd.Runs, state.RunToPrice{Run: run.ID})
	}
	if len(cmd.Runs) == 0 || c.View().Cluster().Version < cmd.SinceVersion() {
		return nil
	}
	return c.propose(byLeader, cmd)
}

// placeRuns runs the scheduler until nothing changes.
func (c *cluster) placeRuns(ctx context.Context) error {
	var index uint64
	for index != c.View().Index() {
		index = c.View().Index()
		if _, err := c.loop.RunOnce(ctx, c.View(), c.now()); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) apply(cmd state.Command, by state.Caller) (state.Result, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.leaderless {
		return state.Result{}, model.Errorf(model.CodeUnavailable, "there is no leader")
	}

	c.store.AssignIDs(cmd)
	c.prepare(c.View(), by, cmd)
	return c.store.Propose(cmd, by, c.now())
}

func (c *cluster) now() time.Time {
	return time.Now().Add(time.Duration(c.clockOffset.Load()))
}

// SkipToNextDay advances the cluster's clock to the first midnight UTC that is at least an hour away. This makes tests
// independent of the real time of day: a run that starts afterward doesn't cross midnight, so it has a single entry in
// the billing ledger. The hour's margin keeps the real clock behind the cluster's.
func (c *cluster) SkipToNextDay() {
	const day = 24 * time.Hour
	midnight := c.now().Add(time.Hour).Truncate(day).Add(day)
	c.clockOffset.Store(int64(time.Until(midnight)))
}

// LoseLeader makes all later writes fail because there is no leader.
func (c *cluster) LoseLeader() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaderless = true
}

// RenewLeases does nothing. The scheduler's loop requires the method, but in this cluster only heartbeats renew leases
// (the time for which a run is allowed to continue).
func (c *cluster) RenewLeases(context.Context) error { return nil }

// ProposePlacements applies the scheduler's decisions immediately, so the returned function has nothing to wait for.
func (c *cluster) ProposePlacements(_ context.Context, placements []state.Placement) (applied func() error, err error) {
	err = c.propose(byLeader, &state.PlaceRuns{Placements: placements})
	return func() error { return nil }, err
}

// explain returns where the scheduler would place a run, or why it can't.
func (c *cluster) explain(view state.View, run *model.Run) model.Placement {
	return placement(scheduler.Explain(view, run))
}

// dryRun returns where the scheduler would place up to count copies of a run, without changing the state.
func (c *cluster) dryRun(v state.View, run *model.Run, count int) (out []model.Placement) {
	decisions := scheduler.NewPlanner().DryRun(v, scheduler.RequestForRun(v, run), count)
	for _, d := range decisions {
		out = append(out, placement(d))
	}
	return out
}

// placement converts a scheduler decision to the API's type. A decision has a Reason only if the run doesn't fit.
func placement(d scheduler.Decision) model.Placement {
	if d.Reason != nil {
		return model.Placement{
			Reason:     string(d.Reason.Code),
			Message:    d.Reason.Message,
			Impossible: d.Reason.Final(),
			Expected:   d.Expected,
		}
	}
	return model.Placement{Fits: true, Node: d.Node, Devices: d.Devices, Message: "it fits"}
}

// propose is like Propose, for callers that don't need the result.
func (c *cluster) propose(by state.Caller, cmd state.Command) error {
	_, err := c.Propose(context.Background(), cmd, by)
	return err
}

// View returns the current state.
func (c *cluster) View() state.View { return c.store.View() }

// Consistent returns the current state, which is always consistent because there is only one server.
func (c *cluster) Consistent(context.Context) (state.View, error) { return c.View(), nil }

// Missing reports that no encryption keys are missing, because this cluster doesn't encrypt secrets.
func (c *cluster) Missing([]string) ([]string, string) { return nil, "secret.key" }

// Seal wraps a secret without encrypting it, because it never leaves the test.
func (c *cluster) Seal(s model.Secret) (model.SealedSecret, error) {
	return model.SealedSecret{KeyID: "test", Ciphertext: []byte(s.Reveal())}, nil
}

// Open undoes Seal.
func (c *cluster) Open(s model.SealedSecret) (model.Secret, error) {
	return model.NewSecret(string(s.Ciphertext)), nil
}

// DeriveKeys returns fixed test keys, which aren't secret.
func (c *cluster) DeriveKeys(purpose string) keyset.Set {
	return keysettest.New("test").DeriveKeys(purpose)
}

// Node returns the fake agent, which answers for all nodes.
func (c *cluster) Node(string) (model.NodeService, error) { return c, nil }

// Status returns the status of the only server, which is always the leader.
func (c *cluster) Status() api.ClusterStatus {
	c.mu.Lock()
	defer c.mu.Unlock()
	return api.ClusterStatus{Leader: NodeID, Term: 1, Address: c.address, Authority: c.authority}
}

// Current returns the current state. With only one server, there is nothing to wait for.
func (c *cluster) Current(context.Context) state.View { return c.View() }

// Servers returns the only server.
func (c *cluster) Servers(context.Context) ([]model.Server, error) {
	return []model.Server{{
		Node:    NodeID,
		Name:    c.View().Node(NodeID).Name,
		Address: serverAddress,
		Leader:  true,
		Voter:   true,
		Healthy: true,
		Term:    1,
		Index:   c.View().Index(),
		Version: "test",
	}}, nil
}

// serverAddress is the address that new nodes are told to join.
const serverAddress = "192.0.2.1:7181"

// Invite creates a dummy join token, which no node can actually join with.
func (c *cluster) Invite(
	_ context.Context, propose state.SecretProposer, in model.CreateJoinTokenRequest,
) (model.IssuedJoinToken, error) {
	const (
		id   = "k1"
		text = "berth-" + "worker-test"
	)

	create := &state.CreateToken{
		ID:         id,
		Role:       in.Role,
		Hash:       text,
		Uses:       in.Uses,
		TTLSeconds: in.TTLSeconds,
		Labels:     in.Labels,
		NoRuns:     in.NoRuns,
	}
	if _, _, err := propose(create, text); err != nil {
		return model.IssuedJoinToken{}, err
	}
	return model.IssuedJoinToken{JoinToken: *c.View().Token(id), Token: text, Address: serverAddress}, nil
}

// ImportImage treats any nonempty input as an archive that contains one image.
func (c *cluster) ImportImage(
	_ context.Context, archive io.Reader, name string, _ ...string,
) ([]model.NodeImage, error) {
	content, err := io.ReadAll(archive)
	if err != nil {
		return nil, err
	}
	if len(content) == 0 {
		return nil, model.Errorf(model.CodeInvalid, "the archive is empty: give an OCI archive, a tar file")
	}

	// A name may start with a scope, as in "SCOPE=NAME". If the NAME part is missing, pretend that the archive has one.
	if name == "" || strings.HasSuffix(name, "=") {
		name += "docker.io/library/archived:latest"
	}

	image := model.NodeImage{Reference: name, Digest: digest(string(content)), Size: int64(len(content))}
	images := append(c.images(name), image)
	return []model.NodeImage{image}, c.report(model.Report{Images: &images})
}

// SaveImage pretends to save a container as an image, and adds an image with a new digest to the node. If the name
// contains "notes", it also reports that it left out a credentials file and found installed packages.
func (c *cluster) SaveImage(_ context.Context, instruction model.SaveInstruction) (model.SavedImage, error) {
	saved := model.SavedImage{Image: model.NodeImage{
		Reference: instruction.Name,
		Digest:    digest(fmt.Sprint(instruction.Name, c.View().Index())),
		Size:      4 << 20,
	}}
	if strings.Contains(instruction.Name, "notes") {
		saved.Logins = []string{"/root/.netrc"}
		saved.Packages = []string{"venv"}
	}

	images := append(c.images(instruction.Name), saved.Image)
	return saved, c.report(model.Report{Images: &images})
}

// SpaceForSave reports plenty of space, unless the name contains "tight" or "full".
func (c *cluster) SpaceForSave(_ context.Context, request oci.SpaceRequest) (oci.Space, error) {
	_, name := oci.CutScope(request.Name)
	switch {
	case strings.Contains(name, "full"):
		return oci.Space{}, model.NewImageSpaceError("host1", name, "per-member limit reached")
	case strings.Contains(name, "tight"):
		return oci.Space{DiskBytes: 1 << 30, QuotaBytes: 1 << 40}, nil
	}
	return oci.Space{DiskBytes: 1 << 40, QuotaBytes: 1 << 40}, nil
}

// FindSecrets reports one secret in any image whose name contains "notes".
func (c *cluster) FindSecrets(_ context.Context, search model.SecretSearch) ([]secretscan.Finding, error) {
	if strings.Contains(search.Image, "notes") {
		return []secretscan.Finding{{Secret: "TOKEN", File: "/etc/pip.conf"}}, nil
	}
	return nil, nil
}

// PublishImage gives one of the node's images a second name.
func (c *cluster) PublishImage(_ context.Context, reference, name string, _ ...string) (model.NodeImage, error) {
	images := c.images(name)
	i := slices.IndexFunc(images, func(image model.NodeImage) bool { return image.Reference == reference })
	image := images[i]
	image.Reference = name

	images = append(images, image)
	return image, c.report(model.Report{Images: &images})
}

// RemoveImage removes the image with the given reference from the node.
func (c *cluster) RemoveImage(_ context.Context, reference string, _ ...string) error {
	images := c.images(reference)
	if len(images) == len(c.View().Node(NodeID).Images) {
		return model.Errorf(model.CodeNotFound, "node host1 has no image %s", reference)
	}
	return c.report(model.Report{Images: &images})
}

// images returns a copy of the node's images, leaving out the one whose reference is except.
func (c *cluster) images(except string) []model.NodeImage {
	images := slices.Clone(c.View().Node(NodeID).Images)
	return slices.DeleteFunc(images, func(i model.NodeImage) bool { return i.Reference == except })
}

func digest(text string) string {
	return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(text)))
}
