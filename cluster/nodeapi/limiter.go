package nodeapi

import (
	"net/http"
	"sync"

	"golang.org/x/time/rate"
)

// Limits for the reports of one node. Each report becomes an entry in the Raft log of all servers, and the log keeps
// several thousand entries. So large reports could fill the disks.
const (
	reportBytesPerSecond = 16 << 10 // after a burst of maxReportBytes
	minReportBytes       = 2 << 10  // a smaller report counts as this size, because it is an entry too

	// Requests of a kind that are handled at a time. A node needs one heartbeat and one request for its
	// assignments, and requests of lost connections may stay open for some seconds.
	maxHeartbeats  = 4
	maxAssignments = 4 // an answer may have many MiB
	maxUploadReads = 8
	maxInputReads  = 8
	maxBlobReads   = 8
)

// RequestLimiter delays the reports and other requests of nodes that send too many. The rate refuses none: an agent
// merges the changes that it observes during a delay. The zero value is ready for use, by any
// goroutine.
type RequestLimiter struct {
	mu    sync.Mutex
	nodes map[string]*nodeQuota
}

// nodeQuota has the limits of one node.
type nodeQuota struct {
	// These channels have an element for each request that is being handled.
	reports, beats, assignments, uploads, inputs, blobs chan struct{}

	reportBytes *rate.Limiter
}

func (l *RequestLimiter) quotaOf(node string) *nodeQuota {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.nodes == nil {
		l.nodes = map[string]*nodeQuota{}
	}

	if l.nodes[node] == nil {
		l.nodes[node] = &nodeQuota{
			reports:     make(chan struct{}, 1),
			beats:       make(chan struct{}, maxHeartbeats),
			assignments: make(chan struct{}, maxAssignments),
			uploads:     make(chan struct{}, maxUploadReads),
			inputs:      make(chan struct{}, maxInputReads),
			blobs:       make(chan struct{}, maxBlobReads),
			reportBytes: rate.NewLimiter(reportBytesPerSecond, maxReportBytes),
		}
	}
	return l.nodes[node]
}

// limit handles the reports of a node one at a time, so that the reports of one node never fill
// the memory. The body is read after the delay. A body that is too large gets no delay, because next refuses it.
func (l *RequestLimiter) limit(node string, next http.Handler) http.Handler {
	q := l.quotaOf(node)
	return limitOpen(q.reports, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		bytes := r.ContentLength
		if bytes < 0 { // unknown
			bytes = maxReportBytes
		}
		if bytes > maxReportBytes || q.reportBytes.WaitN(r.Context(), int(max(bytes, minReportBytes))) == nil {
			next.ServeHTTP(w, r)
		}
	}))
}

// limitOpen limits how many requests are handled at a time to the capacity of slots, so that a node that
// doesn't read the answers can't fill the memory of the server.
func limitOpen(slots chan struct{}, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case slots <- struct{}{}:
			defer func() { <-slots }()
			next.ServeHTTP(w, r)
		case <-r.Context().Done():
		}
	})
}
