package access

import (
	"net/http"
	"strings"

	"berth/internal/polling"
	"berth/model"
)

// portUse says how a request to one of an instance's ports counts toward its idle timeout.
func portUse(r *http.Request, inst *model.Instance) model.PortUse {
	var more []string
	if p := inst.Spec.Probe; p != nil && p.HTTPPath != "/" {
		more = append(more, p.HTTPPath)
	}
	if len(inst.Spec.Models) > 0 || !inst.Spec.IsService() { // chat UIs keep asking for the list
		more = append(more, modelLists...)
	}
	body, isRead := r.Body.(*heldBody)
	isSubscription := r.Method == http.MethodGet && strings.HasPrefix(r.Header.Get("Accept"), "text/event-stream")
	switch {
	case polling.IsPoll(r, more...), isRead && polling.IsRPCPing(body.data):
		return model.PortPoll
	case isWebSocket(r):
		return model.PortWebSocket
	case isSubscription && r.Header.Get("Last-Event-Id")+r.Header.Get("Mcp-Session-Id") != "": // clients reconnect on their own
		return model.PortStream
	case isSubscription:
		return model.PortEvents
	}
	return model.PortRequest
}
