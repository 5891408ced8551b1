package dialects_test

import (
	"encoding/json"
	"net/url"
	"strings"
	"testing"

	"berth/api/apitest"
	"berth/api/dialects/boltz"
	"berth/api/dialects/policy"
)

// fuzzRig returns a function that gives each call of a fuzz target a rig.
func fuzzRig(f *testing.F, prepare ...func(*rig)) func(*testing.T) *rig {
	newPrepared := func(t testing.TB) *rig {
		r := newRig(t)
		for _, p := range prepare {
			p(r)
		}
		return r
	}
	return apitest.FuzzFixture(f, newPrepared, func(r *rig) *apitest.Cluster { return r.Cluster })
}

// answers sends one of the requests. The response must not have status 5xx. Errors must have
// the dialect's format, and other bodies must be JSON.
func answers[E any](r *rig, body []byte, which byte, requests ...string) {
	r.T.Helper()
	method, path, _ := strings.Cut(requests[int(which)%len(requests)], " ")
	if method == "GET" {
		body = nil
	}
	a := r.request(method, path, string(body))
	switch {
	case a.Status >= 500:
		r.T.Errorf("%s %s %q: %d %s", method, path, body, a.Status, a.Body)
	case a.Status >= 400:
		decode[E](r.T, a, a.Status)
	case a.Status < 300 && a.Status != 204 && !json.Valid(a.Body):
		r.T.Errorf("%s %s %q: %s", method, path, body, a.Body)
	}
}

func FuzzBoltz(f *testing.F) {
	const first = "01980000-0000-7000-8000-000000000002"
	for _, body := range []string{
		`{}`, `{"name":null}`, `{"name":"a","data_retention":{"unit":"days","value":14}}`, `{"data_retention":null,"spending_limit":null}`, `[`, "\x00",
		`{"type":"lifetime","limit":{"amount":9007199254740991,"currency":"MILLI_USD"}}`, `{"type":"lifetime","limit":{"amount":1e3,"currency":"MILLI_USD"}}`,
		`{"spending_limit":{"type":"lifetime","limit":{"amount":1,"currency":"MILLI_USD"}}}`,
		`{"name":"a","allowed_ips":["::ffff:10.0.0.1","fe80::1%a","10.0.0.1/7"],"expires_in_days":1,"mode":"test","workspace_id":"` + first + `"}`,
	} {
		for which := range byte(11) {
			f.Add(which, []byte(body), first, "100", "", "", "")
		}
	}
	f.Add(byte(0), []byte(`{}`), "..", "1", first, first, "d")
	f.Add(byte(0), []byte(`{}`), "default", "0", "x", "urn:uuid:"+first, "\xff")
	f.Add(byte(10), []byte{}, "", "1", "2026-01-01T00:00:00Z", "2026-01-09T00:00:00Z", "HOUR")
	f.Add(byte(10), []byte{}, first, "1", "9999-01-01T00:00:00Z", "9999-12-31T23:59:59Z", "DAY")
	rig := fuzzRig(f)
	f.Fuzz(func(t *testing.T, which byte, body []byte, id, limit, after, before, name string) {
		query := url.Values{"limit": {limit}, "after_id": {after}, "before_id": {before}, "name": {name}}
		one := boltzBase + "/" + url.PathEscape(id)
		usage := url.Values{"starting_at": {after}, "ending_at": {before}, "window_size": {name}, "workspace_ids[]": {id}, "page": {id}, "limit": {limit}}
		answers[boltz.Error](rig(t), body, which, "GET "+boltzBase+"?"+query.Encode(), "POST "+boltzBase, "GET "+one, "POST "+one,
			"PUT "+one+"/spending-limit", "GET "+one+"/spending-limit", "POST "+one+"/archive", "POST "+boltzKeys, "GET "+boltzKeys+"?"+query.Encode(),
			"POST "+boltzKeys+"/"+url.PathEscape(id)+"/revoke", "GET /compute/v1/admin/usage?"+usage.Encode())
	})
}

func FuzzPolicy(f *testing.F) {
	for _, body := range []string{
		`{}`, `{"name":"a","daily_budget_usd":200.0,"user_daily_budget_usd":null,"max_concurrent_runs":20}`, `{"daily_budget_usd":1E-6}`,
		`{"daily_budget_usd":1e999999999}`,
		`{"daily_budget_usd":0e-99999999999999999999}`,
		`{"daily_budget_usd":0.0000010000}`, `{"active":true}`, `{"active":false}`,
		`{"user_id":"ann","metadata":{"a":[null]}}`, `{"status":"COMPLETED"}`, `[`, "\x00",
	} {
		for which := range byte(7) {
			f.Add(which, []byte(body), "01980000-0000-7000-800d-000000000005")
		}
	}
	f.Add(byte(4), []byte(`{}`), "../..")
	rig := fuzzRig(f)
	f.Fuzz(func(t *testing.T, which byte, body []byte, id string) {
		one := "/v1/runs/" + url.PathEscape(id)
		answers[policy.Error](rig(t), body, which, "PATCH /v1/workspace/", "GET /v1/workspace/", "POST /v1/workspace/kill-switch", "POST /v1/runs/",
			"GET "+one, "POST "+one+"/end", "GET /v1/usage/summary")
	})
}

// crudRefusal fits both error formats of the dialect.
type crudRefusal struct {
	Detail json.RawMessage `json:"detail"`
}

func FuzzCRUD(f *testing.F) {
	const first = "01980000-0000-7000-8000-000000000002"
	for _, body := range []string{
		`{}`, `{"name":"My Team","slug":"my-team","description":null,"settings":{"theme":"dark"}}`, `{"name":null,"settings":{"a":[1e400,null]}}`, `[`, "\x00",
		`{"user_id":"a/b","role":"owner"}`, `{"user_id":"..","role":null}`, `{"title":"Backend API","icon":"\u0000","status":"active"}`,
	} {
		for which := range byte(30) {
			f.Add(which, []byte(body), first, "a/b", "10", "0")
		}
	}
	f.Add(byte(0), []byte(`{}`), "../..", "..", "101", "-1")
	f.Add(byte(0), []byte(`{}`), "default/projects/", "\xff", "1e1", "9223372036854775808")
	rig := fuzzRig(f)
	f.Fuzz(func(t *testing.T, which byte, body []byte, path, name, limit, offset string) {
		query := "?" + url.Values{"limit": {limit}, "offset": {offset}, name: {path}}.Encode()
		one := crudBase + "/" + (&url.URL{Path: path}).EscapedPath()
		requests := []string{"GET " + crudBase + query, "POST " + crudBase}
		for _, below := range []string{"", "/activity", "/members", "/members/" + url.PathEscape(name),
			"/projects/", "/projects/" + url.PathEscape(name), "/projects/" + url.PathEscape(name) + "/stats"} {
			requests = append(requests, "GET "+one+below+query, "POST "+one+below, "PATCH "+one+below, "DELETE "+one+below)
		}
		answers[crudRefusal](rig(t), body, which, requests...)
	})
}
