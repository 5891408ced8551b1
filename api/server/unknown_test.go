package server

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"berth/api"
	"berth/model"
	"berth/state"
)

// A newer client learns which part of its request this berthd doesn't know, and the version of this berthd.
func TestUnknownPartsOfRequests(t *testing.T) {
	r := newRig(t)
	unknown := func(fields ...string) *api.Unknown { return &api.Unknown{Version: "1.2.3", Fields: fields} }
	for _, c := range []struct {
		method, path, body string
		status             int
		want               *api.Unknown
	}{
		{"PATCH", "cluster", `{"slogan":"a"}`, 422, unknown("slogan")},
		{"PATCH", "cluster", `{"auto_accept":"sometimes"}`, 422, &api.Unknown{Version: "1.2.3", Fields: []string{"auto_accept"}, Values: []string{"auto_accept"}}},
		{"GET", "nodes?colour=red", "", 422, unknown("query.colour")},
		{"GET", "novelties", "", 404, unknown()},
		{"DELETE", "cluster", "", 405, unknown()},
		{"GET", "nodes/missing", "", 404, nil},
		{"PATCH", "cluster", `{"name":1}`, 422, nil},
	} {
		if got := decode[api.Problem](t, r.request(c.method, c.path, c.body), c.status).Unknown; !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s %s %s: %+v, want %+v", c.method, c.path, c.body, got, c.want)
		}
	}
}

func TestStatusNamesUnfinishedUpgrade(t *testing.T) {
	r := newRig(t)
	facts := r.View().Node(nodeID).Facts
	facts.Version, facts.ClusterVersion = "v7.0.0", state.Version+1
	r.Report(model.Report{Facts: &facts})
	decode[model.Cluster](t, r.request("PATCH", "cluster", `{"hold_version":true}`), 200)
	warnings := decode[model.Overview](t, r.request("GET", "status", ""), 200).Warnings
	if !slices.ContainsFunc(warnings, func(w model.StatusWarning) bool {
		return w.Code == "upgrade_unfinished" && strings.Contains(w.Message, "berthd v7.0.0") && strings.Contains(w.Message, "--hold-version=false")
	}) {
		t.Errorf("the warnings are %+v", warnings)
	}
}
