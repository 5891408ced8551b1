// Package access authenticates requests, enforces per-caller rate and connection limits, and cancels long-running
// requests when access is revoked. It also handles browser sign-in and sessions, and proxies instances' web apps, such
// as Jupyter.
package access

import (
	"context"
	"log/slog"
	"net/http"
	"net/url"
	"time"

	"golang.org/x/sync/singleflight"

	"berth/api/inflight"
	"berth/internal/keyset"
	"berth/model"
	"berth/state"
)

// apiPath is the path prefix of the native API.
const apiPath = "/berth/v1/"

// Config says how callers identify themselves, and how browsers reach berth.
type Config struct {
	// UI serves the web UI's files under /ui/. If it's nil, there is no web UI.
	UI http.Handler
	// LocalURL is the API's address for browsers on this machine, such as http://127.0.0.1:7180. It may be nil.
	LocalURL *url.URL
	// PublicURL is the API's address on the operator's domain, such as https://gpu.lab:7181. Instances' web apps are
	// served on its subdomains. If it's nil, only browsers on this machine can open web apps by name.
	PublicURL *url.URL
	// Proxy is the operator's reverse proxy, or nil if there is none.
	Proxy *Proxy
	// TokenVerifier verifies tokens from an identity provider. If it's nil, only API keys are accepted.
	TokenVerifier TokenVerifier
	// LoginProvider signs browsers in. If it's nil, the web UI asks for an API key.
	LoginProvider LoginProvider
	// KeyLifetime limits the credentials created by users who signed in through the identity provider. They expire at
	// most this long after the user's token or session does.
	KeyLifetime time.Duration
	// ProviderHost is the identity provider's hostname, if there is one. Web apps can't use a name that resembles it.
	ProviderHost string
	// RequestsPerSecond limits the average request rate of each API key. Zero means no limit.
	RequestsPerSecond int
	// IsDemo makes the web UI say that all users and nodes are fictional.
	IsDemo bool
}

// Cluster is the part of the cluster that this package needs. All methods are safe for concurrent use.
type Cluster interface {
	// Propose appends a command to the Raft log and returns once this server has applied it. If there's no leader,
	// Propose waits a few seconds and then returns CodeUnavailable. If the state rejects the command, the error is a
	// *model.Error.
	Propose(ctx context.Context, cmd state.Command, by state.Caller) (state.Result, error)
	// View returns this server's current state.
	View() state.View
	// Current returns a state at least as new as the leader's state at the time of the call.
	// When there is no leader, Current returns this server's state.
	Current(ctx context.Context) state.View
	keyset.Source
	// Node returns the agent of a node, or CodeUnavailable when the node can't be reached.
	Node(id string) (model.NodeService, error)
}

// API holds the parts of the API server that a Gate needs.
type API struct {
	Cluster  Cluster // nil on a worker node, which has no replicated state and so can't check credentials
	Log      *slog.Logger
	Now      func() time.Time
	Shutdown context.Context // canceled when the server shuts down
	// Responses tracks the responses from services, so that a restart can wait for them.
	Responses *inflight.Responses
	// WriteError answers a request with an error.
	WriteError func(w http.ResponseWriter, r *http.Request, err error)
	// StatusOf returns the HTTP status of an error.
	StatusOf func(err error) int
	// FindWorkspace returns the workspace that a request addresses.
	FindWorkspace func(r *http.Request, caller Principal) (*model.Workspace, error)
	// ExpectedStart returns when a queued run is expected to start, or the zero time if that's unknown.
	ExpectedStart func(view state.View, run string) (at time.Time, queued bool)
	// ObserveServiceRequest is called after a request that can wake a sleeping service has been delivered, refused or
	// canceled. held is how long the request waited for the service. ObserveServiceRequest may be nil.
	ObserveServiceRequest func(result string, held time.Duration)
	// StartPath returns the path at which to open a port's web app, including any secrets that the caller can see.
	StartPath func(view state.View, caller Principal, inst *model.Instance, port *model.Port) (string, error)
}

// Gate authenticates and limits requests before the rest of berth handles them. All methods are safe for concurrent
// use.
type Gate struct {
	config           Config
	api              API
	sealer           sealer             // encrypts browser sessions; not set on workers
	codes            loginCodes         // one-time sign-in codes that have been used
	webAppTransport  *http.Transport    // connects to instances' web apps
	pollTransport    *http.Transport    // like webAppTransport, for requests that don't reset an instance's idle timeout
	flights          singleflight.Group // deduplicates work for requests that are waiting for a service
	bodies           heldBodies         // counts the bytes of the service request bodies in memory
	closedStreams    closedStreams      // streams that were closed because their service went to sleep
	keyUsage         keyUsage           // when each API key was last used
	visits           recentVisits       // recently audited accesses to other users' instances
	rateLimiter      rateLimiter        // limits each API key, and each address without a valid key
	userLimiter      rateLimiter        // limits all of a user's API keys combined
	workspaceLimiter rateLimiter        // limits all API keys restricted to the same workspace, combined
}

// New returns a new Gate. The caller must call its Run method.
func New(c Config, api API) *Gate {
	if c.LocalURL == nil {
		c.LocalURL = &url.URL{}
	}
	if c.PublicURL == nil {
		c.PublicURL = &url.URL{}
	}

	g := &Gate{
		config: c,
		api:    api,
		codes:  loginCodes{startedAt: api.Now(), used: map[string]time.Time{}},
		visits: recentVisits{at: map[visit]time.Time{}},
	}
	g.SetRequestsPerSecond(c.RequestsPerSecond)
	g.webAppTransport = g.newWebAppTransport(model.PortStream)
	g.pollTransport = g.newWebAppTransport(model.PortPoll)
	if api.Cluster != nil {
		g.sealer = sealer{api.Cluster.DeriveKeys(sealerPurpose)}
	}
	return g
}
