package dialects_test

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"berth/api"
	"berth/api/apitest"
	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

// The tests of this file send the requests of all five APIs with If-Match and with Idempotency-Key.

// changingRoutes calls visit for each route that isn't a GET, with a valid request for an object of "ours".
func (w *tenants) changingRoutes(visit func(route, method, path, body string)) {
	for _, route := range routesOf(w.T.(*testing.T), w.rig) {
		if path, method, _ := strings.Cut(route, " "); method != "GET" {
			body := strings.NewReplacer("CLUSTER", w.View().Cluster().ID, "USER", w.ids["user"]).Replace(bodyOf(route))
			w.Restore(w.saved)
			visit(route, method, w.path(path, true)+authorityQueries[path], body)
		}
	}
}

// send sends a request as a cluster admin in the workspace "ours".
func (w *tenants) send(method, path, body string, header ...string) testResponse {
	return w.request(method, path, body, append(header, "X-Berth-Workspace", marker)...)
}

// lastEvent returns the id of the latest event. Every change has an event.
func (w *tenants) lastEvent() (id string) {
	events, _ := w.View().Events("")
	for e := range events {
		id = e.ID
	}
	return id
}

// addObjects adds the objects that newTenants lacks, so that more routes succeed.
func (w *tenants) addObjects() {
	w.ids["name"] = "own"
	w.send("PUT", "templates/own", `{"name":"own","image":"demo","volume_path":"/data","resources":{"storage_mib":100}}`)
	w.send("PUT", "registries/ghcr.io", `{"username":"u","password":"p"}`)
	w.send("PUT", "workspaces/"+marker+"/secrets/own", `{"value":"v"}`)
	old := decode[model.Instance](w.T, w.send("POST", "instances", `{"name":"old","template":{"name":"own"}}`), 201)
	w.Place(old.Run)
	w.ids["volumes"] = w.View().Instance(old.ID).Volume
	w.send("DELETE", "instances/old", "")
	var saved bytes.Buffer
	if err := w.View().Snapshot().Write(&saved); err != nil {
		w.T.Fatal(err)
	}
	w.saved = saved.Bytes()
}

// TestNoRouteIgnoresIfMatch checks each route with an old ETag, and each route that takes If-Match also with the ETag
// that the refusal names.
func TestNoRouteIgnoresIfMatch(t *testing.T) {
	tier.Invariant(t)
	w := newTenants(t)
	w.addObjects()
	var doc struct {
		Paths map[string]map[string]struct{ Parameters []struct{ Name string } }
	}
	if err := json.Unmarshal(w.request("GET", "/openapi.json", "").Body, &doc); err != nil {
		t.Fatal(err)
	}
	w.changingRoutes(func(route, method, path, body string) {
		if strings.Contains(route, "/templates/") {
			body = strings.Replace(body, "demo", "own", 1)
		}
		outsider := func(header ...string) int {
			return w.rig.requestAs(memberPrincipal("vera"), method, path, body, header...).Status
		}
		before := w.lastEvent()
		stale := w.send(method, path, body, "If-Match", `"999999"`)
		if stale.Status < 400 || w.lastEvent() != before {
			t.Errorf("%s with an old ETag: %d %s", route, stale.Status, stale.Body)
		}
		pattern, _, _ := strings.Cut(route, " ")
		if !slices.ContainsFunc(doc.Paths[pattern][strings.ToLower(method)].Parameters, func(p struct{ Name string }) bool { return p.Name == "If-Match" }) {
			if a := w.send(method, path, body); a.Status < 300 && (stale.Status != 412 || a.Header.Get("ETag") != "" && a.Status != 201) {
				t.Errorf("%s doesn't take If-Match, but answers with status %d and the ETag %q", route, stale.Status, a.Header.Get("ETag"))
			}
			return
		}
		if with, without := outsider("If-Match", `"999999"`), outsider(); with != without {
			t.Errorf("%s: a stranger gets %d with If-Match, and %d without", route, with, without)
		}
		_, tag, _ := strings.Cut(decode[api.Problem](t, stale, stale.Status).Detail, "current ETag is ")
		tag, _, _ = strings.Cut(tag, ")")
		if stale.Status != 412 { // the request fails without If-Match too
			if a := w.send(method, path, body); a.Status != stale.Status {
				t.Errorf("%s: %d with If-Match, %d without", route, stale.Status, a.Status)
			}
			return
		}
		if read := w.send("GET", path, ""); read.Status == 200 && read.Header.Get("ETag") != tag {
			t.Errorf("%s compares with %s, but GET has the ETag %s", route, tag, read.Header.Get("ETag"))
		}
		if a := w.send(method, path, body, "If-Match", tag); a.Status >= 300 {
			t.Errorf("%s with the present ETag %s: %d %s", route, tag, a.Status, a.Body)
		}
	})
}

