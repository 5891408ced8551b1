package server

import (
	"net/http"
	"regexp"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/model"
)

// proxyErrors formats berth's own errors for requests that are normally answered by a container, such as a model
// server. It adds an "error" field, which is the one that OpenAI's and Anthropic's clients display.
var proxyErrors = &api.Dialect{ErrorResponse: func(p *api.Problem) *api.ErrorResponse {
	type body struct {
		*api.Problem
		Summary map[string]any `json:"error"`
	}
	summary := map[string]any{"message": p.Detail, "type": "berth_error", "code": p.Code}
	return &api.ErrorResponse{
		Status:    p.Status,
		MediaType: p.ContentType(""),
		Body:      body{Problem: p, Summary: summary},
	}
}}

// isForContainer reports whether a request is for a web app or a service.
func (a *API) isForContainer(r *http.Request) bool {
	_, path := cutWorkspacePrefix(r.URL.Path)
	return a.Gate.IsWebApp(r) || access.IsServicePath(path)
}

// withWebApps serves the web apps of instances, which have their own hostnames.
func (a *API) withWebApps(next http.Handler) http.Handler {
	return a.divert("web app", a.Gate.IsWebApp, a.Gate.ServeWebApp, next)
}

// withServicePaths proxies the requests whose path addresses a service by its instance name or model name. It also
// returns a helpful error to model clients that use the wrong base URL.
func (a *API) withServicePaths(next http.Handler) http.Handler {
	hasWrongBaseURL := func(r *http.Request) bool { return openAIPath.MatchString(r.URL.Path) }
	isForService := func(r *http.Request) bool { return access.IsServicePath(r.URL.Path) }

	next = a.divert("service", hasWrongBaseURL, refuseBaseURL, next)
	return a.divert("service", isForService, a.Gate.ServeServicePath, next)
}

// openAIPath matches the paths that an OpenAI or Anthropic client requests if its base URL lacks model.ModelsPath.
var openAIPath = regexp.MustCompile(`^(/v1)?/(chat/completions|completions|embeddings|messages|responses)$|^/v1/models$`)

// absolutePathHint is for a client that followed an absolute path from a service, and so lost the service's prefix.
const absolutePathHint = "If an app at " + model.ServicesPath + "/NAME sent you here, " +
	"use the service's own hostname, or set the app's root path to " + model.ServicesPath + "/NAME"

func refuseBaseURL(w http.ResponseWriter, r *http.Request) {
	advice := "Use a base URL that ends in " + model.ModelsPath + "/v1"
	if r.URL.Path == "/messages" { // MCP's legacy SSE transport uses this path too
		advice += ". " + absolutePathHint
	}

	err := model.Errorf(model.CodeNotFound, "models aren't served at this path").Advise("%s", advice)
	api.WriteError(w, r, err)
}

// divert returns a handler that sends matching requests to proxy, so that they never reach the API, and all other
// requests to next. route labels the diverted requests in the metrics.
func (a *API) divert(
	route string, matches func(*http.Request) bool, proxy http.HandlerFunc, next http.Handler,
) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !matches(r) {
			next.ServeHTTP(w, r)
			return
		}

		req := &api.Request{ID: requestID(r), Method: r.Method, Path: r.URL.EscapedPath(), Dialect: proxyErrors}
		w.Header().Set("X-Request-Id", req.ID)
		recorder := &statusRecorder{ResponseWriter: w, done: a.Observe(route, r.Method, true /* isStream */)}
		defer recorder.reportDone()

		a.Streams.Add(1)
		defer a.Streams.Done()
		proxy(recorder, r.WithContext(api.WithRequest(r.Context(), req)))
	})
}

// expectedStart implements access.API.ExpectedStart. It returns the time at which the queue forecast expects a run to
// start, and whether the run is in the queue at all.
func expectedStart(v *api.View, run string) (at time.Time, queued bool) {
	identify := func(r *model.Run) (name, owner string) { return r.ID, r.User }
	for row := range v.ForecastQueue(identify) {
		if row.Run.ID == run {
			return row.Describe(row.Run, row.Position).StartsAt, true
		}
	}
	return at, false
}
