// Package api provides the code shared by berth's HTTP handlers: View (the state as a caller is allowed to see it),
// routes, lists, errors and streams. View authorizes reads, and the state authorizes writes.
//
// Packages native and images implement the native API under /berth/v1, dialects implements other products' APIs, and
// server serves them over HTTP. Only these packages deal in HTTP status codes.
package api

import (
	"context"
	"io"
	"iter"
	"log/slog"
	"net/http"
	"time"

	"berth/api/access"
	"berth/cluster/gpuhistory"
	"berth/cluster/notify/send"
	"berth/model"
	"berth/state"
)

// BasePath is the prefix of all paths of the native API.
const BasePath = "/berth/v1"

// MaxBody limits all request bodies except streamed ones.
const MaxBody = 1 << 20

// MaxBodyWithDiscarded limits a body that can have Dialect.DiscardedFields. MaxBody still applies to its other fields.
const MaxBodyWithDiscarded = 32 << 20

// Cluster is the part of the cluster that the API needs. All methods are safe for concurrent
// use.
type Cluster interface {
	access.Cluster
	// Consistent is a linearizable read: the leader confirms its leadership after the call has begun.
	Consistent(ctx context.Context) (state.View, error)
	// Seal encrypts a secret, so that the Raft log can store it.
	Seal(model.Secret) (model.SealedSecret, error)
	// Open decrypts a secret that Seal has encrypted.
	Open(model.SealedSecret) (model.Secret, error)
	// Missing returns those of the given encryption keys (see Seal) that this server lacks, and the file that should
	// contain them.
	Missing(keys []string) (missing []string, file string)
	// Status returns what this server knows about the leader and about itself.
	Status() ClusterStatus
	// Servers returns the servers of the cluster, as the leader sees them.
	Servers(ctx context.Context) ([]model.Server, error)
	// Invite creates a join token and lets other hosts connect to this cluster.
	Invite(ctx context.Context, propose state.SecretProposer, token model.CreateJoinTokenRequest) (model.IssuedJoinToken, error)
}

// ClusterStatus is the knowledge of one server that isn't part of the replicated state.
type ClusterStatus struct {
	Leader string        // id of the leader's node; empty: unknown
	Term   uint64        // Raft term
	Age    time.Duration // time since this server heard from the leader; 0 on the leader
	// LeaderProblem says why this server knows no leader, and what to do; empty: the leader is known.
	LeaderProblem string

	Address   string // where other hosts reach the API; empty: nowhere
	Authority string // fingerprint of the cluster's certificate authority, when that has signed the API's certificate
}

// Forecaster predicts when waiting runs will start. The argument nameOf returns "" for runs that the caller may not see.
type Forecaster interface {
	// Queue returns the waiting runs in the order of the queue. Runs that the caller may not see have hidden rows.
	// A call with the view and the time of the previous call is fast.
	Queue(view state.View, now time.Time, nameOf func(*model.Run) (name, owner string)) iter.Seq[*model.QueueRow]
	// QueueEntry returns the entry of a pending run with all details.
	QueueEntry(view state.View, now time.Time, run *model.Run, nameOf func(*model.Run) (name, owner string)) *model.QueueEntry
	// LatestEnd returns the latest end of an active run; zero: unknown.
	LatestEnd(view state.View, run *model.Run) time.Time
}

// Config configures a Service. Cluster, Version, NodeID, Log, Explain and DryRun are required.
type Config struct {
	access.Config
	Cluster Cluster
	Version string // of this binary
	NodeID  string // of this host; images are imported here by default
	Log     *slog.Logger
	// Explain returns where a pending run would be placed now, or why no node fits. The run
	// needs no id.
	Explain func(view state.View, run *model.Run) model.Placement
	// DescribeWait returns a message with the resources that a pending run lacks and the runs that use
	// these resources, or "" if the stored message of the run is complete. nameOf returns "" for runs
	// that the caller may not see. Without DescribeWait, the API shows the stored messages.
	DescribeWait func(view state.View, run *model.Run, nameOf func(*model.Run) (name, owner string)) string
	Forecaster   Forecaster // nil: the API shows no queue
	// GPUHistory answers requests for the timeline; nil: the timeline has only the runs and outages of the state.
	GPUHistory *gpuhistory.Store
	// CanMove reports whether an active run could move to other GPUs, at the latest after other runs have ended.
	// nil: every run can move.
	CanMove func(view state.View, run *model.Run) bool
	// DryRun places up to count copies of a run, one after another. It stops at the first copy that fits nowhere; the
	// last placement then has the reason.
	DryRun  func(view state.View, run *model.Run, count int) []model.Placement
	Sender  func() *send.Sender // checks the URLs of notification targets; nil: the zero Sender
	Metrics http.Handler        // serves /metrics; nil: /metrics is unknown
	// LocalView and LocalLogs answer the control socket about this node, without the cluster. Both may be nil.
	LocalView func(context.Context) model.LocalView
	LocalLogs func(ctx context.Context, run string, spec model.LogSpec, w io.Writer) error
	// WorkerStatus is set instead of Cluster on a worker, which has no replicated state. The
	// function returns what the worker knows about itself.
	WorkerStatus func() model.Overview
	// ServerTransport returns a connection from a worker to the API of a server, or nil when no
	// server can be reached. Workers need this function.
	ServerTransport func() http.RoundTripper
	Now             func() time.Time // nil: time.Now
	// Dialects are the APIs of other products that are served beside the native API.
	Dialects []*Dialect
	// Observe is called at the start of each request with the matching route (empty: none), and
	// with whether the request is long-lived (a stream or a long poll). The returned function is
	// called with the HTTP status at the end, or with 0 when the handler sent no status.
	Observe func(route, method string, lasting bool) func(status int)
	// ObserveServiceRequest is described in access.API. It may be nil.
	ObserveServiceRequest func(result string, held time.Duration)
}