// TestEveryRouteHeedsIdempotencyKey repeats each successful request, and then sends another request with the same key.
func TestEveryRouteHeedsIdempotencyKey(t *testing.T) {
	w := newTenants(t)
	w.addObjects()
	w.changingRoutes(func(route, method, path, body string) {
		first := w.send(method, path, body, "Idempotency-Key", "k")
		storesNothing := strings.HasSuffix(path, ":dry-run") || strings.HasSuffix(path, "/preview-deletion") ||
			strings.HasSuffix(path, "/images/pull")
		if first.Status >= 300 || storesNothing {
			return
		}
		before := w.lastEvent()
		again := w.send(method, path, body, "Idempotency-Key", "k")
		if again.Status != first.Status || w.lastEvent() != before || !maps.Equal(identityOf(first), identityOf(again)) {
			t.Errorf("%s: first %d %s, then %d %s", route, first.Status, first.Body, again.Status, again.Body)
		}
		if other := w.request(method, path, body, "Idempotency-Key", "k", "X-Berth-Workspace",
			w.ids["workspaces"]); !bytes.Contains(other.Body, []byte("Idempotency-Key")) {
			t.Errorf("%s with a key of another request: %d %s", route, other.Status, other.Body)
		}
	})
}

// identityOf returns the ids and the secrets in a response.
func identityOf(a testResponse) map[string]string {
	var all map[string]json.RawMessage
	_ = json.Unmarshal(a.Body, &all) // a response without content has no fields
	found := map[string]string{}
	for _, name := range []string{"id", "run", "key", "token", "code", "workspace_id", "ssh_key_id"} {
		found[name] = string(all[name])
	}
	return found
}

// TestRepeatedSecrets checks who gets the secret of an earlier request, and that the state doesn't contain the secret.
func TestRepeatedSecrets(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	weaker := decode[model.IssuedKey](t, r.request("POST", "keys", `{"kind":"admin","ttl_seconds":315360000}`), 201)
	r.now = func() time.Time { return r.At }
	for path, field := range map[string]string{"keys": "key", "cluster/tokens": "token", "login-codes": "code"} {
		first := identityOf(r.request("POST", path, `{}`, "Idempotency-Key", "k"))
		var saved bytes.Buffer
		if err := r.View().Snapshot().Write(&saved); err != nil {
			t.Fatal(err)
		}
		secret := strings.Trim(first[field], `"`)
		if bytes.Contains(saved.Bytes(), []byte(secret[max(0, len(secret)-40):])) {
			t.Errorf("the state contains the secret of %s", path)
		}
		other := newRig(t) // another server
		other.Restore(saved.Bytes())
		other.Store.Index, other.At, other.now = r.Store.Index, r.At, r.now
		if again := identityOf(other.request("POST", path, `{}`, "Idempotency-Key", "k")); !maps.Equal(first, again) {
			t.Errorf("%s: first %v, then %v", path, first, again)
		}
		if a := r.request("POST", path, `{}`, "Idempotency-Key", "k", "Authorization", "Bearer "+weaker.Secret); a.Status != 422 ||
			!bytes.Contains(a.Body, []byte("different credentials")) {
			t.Errorf("%s with another credential of the same user: %d %s", path, a.Status, a.Body)
		}
	}
	key := decode[model.IssuedKey](t, r.request("POST", "keys", `{}`, "Idempotency-Key", "k"), 201)
	decode[model.IssuedKey](t, r.request("POST", "keys/"+key.ID+"/rotate", ""), 200)
	if a := r.request("POST", "keys", `{}`, "Idempotency-Key", "k"); a.Status != 409 {
		t.Errorf("after a rotation: %d %s", a.Status, a.Body)
	}
}

