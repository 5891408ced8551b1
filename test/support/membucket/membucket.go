// Package membucket is an in-memory S3 server for tests that just need a bucket. It doesn't check credentials.
package membucket

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"time"
)

// Server holds the objects of all buckets. The zero value is ready to use, and safe for concurrent use.
type Server struct {
	mu      sync.Mutex
	objects map[string]string // contents, keyed by BUCKET/NAME

	down bool // all requests fail

	heldSubstrings []string      // a write blocks if its path contains any of these; see HoldWrites
	released       chan struct{} // closed when the blocked writes can continue
}

// HoldWrites simulates a slow link. Until release is called, it blocks writes to objects whose BUCKET/NAME contains
// any of the given strings.
func (s *Server) HoldWrites(substrings ...string) (release func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	released := make(chan struct{})
	s.heldSubstrings = substrings
	s.released = released
	return func() { close(released) }
}

// SetDown simulates an outage. While down is true, every request fails with status 503.
func (s *Server) SetDown(down bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.down = down
}

// awaitRelease blocks a write that matches HoldWrites until it is released, or returns an error if the request is
// canceled first. For any other request, it returns immediately.
func (s *Server) awaitRelease(r *http.Request) error {
	s.mu.Lock()
	held := slices.ContainsFunc(s.heldSubstrings, func(sub string) bool { return strings.Contains(r.URL.Path, sub) })
	released := s.released
	s.mu.Unlock()
	if !held || r.Method != http.MethodPut {
		return nil
	}

	select {
	case <-released:
		return nil
	case <-r.Context().Done():
		return r.Context().Err()
	}
}

// Objects returns the contents of all objects, keyed by BUCKET/NAME.
func (s *Server) Objects() map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.objects)
}

// Put stores an object under BUCKET/NAME. It panics unless a client has already stored at least one object.
func (s *Server) Put(name, data string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.objects[name] = data
}

// Delete removes the objects whose BUCKET/NAME contains text.
func (s *Server) Delete(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.objects, func(name, _ string) bool { return strings.Contains(name, text) })
}

// RoundTrip serves a request without using the network.
func (s *Server) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body != nil {
		defer r.Body.Close()
	}
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	if err := s.awaitRelease(r); err != nil {
		return nil, err
	}

	response := httptest.NewRecorder()
	s.ServeHTTP(response, r)
	return response.Result(), nil
}

func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// Requests from RoundTrip can have a nil body.
	reader := r.Body
	if reader == nil {
		reader = http.NoBody
	}
	body, err := io.ReadAll(reader)
	if err != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}

	// Buffer the response, so that a stalled connection can't hold the lock.
	response := httptest.NewRecorder()
	s.handle(response, r, body)

	maps.Copy(w.Header(), response.Header())
	w.WriteHeader(response.Code)
	_, _ = response.Body.WriteTo(w) // the client will notice a truncated response
}

// handle serves a request whose body has already been read.
func (s *Server) handle(w http.ResponseWriter, r *http.Request, body []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.down {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}

	path := strings.TrimPrefix(r.URL.Path, "/")
	bucket, name, _ := strings.Cut(path, "/")
	data, exists := s.objects[path]

	switch {
	case r.Method == http.MethodPut:
		if s.objects == nil {
			s.objects = map[string]string{}
		}
		s.objects[path] = string(body)
	case r.Method == http.MethodDelete:
		delete(s.objects, path)
		w.WriteHeader(http.StatusNoContent)
	case name == "": // a request for the bucket itself; clients that ask for its region accept a listing too
		s.list(w, bucket+"/", r.URL.Query().Get("prefix"))
	case exists:
		http.ServeContent(w, r, "", time.Now(), strings.NewReader(data))
	default:
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, "<Error><Code>NoSuchKey</Code></Error>")
	}
}

// list writes an S3 listing of the objects whose names start with prefix. bucket must end with a slash.
func (s *Server) list(w io.Writer, bucket, prefix string) {
	fmt.Fprint(w, "<ListBucketResult>")
	for path, data := range s.objects {
		if strings.HasPrefix(path, bucket+prefix) {
			key := strings.TrimPrefix(path, bucket)
			fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", key, len(data))
		}
	}
	fmt.Fprint(w, "</ListBucketResult>")
}
