package cluster

import (
	"testing"

	"berth/cluster/autopilot"
	"berth/state"
)

// The version of the state rises only as far as each server in Raft's configuration supports.
func TestSupportedVersion(t *testing.T) {
	a := &autopilotLoop{health: map[string]*serverHealth{
		"old": {report: serverReport{Supports: state.Version - 1}}, "new": {report: serverReport{Supports: state.Version + 1}},
	}}
	for _, test := range []struct {
		server autopilot.Server
		want   uint64
	}{
		{autopilot.Server{ID: "new", RaftAddress: "a"}, state.Version},
		{autopilot.Server{ID: "old", RaftAddress: "a"}, state.Version - 1},
		{autopilot.Server{ID: "silent", RaftAddress: "a"}, 0},
		{autopilot.Server{ID: "silent", RaftAddress: "a", IsLeader: true}, state.Version},
		{autopilot.Server{ID: "silent", RaftAddress: "a", IsReplaced: true}, state.Version},
		{autopilot.Server{ID: "silent"}, state.Version},
	} {
		if got := a.supportedVersion([]autopilot.Server{test.server}); got != test.want {
			t.Errorf("%+v: version %d, want %d", test.server, got, test.want)
		}
	}
}
