package server

import (
	"fmt"
	"strings"
	"testing"

	"berth/api"
	"berth/model"
)

// TestArrayOfOtherMember sends requests about anna's array as eve: about the array, a member in the queue, a cancelled
// member, and a member that has no row yet.
func TestArrayOfOtherMember(t *testing.T) {
	r := newRig(t)
	anna, eve := r.twoMembers()
	const body = `{"name":"s","kind":"job","template":{"name":"demo"},"job_array":{"indexes":"0-11%2","sweep":[{"name":"data","values":["patients"]}]}}`
	array := decode[model.Instance](t, r.requestAs(anna, "POST", "instances", body), 201)
	decode[model.Instance](t, r.requestAs(anna, "POST", "instances/s_0/stop", ""), 200)
	for _, name := range []string{"s", "s_0", "s_1", "s_11"} {
		for _, request := range []string{"GET %s/logs", "GET %s/access", "GET %s/files?path=/", "POST %s/start", "POST %s/stop", "POST %s/restart", "DELETE %s"} {
			method, path, _ := strings.Cut(fmt.Sprintf(request, name), " ")
			wantProblem(t, r.requestAs(eve, method, "instances/"+path, ""), 403, model.CodeDenied, "belongs to anna")
		}
		for _, path := range []string{"instances/" + name, "instances/" + name + "/runs", "instances/" + name + "/explain", "instances?array=s", "instances?array=*", "runs", "events"} {
			if a := r.requestAs(eve, "GET", path, ""); a.Status != 200 || strings.Contains(string(a.Body), "patients") {
				t.Errorf("GET %s shows another member: %d %s", path, a.Status, a.Body)
			}
		}
	}

	page := decode[api.Page[model.Instance]](t, r.requestAs(anna, "GET", "instances?array=s&limit=10", ""), 200)
	rest := decode[api.Page[model.Instance]](t, r.requestAs(anna, "GET", "instances?array=s&cursor="+page.NextCursor, ""), 200).Items
	if len(rest) != 2 || rest[0].Name != "s_10" || rest[0].Array != array.ID || rest[0].Values["data"] != "patients" {
		t.Errorf("the second page of the members is %+v", rest)
	}
	if all := decode[api.Page[model.Instance]](t, r.requestAs(anna, "GET", "instances", ""), 200).Items; len(all) != 1 {
		t.Errorf("the list has %d rows", len(all))
	}
	read := r.requestAs(anna, "GET", "instances/s", "")
	changed := strings.Replace(string(read.Body), "{", `{"budget_micro_usd":5,`, 1)
	if got := decode[model.Instance](t, r.requestAs(anna, "PATCH", "instances/s", changed), 200); got.Budget == nil || *got.Budget != 5 {
		t.Errorf("an answer that is sent back with a budget gives %+v", got)
	}
}
