// Package web contains the web UI: the TypeScript sources and the bundle that "make build" writes to dist.
package web

import (
	"bytes"
	"embed"
	"io/fs"
	"mime"
	"net/http"
	"path"
	"strings"
	"time"
)

// BasePath is the URL path that the web UI and all its files are served under.
const BasePath = "/ui/"

//go:embed all:dist
var embedded embed.FS

// Handler serves the web UI under BasePath. Paths without a file extension are client-side routes, so they get
// index.html.
func Handler() http.Handler {
	files, err := fs.Sub(embedded, "dist")
	if err != nil {
		panic(err) // only a malformed path is an error
	}
	return handler(files)
}

func handler(files fs.FS) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := strings.TrimPrefix(r.URL.Path, BasePath)
		if path.Ext(name) == "" {
			name = "index.html"
		}

		content, err := fs.ReadFile(files, name)
		if err != nil {
			problem := "File not found. berthd may have been upgraded, so try reloading the page."
			if name == "index.html" {
				problem = "This berthd was built without the web UI. To include it, run: make build"
			}
			http.Error(w, problem, http.StatusNotFound)
			return
		}

		setCacheHeaders(w.Header(), name)
		acceptsGzip := strings.Contains(r.Header.Get("Accept-Encoding"), "gzip")
		if compressed, err := fs.ReadFile(files, name+".gz"); err == nil && acceptsGzip {
			w.Header().Set("Content-Encoding", "gzip")
			content = compressed
		}
		http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(content))
	})
}

// setCacheHeaders lets browsers cache a file forever, because its name contains a hash of its content. The exception is
// index.html, whose name never changes.
func setCacheHeaders(h http.Header, name string) {
	h.Set("Content-Type", mime.TypeByExtension(path.Ext(name)))
	h.Set("Vary", "Accept-Encoding")
	if name == "index.html" {
		h.Set("Cache-Control", "no-cache")
		return
	}
	h.Set("Cache-Control", "public, max-age=31536000, immutable")
}
