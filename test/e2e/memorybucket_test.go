package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"
)

// startMemoryBucket returns the URL of a bucket for tests that need a backup, and aren't about S3.
func startMemoryBucket(t *testing.T) string {
	var objects sync.Map
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /lab/{name...}", func(_ http.ResponseWriter, r *http.Request) {
		if data, err := io.ReadAll(r.Body); err == nil {
			objects.Store(r.PathValue("name"), string(data))
		}
	})
	mux.HandleFunc("GET /lab/{name...}", func(w http.ResponseWriter, r *http.Request) {
		if data, ok := objects.Load(r.PathValue("name")); ok {
			http.ServeContent(w, r, "", time.Now(), strings.NewReader(data.(string)))
		} else {
			http.NotFound(w, r)
		}
	})
	mux.HandleFunc("DELETE /lab/{name...}", func(w http.ResponseWriter, r *http.Request) {
		objects.Delete(r.PathValue("name"))
		w.WriteHeader(http.StatusNoContent)
	})
	mux.HandleFunc("GET /lab/{$}", func(w http.ResponseWriter, r *http.Request) { // also answers the question for the region
		fmt.Fprint(w, "<ListBucketResult>")
		for name, data := range objects.Range {
			if strings.HasPrefix(name.(string), r.URL.Query().Get("prefix")) {
				fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", name, len(data.(string)))
			}
		}
		fmt.Fprint(w, "</ListBucketResult>")
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL + "/lab"
}
