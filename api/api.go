// Package api provides the code shared by berth's HTTP handlers: routes, lists, errors, streams and View, which is the
// cluster's replicated state as one caller is allowed to see it. View authorizes reads. A write is proposed to the Raft
// log as a command, and package state authorizes the command when it's applied.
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

// MaxBodyWithDiscarded replaces MaxBody on routes that have Dialect.DiscardedFields. What's left of the body after
// those fields are dropped must still fit in MaxBody.
const MaxBodyWithDiscarded = 32 << 20

// Cluster is the part of the cluster that the API needs. All methods are safe for concurrent use.
type Cluster interface {
	access.Cluster
	// Consistent is a linearizable read: the leader confirms its leadership after the call starts.
	Consistent(ctx context.Context) (state.View, error)
	// Seal encrypts a secret so that it can be stored in the Raft log.
	Seal(model.Secret) (model.SealedSecret, error)
	// Open decrypts a secret that was encrypted by Seal.
	Open(model.SealedSecret) (model.Secret, error)
	// Missing returns which of the given encryption keys this server lacks, and the file that should contain them.
	Missing(keys []string) (missing []string, file string)
	// Status returns what this server knows about the leader and about itself.
	Status() ClusterStatus
	// Servers returns the cluster's servers, as the leader sees them.
	Servers(ctx context.Context) ([]model.Server, error)
	// Invite creates a join token and lets other machines connect to this cluster.
	Invite(ctx context.Context, propose state.SecretProposer,
		token model.CreateJoinTokenRequest) (model.IssuedJoinToken, error)
}

// ClusterStatus is what one server knows beyond the replicated state.
type ClusterStatus struct {
	// Leader is the leader's node ID, or empty if the leader is unknown.
	Leader string
	Term   uint64 // Raft term
	// Age is the time since this server last heard from the leader. It's zero on the leader itself.
	Age time.Duration
	// LeaderProblem explains why this server has no leader and what to do about it. It's empty if the leader is known.
	LeaderProblem string

	// Address is where other machines can reach the API, or empty if they can't.
	Address string
	// Authority is the fingerprint of the cluster's certificate authority, if it signed the API's certificate.
	Authority string
}

// Forecaster predicts when queued runs will start. A run is one execution of a notebook, job or service.
//
// The nameOf argument returns the name and owner to show for a run, or "" if the caller can't see that run.
type Forecaster interface {
	// Queue returns the queued runs in order. The rows for runs that the caller can't see are marked as hidden.
	// Calling it again with the same view and time is fast.
	Queue(view state.View, now time.Time, nameOf func(*model.Run) (name, owner string)) iter.Seq[*model.QueueRow]
	// QueueEntry returns the detailed queue entry for a pending run.
	QueueEntry(view state.View, now time.Time, run *model.Run,
		nameOf func(*model.Run) (name, owner string)) *model.QueueEntry
	// LatestEnd returns the time by which an active run will have finished, or the zero time if that's unknown.
	LatestEnd(view state.View, run *model.Run) time.Time
}

// Config configures a Service. Cluster, Version, NodeID, Log, Explain and DryRun are required.
type Config struct {
	access.Config
	Cluster Cluster
	Version string // berthd's version
	// NodeID identifies the local node, which is also where images are imported by default.
	NodeID string
	Log    *slog.Logger

	// Explain returns where a pending run would be placed now, or why it fits on no node. The run can be hypothetical,
	// so it doesn't need an ID.
	Explain func(view state.View, run *model.Run) model.Placement
	// DescribeWait returns a message that says which resources a pending run is waiting for and which runs are using
	// those resources. It returns "" if it has nothing to add to the message stored with the run. nameOf is the same
	// as for Forecaster. If DescribeWait is nil, the API shows the stored messages.
	DescribeWait func(view state.View, run *model.Run, nameOf func(*model.Run) (name, owner string)) string
	// Forecaster provides the queue. If it's nil, the API doesn't show one.
	Forecaster Forecaster
	// GPUHistory provides the data for the GPU timeline. If it's nil, the timeline shows only the runs and outages
	// recorded in the state.
	GPUHistory *gpuhistory.Store
	// CanMove reports whether an active run could move to other GPUs, either now or once other runs have finished.
	// If it's nil, every run can move.
	CanMove func(view state.View, run *model.Run) bool
	// DryRun simulates placing up to count copies of a run, one after another. It stops at the first copy that doesn't
	// fit, in which case the last placement gives the reason.
	DryRun func(view state.View, run *model.Run, count int) []model.Placement

	// Sender returns the Sender that checks notification URLs. If it's nil, the zero Sender is used.
	Sender func() *send.Sender
	// Metrics serves /metrics. If it's nil, that path doesn't exist.
	Metrics http.Handler

	// LocalView and LocalLogs answer control socket requests about this node without involving the cluster. Both may
	// be nil.
	LocalView func(context.Context) model.LocalView
	LocalLogs func(ctx context.Context, run string, spec model.LogSpec, w io.Writer) error

	// WorkerStatus returns what a worker node knows about itself. Unlike servers, workers have no copy of the
	// replicated state, so they set this field instead of Cluster.
	WorkerStatus func() model.Overview
	// ServerTransport returns a transport from a worker to a server's API, or nil if no server is reachable. It's
	// required on workers.
	ServerTransport func() http.RoundTripper

	Now func() time.Time // defaults to time.Now
	// Dialects are the other products' APIs to serve alongside the native API.
	Dialects []*Dialect

	// Observe is called at the start of each request. route is the matching route, or empty if none matches, and
	// longLived is true for a stream or a long poll. The returned function is called at the end with the HTTP status,
	// or with 0 if the handler didn't send one.
	Observe func(route, method string, longLived bool) func(status int)
	// ObserveServiceRequest is called after a request that can wake a sleeping service has been delivered, refused or
	// canceled. held is how long the request waited for the service. ObserveServiceRequest may be nil.
	ObserveServiceRequest func(result string, held time.Duration)
}
