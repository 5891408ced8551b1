package server

import (
	"strings"
	"testing"

	"berth/api"
	"berth/api/access"
	"berth/model"
)

// TestCheck checks that POST /check gives the answers of the real requests, in order, and changes nothing
// but the audit log.
func TestCheck(t *testing.T) {
	r := newRig(t)
	decode[model.Template](t, r.request("POST", "templates", `{"name":"home","image":"demo"}`), 201)
	for _, user := range []string{"anna", "eve"} {
		decode[model.Member](t, r.request("POST", "workspaces/default/members", `{"user":"`+user+`"}`), 201)
	}
	anna := access.Principal{User: "anna", Role: model.RoleMember}
	eve := access.Principal{User: "eve", Role: model.RoleMember}
	for _, name := range []string{"one", "two"} {
		body := `{"name":"` + name + `","template":{"name":"home"},"start":false}`
		decode[model.Instance](t, r.requestAs(anna, "POST", "instances", body), 201)
	}

	check := func(by access.Principal, requests ...string) testResponse {
		return r.requestAs(by, "POST", "check", `{"requests":[`+strings.Join(requests, ",")+`]}`)
	}
	start := func(ref string) string { return `{"method":"POST","path":"/instances/` + ref + `/start"}` }
	rename := func(ref string) string {
		return `{"method":"PATCH","path":"/instances/` + ref + `","body":{"name":"new"}}`
	}

	index := r.View().Index()
	for _, c := range []struct {
		by       access.Principal
		requests []string
		want     model.Code
	}{
		{anna, []string{start("one"), start("two")}, ""},
		{anna, []string{start("one"), start("typo")}, model.CodeNotFound},
		{anna, []string{rename("one")}, ""},
		{anna, []string{rename("one"), rename("two")}, model.CodeExists},
		{eve, []string{start("anna%2Fone")}, model.CodeDenied},
	} {
		var got model.Code
		if refusal := decode[api.CheckResult](t, check(c.by, c.requests...), 200).Refusal; refusal != nil {
			got = refusal.Code
		}
		if got != c.want {
			t.Errorf("%s checks %s: refusal %q, want %q", c.by.User, c.requests, got, c.want)
		}
	}

	// Other routes could read or change something.
	for _, request := range []string{
		`{"method":"DELETE","path":"/instances/one"}`,
		`{"method":"GET","path":"/instances/one"}`,
		`{"method":"POST","path":"/check"}`,
		`{"method":"POST","path":"/instances/two/../one/start"}`,
	} {
		wantProblem(t, check(anna, request), 422, model.CodeInvalid, "can't check")
	}

	// The only entry is the audit record of the denied request.
	if now := r.View().Index(); now != index+1 {
		t.Errorf("the checks moved the state from index %d to %d", index, now)
	}
	records := decode[api.Page[model.AuditRecord]](t, r.request("GET", "audit?actor=eve", ""), 200).Items
	if len(records) != 1 || records[0].Action != "start_instance" || records[0].Result != string(model.CodeDenied) {
		t.Errorf("eve has the audit records %+v", records)
	}
}
