// Package traffic generates client load during fault injection, on real or simulated clusters. It checks that no
// acknowledged write is lost and no limit is exceeded.
//
// Each kind of load has its own workspace (a team's space, with its own limits). The clients write and read the
// descriptions of the "register" workspaces, compete for the few concurrent runs allowed in "slots", and spend the
// budget of "money". A run is an external app's session in the policy API, and a step is a paid call within a run.
// WaitWrite writes to the workspace "probe".
package traffic

import (
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"berth/api/client"
	"berth/model"
	"berth/test/support/policyapi"
	"berth/test/support/tier"
)

const (
	clients        = 8
	slots          = 3                     // limit on concurrent runs in the "slots" workspace
	budget         = 2_500_000             // daily budget of the "money" workspace, in micro-USD
	stepEstimate   = 1                     // estimated cost of a step in the "money" workspace, in USD
	pause          = 50 * time.Millisecond // how long a client waits between operations
	attemptTimeout = 2 * time.Second       // how long a client waits for one server before trying another
)

// registers are the workspaces whose descriptions the clients write and read.
var registers = []string{"register-1", "register-2", "register-3"}

// Server is one server of the cluster. Its methods return API clients that have root access to it.
type Server interface {
	Client() *client.Client
	PolicyClient() *policyapi.Client
}

// Traffic holds one test's clients and the history of the responses that they have received.
type Traffic struct {
	t       testing.TB
	servers []Server
	seed    uint64
	history history
}

// New prepares a running cluster for the clients. It creates their workspaces, and a template "demo" that uses the
// image demo:latest. The seed determines which requests they send.
func New[S Server](t testing.TB, servers []S, seed uint64) *Traffic {
	tier.Invariant(t) // never retry a failure as if it were a flake
	tr := &Traffic{t: t, seed: seed, history: history{start: time.Now()}}
	for _, s := range servers {
		tr.servers = append(tr.servers, s)
	}
	if err := createObjects(t.Context(), servers[0].Client()); err != nil {
		t.Fatal(err)
	}
	return tr
}

func createObjects(ctx context.Context, c *client.Client) error {
	limits := map[string]model.LimitChanges{
		"slots": {MaxConcurrentRuns: model.Some(int64(slots))},
		"money": {MaxConcurrentRuns: model.Some(int64(1000)), DailyBudget: model.Some(int64(budget))},
	}

	for _, slug := range append([]string{"probe", "slots", "money"}, registers...) {
		request := model.CreateWorkspaceRequest{
			Slug:                  slug,
			WorkspaceLimitsChange: model.WorkspaceLimitsChange{LimitTable: limits[slug]},
		}
		if _, err := c.Workspaces.Create(ctx, request); err != nil {
			return err
		}
	}

	_, err := c.PutTemplate(ctx, model.Template{
		Name: "demo",
		Spec: model.Spec{Image: "demo:latest", StopGrace: new(int64(1))},
		Kind: model.KindInteractive,
	})
	return err
}

// Run runs the clients until ctx is done and each has finished its current operation. One extra client keeps creating
// and deleting GPU instances.
func (tr *Traffic) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for i := range clients {
		wg.Go(func() { tr.user(i).work(ctx) })
	}
	tr.useGPUs(ctx)
	wg.Wait()
}

// Check verifies that the responses were linearizable and that nothing was lost. Call it after Run, with all servers
// running.
func (tr *Traffic) Check() {
	tr.t.Log(&tr.history)
	tr.history.check(tr.t)
	tr.checkNothingLost()
}

// checkNothingLost checks that every server knows every run that was acknowledged to a client.
func (tr *Traffic) checkNothingLost() {
	options := client.ListOptions{Workspace: "*", Limit: 500, Consistency: "consistent"}
	for i, server := range tr.servers {
		known := map[string]bool{}
		for run, err := range client.All(tr.t.Context(), server.Client().Runs, options) {
			if err != nil {
				tr.t.Fatal(err)
			}
			known[run.ID] = true
		}

		var lost []string
		for _, id := range tr.history.runs {
			if !known[id] {
				lost = append(lost, id)
			}
		}

		if len(lost) > 0 {
			slices.Sort(lost)
			examples := lost[:min(len(lost), 5)]
			tr.t.Errorf("server %d lacks %d of %d acknowledged runs: %v",
				i+1, len(lost), len(tr.history.runs), examples)
		}
	}
}

// WaitWrite keeps sending a write to all servers until one acknowledges it, and returns how long that took.
func (tr *Traffic) WaitWrite() (time.Duration, error) {
	start := time.Now()
	ctx, cancel := context.WithTimeout(tr.t.Context(), retryTimeout)
	defer cancel()

	done := make(chan struct{}, len(tr.servers))
	for _, server := range tr.servers {
		go func() {
			text := start.String()
			request := model.UpdateWorkspaceRequest{Description: &text}
			for ctx.Err() == nil {
				if _, err := server.Client().Workspaces.Update(ctx, "probe", request, 0); err == nil {
					done <- struct{}{}
					return
				}
				time.Sleep(pause / 5)
			}
		}()
	}

	select {
	case <-done:
		return time.Since(start), nil
	case <-ctx.Done():
		return 0, fmt.Errorf("no server takes a write: %w", ctx.Err())
	}
}

// ReadEverywhere returns an error unless every server can serve a consistent read.
func (tr *Traffic) ReadEverywhere(ctx context.Context) error {
	for i, s := range tr.servers {
		if _, err := s.Client().Workspaces.List(ctx, client.ListOptions{Consistency: "consistent"}); err != nil {
			return fmt.Errorf("server %d: %w", i+1, err)
		}
	}
	return nil
}

// CreateSleeper creates an instance that holds one GPU and sleeps for d, and returns its ID. The instance's name also
// seeds the random choice of servers that receive the request.
func (tr *Traffic) CreateSleeper(name string, kind model.RunKind, d time.Duration) (string, error) {
	hash := crc32.ChecksumIEEE([]byte(name))
	u := tr.user(int(hash))
	created, err := retry(u, func(ctx context.Context, server Server) (*model.Instance, error) {
		return server.Client().Instances.Create(ctx, model.CreateInstanceRequest{
			Workspace: "default",
			Name:      name,
			Template:  model.TemplateChoice{Name: "demo"},
			Kind:      kind,
			Spec:      model.Spec{Command: []string{"sleep", strconv.Itoa(int(d.Seconds()))}},
			Resources: model.ResourceRequest{
				GPUCount:   new(1),
				CPUMilli:   new(int64(100)),
				MemoryMiB:  new(int64(64)),
				StorageMiB: new(int64(16)),
			},
		})
	})
	if err != nil {
		return "", fmt.Errorf("create %s: %w", name, err)
	}
	return created.ID, nil
}
