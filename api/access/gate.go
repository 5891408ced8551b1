// Package access authenticates requests, enforces per-caller rate and connection limits, and cancels long-running
// requests when access is revoked. It also handles browser sign-in and sessions, and proxies instances' web apps, such
// as Jupyter.
package access

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"net/url"
	"time"

	"golang.org/x/sync/singleflight"

	"berth/internal/keyset"
	"berth/model"
	"berth/state"
)

// apiPath is the prefix of the paths of the native API.
const apiPath = "/berth/v1/"

// Config says how callers identify themselves, and how browsers reach berth.
type Config struct {
	// UI serves the files of berth's web UI below /ui/; nil: there is no web UI.
	UI http.Handler
	// LocalURL is the address of the API for browsers on this host, such as http://127.0.0.1:7180;
	// nil: none.
	LocalURL *url.URL
	// PublicURL is the address of the API at the operator's domain, such as https://gpu.lab:7181. The pages
	// of instances have host names below the domain; nil: only browsers on this host can open the pages by name.
	PublicURL *url.URL
	// Proxy is the operator's reverse proxy; nil: none.
	Proxy *Proxy
	// TokenVerifier accepts tokens of an identity provider. When TokenVerifier is nil, only API
	// keys are accepted.
	TokenVerifier TokenVerifier
	// LoginProvider signs browsers in; nil: the web UI asks for an API key.
	LoginProvider LoginProvider
	// KeyLifetime limits the credentials that a user of the identity provider creates: they expire at most this long after
	// the user's token or session.
	KeyLifetime time.Duration
	// ProviderHost is the host name of the identity provider; empty: none. No page of an instance gets a similar name.
	ProviderHost string
	// RequestsPerSecond limits the average rate of each API key; 0: no limit.
	RequestsPerSecond int
	// IsDemo makes the web UI say that all people and hosts are made up.
	IsDemo bool
}

// Cluster is the part of the cluster that this package needs. All methods are safe for concurrent use.
type Cluster interface {
	// Propose appends a command to the log and returns after this server has applied the
	// command. Without a leader, Propose waits for some seconds and then returns
	// CodeUnavailable. A refusal by the state is a *model.Error.
	Propose(ctx context.Context, cmd state.Command, by state.Caller) (state.Result, error)
	// View returns the present state of this server.
	View() state.View
	// Current returns a state at least as new as the leader's state at the time of the call.
	// When there is no leader, Current returns this server's state.
	Current(ctx context.Context) state.View
	keyset.Source
	// Node returns the agent of a node, or CodeUnavailable when the node can't be reached.
	Node(id string) (model.NodeService, error)
}

// API has the parts of the API that a Gate needs.
type API struct {
	Cluster  Cluster // nil on a worker, which can't check credentials
	Log      *slog.Logger
	Now      func() time.Time
	Shutdown context.Context // ends when the server shuts down
	// WriteError answers a request with an error.
	WriteError func(w http.ResponseWriter, r *http.Request, err error)
	// StatusOf returns the HTTP status of an error.
	StatusOf func(err error) int
	// FindWorkspace returns the workspace that a request addresses.
	FindWorkspace func(r *http.Request, caller Principal) (*model.Workspace, error)
	// ExpectedStart returns when a queued run is expected to start, or the zero time if that's unknown.
	ExpectedStart func(view state.View, run string) (at time.Time, queued bool)
	// ObserveServiceRequest is called once a request that can wake a service is delivered, refused or canceled. It may be nil.
	ObserveServiceRequest func(result string, held time.Duration)
	// StartPath returns the path of a port's page, with the secrets that the caller may see.
	StartPath func(view state.View, caller Principal, inst *model.Instance, port *model.Port) (string, error)
}

// Gate is the first part of berth that handles a request. All methods are safe for concurrent use.
type Gate struct {
	config          Config
	api             API
	sealer          sealer // for the sessions of browsers; not on workers
	codes           loginCodes
	webAppTransport *http.Transport    // to the pages of instances
	pollTransport   *http.Transport    // the same, for requests that don't count as use
	flights         singleflight.Group // work that held requests share
	bodies          heldBodies
	keyUsage        keyUsage
	visits          recentVisits
	rateLimiter     rateLimiter // of API keys, and of addresses without a valid key
	userLimiter     rateLimiter // of all API keys of a user
	// workspaceLimiter limits the sum of all API keys that are restricted to the same workspace.
	workspaceLimiter rateLimiter
}

// New returns a gate. The caller runs Gate.Run.
func New(c Config, api API) *Gate {
	c.LocalURL = cmp.Or(c.LocalURL, &url.URL{})
	c.PublicURL = cmp.Or(c.PublicURL, &url.URL{})
	g := &Gate{config: c, api: api, codes: loginCodes{startedAt: api.Now(), used: map[string]time.Time{}}}
	g.visits.at = map[visit]time.Time{}
	g.SetRequestsPerSecond(c.RequestsPerSecond)
	g.webAppTransport, g.pollTransport = g.newWebAppTransport(model.PortStream), g.newWebAppTransport(model.PortPoll)
	if api.Cluster != nil {
		g.sealer = sealer{api.Cluster.DeriveKeys(sealerPurpose)}
	}
	return g
}
