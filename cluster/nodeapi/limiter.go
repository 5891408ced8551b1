package nodeapi

import (
	"net/http"
	"sync"

	"golang.org/x/time/rate"
)

// Per-node request limits.
const (
	// A report is a node's status update. Each one becomes an entry in every server's Raft log, which keeps several
	// thousand entries. Without a rate limit, large reports could fill the disks.
	reportBytesPerSecond = 16 << 10 // after a burst of maxReportBytes
	minReportBytes       = 2 << 10  // smaller reports are charged this much, since they still take up an entry

	// These limit the concurrent requests of each kind. A node needs only one heartbeat and one assignments request at
	// a time, but requests on a lost connection may linger for a few seconds.
	maxHeartbeats  = 4
	maxAssignments = 4 // a response can be many MiB
	maxUploadReads = 8
	maxInputReads  = 8
	maxBlobReads   = 8
)

// RequestLimiter delays reports and other requests from nodes that send too many. It never rejects one for exceeding
// the rate: while a report is delayed, the agent merges any further changes into the next one.
//
// The zero value is ready to use, and it's safe for concurrent use.
type RequestLimiter struct {
	mu    sync.Mutex
	nodes map[string]*nodeQuota
}

// nodeQuota tracks one node's use of its limits.
type nodeQuota struct {
	// These are semaphores, with one element for each request in progress.
	reports, heartbeats, assignments, uploads, inputs, blobs chan struct{}

	reportBytes *rate.Limiter
}

// quotaOf returns a node's quota, creating it on first use.
func (l *RequestLimiter) quotaOf(node string) *nodeQuota {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.nodes == nil {
		l.nodes = map[string]*nodeQuota{}
	}

	if l.nodes[node] == nil {
		l.nodes[node] = &nodeQuota{
			reports:     make(chan struct{}, 1),
			heartbeats:  make(chan struct{}, maxHeartbeats),
			assignments: make(chan struct{}, maxAssignments),
			uploads:     make(chan struct{}, maxUploadReads),
			inputs:      make(chan struct{}, maxInputReads),
			blobs:       make(chan struct{}, maxBlobReads),
			reportBytes: rate.NewLimiter(reportBytesPerSecond, maxReportBytes),
		}
	}
	return l.nodes[node]
}

// limit rate-limits a node's reports and handles them one at a time, so that they can't exhaust the server's memory.
// The body isn't read until the delay is over.
func (l *RequestLimiter) limit(node string, next http.Handler) http.Handler {
	quota := l.quotaOf(node)
	return limitConcurrent(quota.reports, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		bytes := r.ContentLength
		if bytes < 0 { // the length is unknown
			bytes = maxReportBytes
		}

		// An oversized body isn't delayed, because next rejects it anyway.
		if bytes <= maxReportBytes {
			cost := int(max(bytes, minReportBytes))
			if err := quota.reportBytes.WaitN(r.Context(), cost); err != nil {
				return // the request was canceled or would time out
			}
		}
		next.ServeHTTP(w, r)
	}))
}

// limitConcurrent handles at most cap(slots) requests at a time, so that a node that doesn't read its responses can't
// exhaust the server's memory.
func limitConcurrent(slots chan struct{}, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case slots <- struct{}{}:
			defer func() { <-slots }()
			next.ServeHTTP(w, r)
		case <-r.Context().Done():
		}
	})
}
