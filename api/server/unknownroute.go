package server

import (
	"cmp"
	"net/http"

	"berth/api"
	"berth/model"
)

// unknownRouteProblem returns status 405 when the path exists for other methods, otherwise 404.
func unknownRouteProblem(mux *http.ServeMux, w http.ResponseWriter, r *http.Request, unknownPath string) *api.Problem {
	probe := &headerRecorder{header: http.Header{}}
	mux.ServeHTTP(probe, r)
	if probe.status != http.StatusMethodNotAllowed {
		if d := api.RequestOf(r.Context()).Dialect; d != nil {
			unknownPath = cmp.Or(d.UnknownPath, "path not found. For all paths, see GET "+d.DocumentPath())
		}
		return api.NewProblem(http.StatusNotFound, model.CodeNotFound, r.URL.Path+": "+unknownPath, nil)
	}
	allow := probe.header.Get("Allow")
	w.Header().Set("Allow", allow)
	return api.NewProblem(probe.status, model.CodeMalformed, "method "+r.Method+" not allowed on "+r.URL.Path+" (allowed: "+allow+")", nil)
}

// headerRecorder discards the body of a response.
type headerRecorder struct {
	header http.Header
	status int
}

func (d *headerRecorder) Header() http.Header         { return d.header }
func (d *headerRecorder) Write(p []byte) (int, error) { return len(p), nil }
func (d *headerRecorder) WriteHeader(status int)      { d.status = status }
