package server

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"berth/api"
	"berth/model"
	"berth/state"
)

const gangRequest = `{"name":"train","kind":"job","gang_size":11,"failover_after_seconds":0,"template":{"name":"demo"},` +
	`"resources":{"gpu_count":0,"cpu_milli":100,"memory_mib":64,"storage_mib":64},"env":[{"name":"DATA","value":"patients"}]}`

// TestGangOfOtherMember sends requests about anna's gang as eve, with a read-only key and from outside of the workspace.
func TestGangOfOtherMember(t *testing.T) {
	r := newRig(t)
	anna, eve := r.twoMembers()
	id := decode[model.Instance](t, r.requestAs(anna, "POST", "instances", gangRequest), 201).ID
	for _, ref := range []string{"anna%2Ftrain", id} {
		for _, request := range []string{"GET %s/logs", "GET %s/access", "GET %s/metrics",
			"GET %s/results", "GET %s/files?path=/", "POST %s/start", "POST %s/stop", "POST %s/restart", "DELETE %s"} {
			method, path, _ := strings.Cut(fmt.Sprintf(request, ref), " ")
			wantProblem(t, r.requestAs(eve, method, "instances/"+path, ""), 403, model.CodeDenied, "belongs to anna")
		}
		for _, path := range []string{"instances/%s", "instances/%s/runs", "instances/%s/explain", "instances/%s/source", "instances?array=%s"} {
			if a := r.requestAs(eve, "GET", fmt.Sprintf(path, ref), ""); a.Status != 200 || strings.Contains(string(a.Body), "patients") {
				t.Errorf("GET %s shows another member: %d %s", path, a.Status, a.Body)
			}
		}
	}
	wantProblem(t, r.request("POST", "instances/train/transfer", `{"to":"eve"}`), 409, model.CodeConflict, "berth stop train --wait")
	wantProblem(t, r.requestAs(eve, "POST", "instances/anna%2Ftrain/transfer", `{"to":"eve"}`), 403, model.CodeDenied, "belongs to anna")
	reader := anna
	reader.ReadOnly = true
	for _, path := range []string{"logs", "access", "metrics", "results", "files?path=/"} {
		wantProblem(t, r.requestAs(reader, "GET", "instances/train/"+path, ""), 403, model.CodeDenied)
	}
	outsider := eve
	outsider.User = "mallory"
	if a := r.requestAs(outsider, "GET", "instances/"+id, ""); a.Status != 404 && a.Status != 403 {
		t.Errorf("a user outside of the workspace gets %d %s", a.Status, a.Body)
	}
}

func TestListsOfWholeGangs(t *testing.T) {
	r, _ := newTimelineRig(t)
	request := strings.Replace(gangRequest, `"gpu_count":0`, `"gpu_count":1`, 1) // the members wait for GPUs
	id := decode[model.Instance](t, r.request("POST", "instances", request), 201).ID
	for _, query := range []string{"", "&max_waiting=1&max_ended=1", "&search=train", "&workspace=*"} {
		rows := decode[api.Page[model.Instance]](t, r.request("GET", "instances?kind=job"+query, ""), 200).Items
		if len(rows) != 1 || rows[0].ID != id || rows[0].Name != "train" || len(rows[0].GangRanks) != 11 {
			t.Errorf("the list with %q is %+v", query, rows)
		}
	}
	queue := decode[api.Page[model.QueueEntry]](t, r.request("GET", "queue", ""), 200).Items
	if len(queue) != 11 || slices.ContainsFunc(queue, func(e *model.QueueEntry) bool { return e.Gang != id }) {
		t.Errorf("the queue is %+v", queue)
	}
	r.request("DELETE", "instances/train", "")
	decode[api.Page[model.Instance]](t, r.request("GET", "instances", ""), 200)
}

