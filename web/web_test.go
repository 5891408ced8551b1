package web

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/fstest"
)

func TestHandler(t *testing.T) {
	files := fstest.MapFS{
		"index.html":   {Data: []byte("page")},
		"page-1.js":    {Data: []byte("script")},
		"page-1.js.gz": {Data: []byte("compressed")},
	}
	for _, test := range []struct {
		path, encoding string
		status         int
		body, cache    string
	}{
		{"/ui/", "gzip", 200, "page", "no-cache"},
		{"/ui/instances/0192", "", 200, "page", "no-cache"}, // a screen that the browser opens directly
		{"/ui/page-1.js", "", 200, "script", "public, max-age=31536000, immutable"},
		{"/ui/page-1.js", "gzip, br", 200, "compressed", "public, max-age=31536000, immutable"},
		{"/ui/page-0.js", "", 404, "File not found. berthd may have been upgraded, so try reloading the page.\n", ""},
		{"/ui/../web.go", "", 404, "File not found. berthd may have been upgraded, so try reloading the page.\n", ""},
	} {
		r := httptest.NewRequest(http.MethodGet, test.path, nil)
		r.Header.Set("Accept-Encoding", test.encoding)
		w := httptest.NewRecorder()
		handler(files).ServeHTTP(w, r)
		if w.Code != test.status || w.Body.String() != test.body || w.Header().Get("Cache-Control") != test.cache {
			t.Errorf("%s: %d %q, Cache-Control %q", test.path, w.Code, w.Body, w.Header().Get("Cache-Control"))
		}
	}
}

// A berthd that was built without the page says how to build both.
func TestMissingUI(t *testing.T) {
	w := httptest.NewRecorder()
	handler(fstest.MapFS{}).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/ui/", nil))
	if want := "This berthd was built without the web UI. To include it, run: make build\n"; w.Code != 404 || w.Body.String() != want {
		t.Errorf("%d %q", w.Code, w.Body)
	}
}
