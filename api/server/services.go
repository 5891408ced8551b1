package server

import (
	"net/http"
	"regexp"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/model"
)

// proxyErrors is the format of berth's own errors where a container normally answers. It adds the field that OpenAI's
// and Anthropic's clients display.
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

// withServicePaths serves services by instance or model name.
func (a *API) withServicePaths(next http.Handler) http.Handler {
	hasWrongBaseURL := func(r *http.Request) bool { return openAIPath.MatchString(r.URL.Path) }
	isForService := func(r *http.Request) bool { return access.IsServicePath(r.URL.Path) }

	next = a.divert("service", hasWrongBaseURL, refuseBaseURL, next)
	return a.divert("service", isForService, a.Gate.ServeServicePath, next)
}

// openAIPath matches the requests of a client whose base URL lacks model.ModelsPath.
var openAIPath = regexp.MustCompile(`^(/v1)?/(chat/completions|completions|embeddings|messages|responses)$|^/v1/models$`)

func refuseBaseURL(w http.ResponseWriter, r *http.Request) {
	err := model.Errorf(model.CodeNotFound, "models aren't served at this path").
		Advise("Use a base URL that ends in %s/v1", model.ModelsPath)
	api.WriteError(w, r, err)
}

// divert sends matching requests to a proxy for containers, so that they never reach the API. route is their label in
// the metrics.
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
		recorder := &statusRecorder{ResponseWriter: w, done: a.Observe(route, r.Method, true)}
		defer recorder.reportDone()

		a.Streams.Add(1)
		defer a.Streams.Done()
		proxy(recorder, r.WithContext(api.WithRequest(r.Context(), req)))
	})
}

// expectedStart implements access.API.ExpectedStart.
func expectedStart(v *api.View, run string) (at time.Time, queued bool) {
	identify := func(r *model.Run) (name, owner string) { return r.ID, r.User }
	for row := range v.ForecastQueue(identify) {
		if row.Run.ID == run {
			return row.Describe(row.Run, row.Position).StartsAt, true
		}
	}
	return at, false
}
