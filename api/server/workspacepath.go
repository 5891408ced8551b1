package server

import (
	"net/http"
	"net/url"
	"strings"

	"berth/api"
	"berth/api/access"
)

// cutWorkspacePrefix splits a path such as /w/vision/v1/workspaces into the workspace and the rest. For a path without
// api.WorkspacePrefix, the workspace is empty.
func cutWorkspacePrefix(path string) (workspace, rest string) {
	tail, hasPrefix := strings.CutPrefix(path, api.WorkspacePrefix)
	workspace, rest, _ = strings.Cut(tail, "/")
	if !hasPrefix || workspace == "" {
		return "", path
	}
	return workspace, "/" + rest
}

// withWorkspacePrefix strips api.WorkspacePrefix and the workspace from a request's path, and selects that workspace
// for next.
func withWorkspacePrefix(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		escaped, rest := cutWorkspacePrefix(r.URL.EscapedPath())
		if escaped == "" {
			next.ServeHTTP(w, r)
			return
		}

		workspace, _ := url.PathUnescape(escaped) // EscapedPath only returns valid escapes
		r = r.Clone(api.WithAddressedWorkspace(r.Context(), workspace))
		r.URL.Path, _ = url.PathUnescape(rest)
		r.URL.RawPath = rest

		switch {
		case rest == "/":
			http.Redirect(w, r, access.WorkspacePage(workspace), http.StatusFound)
		case strings.HasPrefix(rest, "/ui/"):
			// The web UI only works without the prefix.
			http.Redirect(w, r, r.URL.RequestURI(), http.StatusFound)
		default:
			if r.Header.Get("X-Berth-Workspace") == "" {
				r.Header.Set("X-Berth-Workspace", workspace)
			}
			next.ServeHTTP(&locationPrefixer{ResponseWriter: w, prefix: api.WorkspacePrefix + escaped}, r)
		}
	})
}

// locationPrefixer adds a prefix to the path in the Location header, so that redirects stay in the workspace.
type locationPrefixer struct {
	http.ResponseWriter
	prefix string
}

func (p *locationPrefixer) WriteHeader(status int) {
	if to := p.Header().Get("Location"); strings.HasPrefix(to, "/") {
		p.Header().Set("Location", p.prefix+to)
	}
	p.ResponseWriter.WriteHeader(status)
}

// Unwrap lets http.ResponseController flush and set deadlines.
func (p *locationPrefixer) Unwrap() http.ResponseWriter { return p.ResponseWriter }
