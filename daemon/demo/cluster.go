package demo

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"berth/api"
	"berth/daemon/demo/simhost"
	"berth/internal/keyset"
	"berth/metrics"
	"berth/model"
	"berth/state"
)

// term is the demo's one and only Raft term.
const term = 1

// clock is the demo's clock. It returns the wall-clock time or its limit, whichever is earlier. The simulation replays
// the past by setting the limit to a time in the past and moving it forward step by step.
type clock struct {
	wall  func() time.Time
	limit atomic.Int64 // Unix time in microseconds
}

func (c *clock) now() time.Time {
	micros := min(c.wall().UnixMicro(), c.limit.Load())
	return time.UnixMicro(micros).UTC()
}

// memoryCluster stands in for the Raft cluster in the demo. It applies commands (changes to the cluster's state)
// directly to the real state machine, with no replication and no disk. It implements [api.Cluster] and
// [leader.Cluster].
type memoryCluster struct {
	clock   clock
	store   *state.Store
	nodes   []*simhost.Host // the first one is the leader
	version string
	secret  [keyset.SecretLen]byte                        // the random secret from which DeriveKeys derives all keys
	prepare func(state.View, state.Caller, state.Command) // fills in values such as new IDs

	mu sync.Mutex // serializes commands
}

// Propose applies cmd to the state immediately, at the simulated time. It rejects commands that the demo can't support.
func (c *memoryCluster) Propose(_ context.Context, cmd state.Command, by state.Caller) (state.Result, error) {
	if _, isRestore := cmd.(*state.LoadSnapshot); isRestore {
		return state.Result{}, model.Errorf(model.CodeConflict, "can't restore snapshots in the demo").
			Advise("Restart the demo to reset the lab")
	}
	if _, changesRole := cmd.(*state.SetNodeRole); changesRole {
		return state.Result{}, model.Errorf(model.CodeConflict, "can't change node roles in the demo").
			Advise("For a real cluster, start berthd without --demo")
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	view := c.View()
	now := c.clock.now()
	index := view.LogIndex() + 1

	// Give new instances and runs IDs that are based on the simulated time.
	switch cmd := cmd.(type) {
	case *state.CreateInstance:
		cmd.ID = newID(now, index)
		cmd.Run = newID(now, index)
	case *state.StartInstance:
		cmd.Run = newID(now, index)
	}

	c.prepare(view, by, cmd)
	cmd, by, err := view.FitToVersion(cmd, by)
	if err != nil {
		return state.Result{}, err
	}

	entry, err := state.Encode(cmd, by, now)
	if err != nil {
		return state.Result{}, err
	}

	result, err := c.store.ApplyInTerm(index, term, entry)
	if result.Err != nil {
		return result, result.Err
	}
	return result, err
}

// newID returns a UUIDv7 whose timestamp is the simulated time at. It can't use the wall clock, because the state
// derives other IDs from the simulated times of log entries, and all IDs must sort by age.
func newID(at time.Time, index uint64) string {
	// The first half is 48 bits of milliseconds, the 4-bit version, and 12 bits of the log index. The rest is random.
	const version7 = 0x7000
	millis := uint64(at.UnixMilli()) // #nosec G115 -- after 1970
	sequence := index & 0xfff

	id := uuid.New()
	binary.BigEndian.PutUint64(id[:], millis<<16|version7|sequence)
	return id.String()
}

// ProposeAsync is synchronous in the demo, so the function that it returns has nothing to wait for.
func (c *memoryCluster) ProposeAsync(
	ctx context.Context, cmd state.Command, by state.Caller,
) (applied func() error, err error) {
	_, err = c.Propose(ctx, cmd, by)
	return func() error { return nil }, err
}

func (c *memoryCluster) View() state.View                   { return c.store.View() }
func (c *memoryCluster) Current(context.Context) state.View { return c.View() }

func (c *memoryCluster) Consistent(context.Context) (state.View, error) { return c.View(), nil }

func (c *memoryCluster) DeriveKeys(purpose string) keyset.Set {
	return keyset.Set{{ID: "demo", Secret: c.secret[:]}}.DeriveKeys(purpose)
}

// Seal discards the secret instead of encrypting it, and returns a random placeholder. No container will ever need the
// secret, and a snapshot of the demo must not reveal it.
func (c *memoryCluster) Seal(model.Secret) (model.SealedSecret, error) {
	return model.SealedSecret{KeyID: "demo", Ciphertext: []byte(rand.Text())}, nil
}

// Open returns the random placeholder that Seal stored instead of the secret.
func (c *memoryCluster) Open(s model.SealedSecret) (model.Secret, error) {
	return model.NewSecret(string(s.Ciphertext)), nil
}

// Missing reports that no encryption keys are missing.
func (c *memoryCluster) Missing([]string) (missing []string, file string) { return nil, "" }

func (c *memoryCluster) Node(id string) (model.NodeService, error) {
	for _, h := range c.nodes {
		if h.ID == id {
			return h, nil
		}
	}
	return nil, model.Errorf(model.CodeUnavailable, "node %s is unreachable", id)
}

func (c *memoryCluster) Status() api.ClusterStatus {
	return api.ClusterStatus{Leader: c.nodes[0].ID, Term: term}
}

// metricsHandler returns the handler for /metrics, which reports a healthy Raft leader.
func (c *memoryCluster) metricsHandler() http.Handler {
	return metrics.ClusterHandler(metrics.Config{
		View: c.View,
		Raft: func() metrics.Raft {
			index := c.View().LogIndex()
			return metrics.Raft{
				Leader:       true,
				HasLeader:    true,
				Term:         term,
				TermsLed:     1,
				CommitIndex:  index,
				AppliedIndex: index,
			}
		},
		History: func() metrics.History { return metrics.History{Retention: historyRetention} },
	})
}

// Servers lists every node as a healthy voting server.
func (c *memoryCluster) Servers(context.Context) (servers []model.Server, err error) {
	view := c.View()
	for n := range view.Nodes() {
		servers = append(servers, model.Server{
			Node:    n.ID,
			Name:    n.Name,
			Leader:  n.ID == c.nodes[0].ID,
			Voter:   true,
			Healthy: true,
			Term:    term,
			Index:   view.Index(),
			Version: c.version,
		})
	}
	return servers, nil
}

// Invite always fails, because no node can join the demo.
func (c *memoryCluster) Invite(
	context.Context, state.SecretProposer, model.CreateJoinTokenRequest,
) (model.IssuedJoinToken, error) {
	return model.IssuedJoinToken{}, model.Errorf(model.CodeConflict, "can't add nodes in the demo").
		Advise("For a real cluster, start berthd without --demo")
}
