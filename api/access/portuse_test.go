package access

import (
	"net/http/httptest"
	"testing"

	"berth/model"
)

// A tab's WebSocket never wakes a service, but what its user sends has to count, even if the node can't read it.
func TestUseOfATabsWebSocket(t *testing.T) {
	for protocol, want := range map[string]model.PortUse{"HTTP": model.PortPoll, "HTTPS": model.PortStream} {
		r := httptest.NewRequest("GET", "/ws", nil)
		r.Header.Set("Upgrade", "websocket")
		r = r.WithContext(withCredential(r.Context(), Principal{User: "anna", Role: model.RoleMember}, session{ID: "tab"}))
		inst := &model.Instance{Spec: model.RunSpec{Serve: 8000, Ports: []model.Port{{Number: "8000", Protocol: protocol}}}}

		if got := new(Gate).serviceUse(r, inst); got != want {
			t.Errorf("over %s, the use is %q, want %q", protocol, got, want)
		}
	}
}
