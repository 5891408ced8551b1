package server

import (
	"cmp"
	"net/http"
	"strings"

	"berth/api"
	"berth/model"
)

// unknownRouteProblem returns the error for a request that matches no route. That's a 405 if the path exists for other
// methods, and otherwise a 404 with unknownPath as its default message.
func unknownRouteProblem(mux *http.ServeMux, w http.ResponseWriter, r *http.Request, unknownPath string) *api.Problem {
	// Let the mux answer into a recorder, to learn which of the two cases applies.
	probe := &headerRecorder{header: http.Header{}}
	mux.ServeHTTP(probe, r)
	if probe.status != http.StatusMethodNotAllowed {
		// A dialect (another product's API that berth implements) has its own list of paths. A path outside all of the
		// APIs may have been meant for a service.
		if d := api.RequestOf(r.Context()).Dialect; d != nil {
			unknownPath = cmp.Or(d.UnknownPath, "path not found. For all paths, see GET "+d.DocumentPath())
		} else if !strings.HasPrefix(r.URL.Path, api.BasePath) {
			unknownPath += ". " + absolutePathHint
		}
		return api.NewProblem(http.StatusNotFound, model.CodeNotFound, r.URL.Path+": "+unknownPath, nil)
	}

	allow := probe.header.Get("Allow")
	w.Header().Set("Allow", allow)
	detail := "method " + r.Method + " not allowed on " + r.URL.Path + " (allowed: " + allow + ")"
	return api.NewProblem(probe.status, model.CodeMalformed, detail, nil)
}

// headerRecorder records a response's status and headers, and discards its body.
type headerRecorder struct {
	header http.Header
	status int
}

func (d *headerRecorder) Header() http.Header         { return d.header }
func (d *headerRecorder) Write(p []byte) (int, error) { return len(p), nil }
func (d *headerRecorder) WriteHeader(status int)      { d.status = status }
