package access

import (
	"hash/maphash"
	"maps"
	"net/http"
	"sync"
	"time"

	"berth/model"
)

// When a service goes to sleep, its WebSockets and event streams are closed. Many clients then try to reopen them for
// as long as they run, with requests that look exactly like their first. To keep those from waking the service, a
// server remembers the streams that were closed. A request that comes after a long pause, or that uses a new URL,
// isn't part of such a loop and does wake the service.
//
// This memory isn't replicated. After berthd restarts, a loop wakes its service once and is then known again.

const (
	// reconnectPause is the longest pause between two attempts to reopen the same URL. gradio_client waits for up to a
	// minute.
	reconnectPause = 5 * time.Minute
	// newQueryPause is the same for a WebSocket whose query changes with each attempt, as Socket.IO's does. It's
	// shorter, because a user who runs a script again also sends a new query.
	newQueryPause = 90 * time.Second
	// maxClosedStreams limits how many streams are remembered for each user.
	maxClosedStreams = 2048
)

// streamID identifies the streams that one credential opens at one URL of a service.
type streamID struct {
	run      string // the run that went to sleep, so that the next run starts with a clean slate
	key      string // ID of the caller's API key, if any
	caller   string // ID of the instance that the caller runs in, if any
	url      uint64 // a hash, because URLs can be long
	anyQuery bool   // url covers only the path
}

var urlSeed = maphash.MakeSeed()

// streamIDs returns the IDs that match a request, the most exact one first.
func streamIDs(r *http.Request, inst *model.Instance) []streamID {
	caller := callerOf(r)
	exact := streamID{
		run:    inst.Run,
		key:    caller.Key,
		caller: caller.Instance,
		url:    maphash.String(urlSeed, r.URL.RequestURI()),
	}
	if !isWebSocket(r) {
		return []streamID{exact} // for other requests, a different query is probably a new request
	}

	samePath := exact
	samePath.url = maphash.String(urlSeed, r.URL.Path)
	samePath.anyQuery = true
	return []streamID{exact, samePath}
}

// maxPause returns how long after the last attempt a request with this ID is still taken for a reconnect.
func (id streamID) maxPause() time.Duration {
	if id.anyQuery {
		return newQueryPause
	}
	return reconnectPause
}

// closedStreams remembers the streams that were closed for sleep. The zero value is ready to use, and it's safe for
// concurrent use.
type closedStreams struct {
	mu sync.Mutex
	// expiry says for each user when each of their streams will be forgotten.
	expiry map[string]map[streamID]time.Time
}

// add remembers a stream, and drops the user's streams that have expired.
func (c *closedStreams) add(user string, ids []streamID) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.expiry == nil {
		c.expiry = map[string]map[streamID]time.Time{}
	}
	if c.expiry[user] == nil {
		c.expiry[user] = map[streamID]time.Time{}
	}

	streams := c.expiry[user]
	now := time.Now()
	maps.DeleteFunc(streams, func(_ streamID, expires time.Time) bool { return !now.Before(expires) })
	if len(streams) >= maxClosedStreams {
		return
	}

	for _, id := range ids {
		streams[id] = now.Add(id.maxPause())
	}
}

// renew reports whether one of ids is remembered, and if so, keeps it until the next attempt. Only the first match is
// renewed, so a loop that sticks to its URL doesn't keep other URLs from waking the service.
func (c *closedStreams) renew(user string, ids []streamID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	streams := c.expiry[user]
	now := time.Now()
	for _, id := range ids {
		if now.Before(streams[id]) {
			streams[id] = now.Add(id.maxPause())
			return true
		}
	}
	return false
}

// isReconnect reports whether a request tries to reopen a stream that was closed because the service went to sleep.
func (g *Gate) isReconnect(r *http.Request, inst *model.Instance) bool {
	return r.Method == http.MethodGet && g.closedStreams.renew(callerOf(r).User, streamIDs(r, inst))
}

// noteClosedStream is called when a service has closed the stream that r opened. Call it before the client can notice,
// because some clients come back at once.
func (g *Gate) noteClosedStream(r *http.Request, service string) {
	if hasBrowserSession(r) {
		return // a browser's reconnects are recognized by their headers
	}

	v := g.api.Cluster.View()
	inst := v.Instance(service)
	if inst == nil {
		return
	}
	if restarting := inst.NextRun != ""; restarting {
		return // after a restart, clients should reconnect
	}

	if run := v.Run(inst.Run); run != nil && run.Desired == model.RunDesiredStopped {
		g.closedStreams.add(callerOf(r).User, streamIDs(r, inst))
	}
}
