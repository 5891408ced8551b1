package server

import (
	"strings"
	"testing"

	"berth/api"
	"berth/model"
	"berth/test/support/tier"
)

// TestSharesOfOthers checks that members see the shares that their workspaces may use, and neither paths nor
// other workspaces.
func TestSharesOfOthers(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	r.team("vision")
	r.team("audio")
	decode[model.Member](t, r.request("POST", "workspaces/vision/members", `{"user":"anna"}`), 201)
	r.Report(model.Report{Shares: &[]model.Share{
		{Name: "public", Path: "/srv/public"}, {Name: "faces", Path: "/srv/faces", Workspaces: []string{"vision", "robots"}},
		{Name: "voices", Path: "/srv/voices", Workspaces: []string{"audio"}},
	}})
	for user, want := range map[string]string{"anna": "faces public", "nobody": "public"} {
		answer := r.requestAs(memberPrincipal(user), "GET", "shares", "")
		var names []string
		for _, s := range decode[api.Page[model.ShareOnNode]](t, answer, 200).Items {
			names = append(names, s.Name)
		}
		if got := strings.Join(names, " "); got != want || strings.Contains(string(answer.Body), "/srv") || strings.Contains(string(answer.Body), "robots") {
			t.Errorf("%s sees %s, want %s: %s", user, got, want, answer.Body)
		}
	}
	if all := decode[api.Page[model.ShareOnNode]](t, r.request("GET", "shares", ""), 200); len(all.Items) != 3 || all.Items[0].Path != "/srv/faces" {
		t.Errorf("a cluster admin sees %+v", all)
	}
	if answer := r.request("GET", "nodes", ""); strings.Contains(string(answer.Body), "/srv") {
		t.Errorf("the list of nodes has the shares: %s", answer.Body)
	}
}
