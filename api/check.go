package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sort"
	"sync"

	"berth/model"
	"berth/state"
)

// A client that needs several requests for one task, such as changing an instance and starting it, can first ask
// whether all of them would succeed. Each request goes to its usual handler, but View.Propose only collects the command.
// The commands are then tried in order on a copy of the state, so a check uses the same rules as the real requests.

// CheckedRequest is one of the requests in a check.
type CheckedRequest struct {
	Method string          `json:"method" required:"true"`
	Path   string          `json:"path" required:"true" doc:"path and query below /berth/v1, e.g. /instances/nb/start"`
	Body   json.RawMessage `json:"body,omitempty"`
}

// CheckRequest lists the requests to check.
type CheckRequest struct {
	Requests []CheckedRequest `json:"requests" required:"true" maxItems:"200"`
}

// CheckResult is the outcome of a check.
type CheckResult struct {
	Refusal *Problem `json:"refusal,omitempty" doc:"error that one of the requests would get; omitted if all would succeed"`
}

type checkInput struct{ Body CheckRequest }

// errCollected ends a handler once a check has its command.
var errCollected = errors.New("the command was collected for a check")

// IsCheck reports whether the request is only being checked, in which case its handler must not change anything.
func (req *Request) IsCheck() bool { return req.collected != nil }

// AddCheck registers POST /check for the routes with the given patterns. Their handlers must change nothing before they
// call View.Propose, unless they consult Request.IsCheck.
func AddCheck(r *Router, patterns ...string) {
	// The routes may be registered after this one.
	checkable := sync.OnceValue(func() *http.ServeMux {
		mux := http.NewServeMux()
		handlers := &r.routes.handlers
		for _, pattern := range patterns {
			op := r.newOperation(pattern, "", "", nil)
			at := slices.Index(handlers.patterns, op.Method+" "+op.Path)
			mux.Handle(handlers.patterns[at], handlers.funcs[at])
		}
		return mux
	})

	AddObject(r, "POST /check", "check-requests",
		"Check whether requests that change instances, volumes, nodes or GPUs would succeed in order. Nothing is changed",
		func(ctx context.Context, v *View, in *checkInput) (*CheckResult, error) {
			return v.check(ctx, checkable(), in.Body.Requests)
		}, ChangesNothing) // a request that's denied in the check is audited under its own action
}

// check returns the first refusal that the requests would get from the handlers in mux, or else from the state.
func (v *View) check(ctx context.Context, mux *http.ServeMux, requests []CheckedRequest) (*CheckResult, error) {
	var commands []state.Command
	for _, request := range requests {
		refusal, err := collectCommand(ctx, mux, request, &commands)
		if err != nil {
			return nil, err
		}
		if refusal != nil {
			return &CheckResult{Refusal: refusal}, nil
		}
	}

	v.Refresh() // the handlers may have seen a newer state
	for _, cmd := range commands {
		v.prepareForCheck(cmd)
	}
	by := v.NewRequestCaller()
	now := v.Now()
	if err := v.TryCommands(by, now, commands...); err != nil {
		// The client won't send the request that would be denied, so this is the only chance to audit it.
		if model.CodeOf(err) == model.CodeDenied {
			isRefused := func(i int) bool { return v.TryCommands(by, now, commands[:i+1]...) != nil }
			denied := commands[sort.Search(len(commands)-1, isRefused)]
			v.proposeDenial(ctx, v.Caller, v.DenialOf(denied))
		}

		refusal := ProblemOf(err)
		refusal.RequestID = RequestOf(ctx).ID
		refusal.humanizeFieldNames()
		return &CheckResult{Refusal: refusal}, nil
	}
	return &CheckResult{}, nil
}

// collectCommand runs a request's handler, which appends its command to commands. If the handler refuses the request
// before that, collectCommand returns the refusal.
func collectCommand(
	ctx context.Context, mux *http.ServeMux, request CheckedRequest, commands *[]state.Command,
) (refusal *Problem, err error) {
	unsupported := model.InvalidField("requests", "can't check %.20q on %.100q", request.Method, request.Path)
	r, err := http.NewRequestWithContext(ctx, request.Method, BasePath+request.Path, bytes.NewReader(request.Body))
	if err != nil {
		return nil, unsupported
	}
	if _, pattern := mux.Handler(r); pattern == "" {
		return nil, unsupported
	}

	// Names are looked up in the same workspace and repository as for the check itself.
	outer := RequestOf(ctx)
	r.Header.Set("Content-Type", "application/json")
	for _, name := range []string{"X-Berth-Workspace", model.ScopeHeader} {
		r.Header.Set(name, outer.Header.Get(name))
	}

	response := &bufferedResponse{header: http.Header{}}
	req := &Request{
		Version:        outer.Version,
		ID:             outer.ID,
		Method:         r.Method,
		Path:           r.URL.EscapedPath(),
		Header:         r.Header,
		ResponseHeader: response.header,
		Body:           request.Body,
		collected:      commands,
	}
	before := len(*commands)
	mux.ServeHTTP(response, r.WithContext(WithRequest(ctx, req)))

	switch {
	case len(*commands) > before || response.status < http.StatusMultipleChoices:
		return nil, nil
	case response.status < http.StatusBadRequest: // a redirect to a cleaner path
		return nil, unsupported
	}
	if err := json.Unmarshal(response.Bytes(), &refusal); err != nil {
		return nil, fmt.Errorf("read the refusal of %s %s: %w", r.Method, req.Path, err)
	}
	return refusal, nil
}

// prepareForCheck fills in what the leader adds to a command before it goes into the log.
func (v *View) prepareForCheck(cmd state.Command) {
	switch c := cmd.(type) {
	case *state.StartInstance:
		c.Run = NewID()
	case *state.RestartInstance:
		c.Run = NewID()
	case *state.TransferInstance:
		c.NewID = NewID()
	case *state.UpdateInstance:
		run := c.NextRequest(v.View)
		if run == nil {
			return
		}
		if p := v.Explain(v.View, run); p.Impossible {
			c.Impossible = model.Errorf(model.CodeResourcesImpossible, "%s", p.Message)
		}
	}
}

// bufferedResponse is an http.ResponseWriter that keeps the response in memory.
type bufferedResponse struct {
	bytes.Buffer
	header http.Header
	status int
}

func (b *bufferedResponse) Header() http.Header    { return b.header }
func (b *bufferedResponse) WriteHeader(status int) { b.status = status }