// uploadCounter is a node's agent that counts uploads.
type uploadCounter struct {
	model.NodeService
	count int
}

func (u *uploadCounter) StoreUpload(_ context.Context, _ string, archive io.Reader) (model.Upload, error) {
	u.count++
	_, err := io.Copy(io.Discard, archive)
	return model.Upload{ID: strconv.Itoa(u.count)}, err
}

func TestRepeatedUpload(t *testing.T) {
	r, agent := newRig(t), &uploadCounter{}
	r.Agent = agent
	upload := func(content string) testResponse {
		return r.request("POST", "uploads", "\x1f\x8b"+content, "Content-Type", api.BinaryType, "Idempotency-Key", "k")
	}
	first, again := decode[model.Upload](t, upload("one"), 201), decode[model.Upload](t, upload("one"), 201)
	if other := upload("two"); first != again || agent.count != 1 || other.Status != 422 {
		t.Errorf("%+v, then %+v; %d uploads; other files: %d", first, again, agent.count, other.Status)
	}
}

// A step that also renews the lease of its run must not be taken for a repetition of the renewal.
func TestStepAfterRenewal(t *testing.T) {
	r := newRig(t)
	r.now = func() time.Time { return r.At }
	run := r.As(model.RoleClusterAdmin, apitest.Admin, &state.StartExternal{Workspace: r.View().DefaultWorkspace().ID}).Run
	r.At = r.At.Add(12 * time.Hour)
	a := r.request("POST", "/v1/runs/"+run+"/steps", `{"type":"MODEL_CALL","sequence":1}`, "Idempotency-Key", "k")
	step := strings.Trim(identityOf(a)["id"], `"`)
	if end := r.request("PATCH", "/v1/runs/"+run+"/steps/"+step, `{}`); end.Status != 200 {
		t.Errorf("the step %s ends with %d %s", a.Body, end.Status, end.Body)
	}
}

func TestTimesWithOffsets(t *testing.T) {
	r := newRig(t)
	r.Agent = agentWithLogs{}
	r.running("one")
	const utc = `"to_be_deleted_at":"2030-01-02T13:04:05Z"`
	for i, at := range []string{"2030-01-02T13:04:05+00:00", "2030-01-02T18:34:05.000000+05:30", "2030-01-02T05:04:05-08:00"} {
		field, name := `"to_be_deleted_at":"`+at+`"`, strconv.Itoa(i)
		r.request("POST", "/v1/workspaces", `{"name":"e`+name+`","cluster_id":"`+r.View().Cluster().ID+`","template":{"name":"demo"},"resources":{},`+field+`}`)
		for _, a := range []testResponse{
			r.request("POST", "instances", `{"name":"n`+name+`","template":{"name":"demo"},`+field+`}`),
			r.request("PATCH", "instances/one", `{`+field+`}`), r.request("GET", "instances/e"+name, ""),
		} {
			if !bytes.Contains(a.Body, []byte(utc)) {
				t.Errorf("%s: %d %s", at, a.Status, a.Body)
			}
		}
		// The + isn't escaped, so the server reads a blank.
		for _, path := range []string{"instances/one/logs?since=" + at,
			"/compute/v1/admin/usage?window_size=DAY&starting_at=" + at + "&ending_at=2030-01-09T00:00:00+00:00"} {
			if a := r.request("GET", path, ""); a.Status != 200 {
				t.Errorf("%s: %d %s", path, a.Status, a.Body)
			}
		}
	}
}
