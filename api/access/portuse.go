package access

import (
	"net/http"
	"strings"

	"berth/internal/polling"
	"berth/model"
)

// This file sorts requests into those that somebody sent on purpose (model.PortRequest), and polls, which a program
// sends on its own (model.PortPoll). Only the first kind wakes a sleeping service. How long a request then keeps an
// instance from going idle depends on the response, so the node decides that (see agent/runio/stream.go).

// portUse says how a request to one of an instance's ports counts toward its idle timeout.
func portUse(r *http.Request, inst *model.Instance) model.PortUse {
	if polling.IsPoll(r, statusPaths(inst)...) || isRPCPing(r) || resumesEvents(r) {
		return model.PortPoll
	}
	return model.PortRequest
}

// serviceUse is like portUse, for a request that could wake a service.
func (g *Gate) serviceUse(r *http.Request, inst *model.Instance) model.PortUse {
	// A browser's WebSocket never wakes a service, because a forgotten tab keeps reopening it. A script's WebSocket
	// has the same headers, even Origin, so the only difference is that it's authenticated with a key instead of a
	// cookie.
	if isWebSocket(r) && hasBrowserSession(r) {
		// The node can't see the messages of an encrypted connection, so it has to go by the amount of traffic.
		if inst.Spec.Ports[0].Protocol == "HTTPS" {
			return model.PortStream
		}
		return model.PortPoll
	}
	if g.isReconnect(r, inst) {
		return model.PortPoll
	}
	return portUse(r, inst)
}

// statusPaths returns the paths that programs poll on this instance, besides the usual ones.
func statusPaths(inst *model.Instance) []string {
	var paths []string
	if probe := inst.Spec.EffectiveProbe(); probe != nil && probe.HTTPPath != "/" {
		paths = append(paths, probe.HTTPPath)
	}

	// Chat UIs keep asking for the list of models, so that's a poll too. The exception is a service whose models berth
	// doesn't know. berth can't answer in its place, so the request has to wake it.
	onlyServiceCanAnswer := inst.Spec.IsService() && len(inst.Spec.Models) == 0
	if !onlyServiceCanAnswer {
		paths = append(paths, modelLists...)
	}
	return paths
}

// isRPCPing reports whether a request is an MCP client's ping. It's false unless the body has been read into memory.
func isRPCPing(r *http.Request) bool {
	body, inMemory := r.Body.(*heldBody)
	return inMemory && polling.IsRPCPing(body.data)
}

// resumesEvents reports whether a request says that it reopens a stream of events, which clients do on their own.
func resumesEvents(r *http.Request) bool {
	wantsEvents := r.Method == http.MethodGet && strings.Contains(r.Header.Get("Accept"), "text/event-stream")
	hasSession := r.Header.Get("Last-Event-Id") != "" || r.Header.Get("Mcp-Session-Id") != ""
	return wantsEvents && hasSession
}

// hasBrowserSession reports whether a request was authenticated with a cookie.
func hasBrowserSession(r *http.Request) bool {
	_, s, _ := sessionOf(r.Context()) // on error, s.ID is empty
	return s.ID != ""
}

// adviceForPolls explains why a request that isn't a model.PortRequest was refused.
const adviceForPolls = "Health checks, background requests from web pages and automatic reconnects don't wake a " +
	"service. To wake it, reload the page or send another request"