func TestWholeGang(t *testing.T) {
	r := newRig(t)
	first := decode[model.Instance](t, r.request("POST", "instances", gangRequest), 201)
	read := r.request("GET", "instances/train", "")
	gang := decode[model.Instance](t, read, 200)
	if gang.ID != first.ID || gang.Name != "train" || len(gang.GangRanks) != 11 || gang.GangRanks[10].Name != "train-10" {
		t.Errorf("the gang is %+v", gang)
	}
	page := decode[api.Page[model.Instance]](t, r.request("GET", "instances?array=train&limit=9", ""), 200)
	rest := decode[api.Page[model.Instance]](t, r.request("GET", "instances?array=train&cursor="+page.NextCursor, ""), 200).Items
	if len(rest) != 2 || rest[0].Name != "train-9" || rest[1].Name != "train-10" {
		t.Errorf("the second page of the members is %+v", rest)
	}
	wantProblem(t, r.request("GET", "instances/train/logs", ""), 409, model.CodeConflict, "train is a gang", "berth logs train-0")
	if got := decode[model.InstanceEndpoints](t, r.request("GET", "instances/train/access", ""), 200); got.Instance != gang.GangRanks[0].ID {
		t.Errorf("the ways into the gang lead to %s", got.Name)
	}

	changed := strings.Replace(string(read.Body), `"description":""`, `"description":"all"`, 1)
	answer := r.request("PATCH", "instances/train", changed, "If-Match", read.Header.Get("ETag"))
	if got := decode[model.Instance](t, answer, 200); got.ID != gang.ID || got.Description != "all" {
		t.Errorf("an answer that is sent back with a description gives %+v", got)
	}
	decode[model.Instance](t, r.request("POST", "instances/train-7/stop", ""), 200)
	wantProblem(t, r.request("DELETE", "instances/train", "", "If-Match", answer.Header.Get("ETag")), 412, model.CodeVersionMismatch)

	wantProblem(t, r.request("DELETE", "instances/train-0", ""), 409, model.CodeConflict, "whole job (train)")
	if got := decode[model.Instance](t, r.request("DELETE", "instances/train", ""), 200); got.Status != model.StatusDeleted || got.ID != gang.ID {
		t.Errorf("the deleted gang is %+v", got)
	}
	if left := decode[api.Page[model.Instance]](t, r.request("GET", "instances", ""), 200).Items; len(left) != 0 {
		t.Errorf("%d members are left", len(left))
	}
}

// TestGangNetwork explains a gang on two hosts, of which one has a faster interface.
func TestGangNetwork(t *testing.T) {
	r := newRig(t)
	r.join("n2", "host2")
	slow := model.NetworkInterface{Name: "eth0", Address: "10.0.0.2", SpeedMbit: 1000, MTU: 1500}
	first, second := r.View().Node(nodeID).Facts, r.View().Node(nodeID).Facts
	first.GangAddress = "10.0.0.1"
	second.Name, second.GangAddress, second.GangInterface = "host2", slow.Address, slow
	second.FasterInterface = model.NetworkInterface{Name: "ib0", Address: "10.1.0.2", SpeedMbit: 100000, MTU: 4092}
	r.Report(model.Report{Facts: &first})
	r.As(model.RoleNode, "n2", &state.Report{Report: model.Report{Node: "n2", Facts: &second,
		Ready: &model.Readiness{Ready: true}, Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: 1}}})
	decode[model.Instance](t, r.request("POST", "instances", strings.Replace(gangRequest, "11", "3", 1)), 201)
	explain := func() *model.GangNetwork {
		return decode[model.Explanation](t, r.request("GET", "instances/train/explain", ""), 200).Network
	}
	if network := explain(); network != nil {
		t.Errorf("a waiting gang has the network %+v", network)
	}
	place := &state.PlaceRuns{}
	for rank, m := range decode[model.Instance](t, r.request("GET", "instances/train", ""), 200).GangRanks {
		place.Placements = append(place.Placements, state.Placement{Run: m.LatestRun.ID, Suggestion: state.Suggestion{Node: []string{nodeID, "n2", "n2"}[rank]}})
	}
	r.As(model.RoleSystem, "leader", place)
	want := []model.RankAddress{{Name: "train-0", NodeName: "host1", Address: "10.0.0.1"},
		{Name: "train-1", NodeName: "host2", Address: slow.Address, Interface: slow}, {Name: "train-2", NodeName: "host2", Address: slow.Address, Interface: slow}}
	got := explain()
	if got == nil || got.Summary != "VXLAN over UDP between 2 nodes" ||
		!slices.Equal(got.Ranks, want) || len(got.Warnings) != 1 || !strings.Contains(got.Warnings[0], "ib0") {
		t.Errorf("the network is %+v: %s", got, r.request("GET", "instances/train", "").Body)
	}
}

// TestGangWithRDMA checks that the explanation names RDMA, and that a node hides the list of trusted workspaces.
func TestGangWithRDMA(t *testing.T) {
	r := newRig(t)
	facts := r.View().Node(nodeID).Facts
	facts.RDMA.Link = model.RDMAInfiniBand
	r.Report(model.Report{Facts: &facts, RDMAWorkspaces: []string{"default", "other-tenant"}})
	decode[model.Instance](t, r.request("POST", "instances", strings.Replace(gangRequest, "11", "2", 1)), 201)
	place := &state.PlaceRuns{}
	for _, m := range decode[model.Instance](t, r.request("GET", "instances/train", ""), 200).GangRanks {
		place.Placements = append(place.Placements, state.Placement{Run: m.LatestRun.ID, Suggestion: state.Suggestion{Node: nodeID}})
	}
	r.As(model.RoleSystem, "leader", place)
	got := decode[model.Explanation](t, r.request("GET", "instances/train/explain", ""), 200).Network
	if got == nil || !strings.HasSuffix(got.Summary, "RDMA is also available over InfiniBand") {
		t.Errorf("the network is %+v", got)
	}
	if node := string(r.request("GET", "nodes/"+nodeID, "").Body); !strings.Contains(node, "InfiniBand") || strings.Contains(node, "other-tenant") {
		t.Errorf("the node is %s", node)
	}
}
