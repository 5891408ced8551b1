package dialects_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	goruntime "runtime"
	"strings"
	"testing"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/api/apitest"
	"berth/model"
)

// These tests repeat what Pikarc's SDK does in test/e2e.TestPikarcSDK, without needing the SDK.

const modelCall = `{"type":"MODEL_CALL","sequence":1}`

// padded replaces the word PAD in a body, so that the body has exactly size bytes.
func padded(body string, size int) string {
	return strings.Replace(body, "PAD", strings.Repeat("x", size-len(body)+len("PAD")), 1)
}

// requestWithKey sends a request with an API key, so that rate limits apply.
func (r *rig) requestWithKey(key, method, path, body string, header ...string) testResponse {
	header = append(header, "Authorization", "Bearer "+key)
	return apitest.Request(r.T.Context(), r.api.Handler(), method, path, body, header...)
}

// limitedKey returns a key that can send ten requests. The clock stands still, so it never earns more.
func (r *rig) limitedKey() string {
	now := time.Now()
	r.now = func() time.Time { return now }
	r.api.Gate.SetRequestsPerSecond(1)

	return decode[model.IssuedKey](r.T, r.request("POST", "keys", `{"kind":"admin"}`), 201).Secret
}

func wantStatus(t *testing.T, what string, got testResponse, want int) {
	t.Helper()
	if got.Status != want {
		t.Errorf("%s: status %d, want %d: %s", what, got.Status, want, got.Body)
	}
}

func TestPolicyEveryStatusFreesTheSlot(t *testing.T) {
	r := newRig(t)
	r.request("PATCH", "/v1/workspace/", `{"max_concurrent_runs":1}`)

	for sent, want := range map[string]string{"COMPLETED": "COMPLETED", "FAILED": "FAILED", "BLOCKED": "FAILED"} {
		id := r.startExternalRun(`{}`)
		end := r.request("POST", "/v1/runs/"+id+"/end", `{"status":"`+sent+`"}`)
		contains(t, end, `{"status":"`+want+`"}`)
	}
}

func TestPolicyClientHangsUp(t *testing.T) {
	r := newRig(t)
	ctx, cancel := context.WithCancel(access.WithPrincipal(t.Context(), adminPrincipal))
	cancel()

	id := r.created(apitest.Request(ctx, r.api.Handler(), "POST", "/v1/runs/", `{}`))
	if phase := r.View().Run(id).Phase; phase != model.PhaseFailed {
		t.Errorf("a run whose client has hung up is %s", phase)
	}

	id = r.created(apitest.Request(ctx, r.api.Handler(), "POST", "/v1/runs/", `{}`, "Idempotency-Key", "k"))
	if phase := r.View().Run(id).Phase; phase != model.PhaseRunning {
		t.Errorf("a run that a retry can recover is %s", phase)
	}
}

// The SDK never reports a call that the app has canceled, for example after a timeout.
func TestPolicyCanceledCallsExpire(t *testing.T) {
	r := newRig(t)
	r.now = func() time.Time { return r.At }
	steps := "/v1/runs/" + r.startExternalRun(`{}`) + "/steps"
	oldest := r.created(r.request("POST", steps, modelCall))
	startedAt := r.At

	var newest string
	for range model.MaxOpenSteps - 1 {
		newest = r.created(r.request("POST", steps, modelCall))
	}

	r.At = startedAt.Add(model.StepReservation - 2*time.Second)
	wantStatus(t, "a step just within the hour", r.request("POST", steps, modelCall), 409)

	r.At = startedAt.Add(model.StepReservation)
	wantStatus(t, "a step after an hour", r.request("POST", steps, modelCall), 201)
	wantStatus(t, "a report of the oldest step", r.request("PATCH", steps+"/"+oldest, `{}`), 404)
	wantStatus(t, "a report of a newer step", r.request("PATCH", steps+"/"+newest, `{}`), 200)
}

func TestPolicyRateLimitedClientCanFinish(t *testing.T) {
	r := newRig(t)
	key := r.limitedKey()
	run := "/v1/runs/" + r.created(r.requestWithKey(key, "POST", "/v1/runs/", `{}`))

	// Large prompts count as one request each.
	var steps []string
	for range 9 {
		body := padded(`{"type":"MODEL_CALL","sequence":1,"input_data":{"prompt":"PAD"}}`, api.MaxBody)
		steps = append(steps, r.created(r.requestWithKey(key, "POST", run+"/steps", body)))
	}
	wantStatus(t, "one step too many", r.requestWithKey(key, "POST", run+"/steps", modelCall), 429)

	for _, step := range steps {
		wantStatus(t, "end of a step", r.requestWithKey(key, "PATCH", run+"/steps/"+step, `{"cost_usd":1}`), 200)
	}
	wantStatus(t, "end of the run", r.requestWithKey(key, "POST", run+"/end", `{"status":"FAILED"}`), 200)
	wantStatus(t, "one end too many", r.requestWithKey(key, "POST", run+"/end", `{"status":"FAILED"}`), 429)
}

func TestPolicyBodyLimits(t *testing.T) {
	r := newRig(t)
	run := "/v1/runs/" + r.startExternalRun(`{}`)
	step := r.created(r.request("POST", run+"/steps", modelCall))
	const prompt = `{"type":"MODEL_CALL","input_data":{"prompt":"PAD"},"sequence":1}`

	for _, c := range []struct {
		method, path, body string
		size, status       int
	}{
		{"POST", run + "/steps", prompt, api.MaxBodyWithDiscarded, 201},
		{"POST", run + "/steps", prompt, api.MaxBodyWithDiscarded + 1, 413},
		{"POST", "/v1/runs/", `{"metadata":{"a":"PAD"}}`, 2 * api.MaxBody, 201},
		{"POST", "/w/default/v1/runs", `{"metadata":{"a":"PAD"}}`, 2 * api.MaxBody, 201},
		{"PATCH", run + "/steps/" + step, `{"output_data":"PAD"}`, 2 * api.MaxBody, 200},
		{"POST", "/v1/runs/", `{"other":"PAD"}`, api.MaxBody, 201},
		{"POST", "/v1/runs/", `{"other":"PAD"}`, api.MaxBody + 1, 413},
		{"POST", "/v1/runs/", `{"other":{"metadata":"PAD"}}`, 2 * api.MaxBody, 413},
		{"PATCH", "/v1/workspace/", `{"metadata":{"a":"PAD"}}`, api.MaxBody + 1, 413},
	} {
		what := fmt.Sprintf("%s %s %s with %d bytes", c.method, c.path, c.body, c.size)
		got := apitest.Request(access.WithPrincipal(t.Context(), adminPrincipal), r.api.Handler(), c.method, c.path, padded(c.body, c.size))
		wantStatus(t, what, got, c.status)
	}
}

func TestPolicyDiscardedFieldsLeaveTheRestIntact(t *testing.T) {
	r := newRig(t)
	deep := strings.Repeat("[", 2*model.MaxJSONDepth) + strings.Repeat("]", 2*model.MaxJSONDepth)

	for _, value := range []string{`null`, `{}`, `"}"`, `"\\"`, `"\",\"user_id\":\"bob"`, `[{"a":"]}\""},1]`, `{"user_id":"bob"}`, deep} {
		id := r.startExternalRun(`{"a":"metadata", "output_data" : ` + value + ` ,"user_id":"error","error":` + value + `}`)
		if user := r.View().Run(id).User; user != "error" {
			t.Errorf("after the value %s, the user is %q", value, user)
		}
	}
	for _, body := range []string{`{"metadata":{"a":1}`, `{"metadata":"a}`, `{"metadata":}`, `{"metadata":{}{}}`, `{"metadata":{]}`} {
		wantStatus(t, body, r.request("POST", "/v1/runs/", body), 400)
	}
}

func TestPolicyLargeBodyIsNotBuffered(t *testing.T) {
	r := newRig(t)
	key := r.limitedKey()
	body := padded(`{"metadata":{"photo":"PAD"}}`, 16*api.MaxBody)
	send := func(key string) (status, unread int) {
		content := strings.NewReader(body)
		req := httptest.NewRequest(http.MethodPost, "http://berthd/v1/runs/", content)
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set("Authorization", "Bearer "+key)
		req.Header.Set("Idempotency-Key", "k")
		w := httptest.NewRecorder()
		r.api.Handler().ServeHTTP(w, req)
		return w.Code, content.Len()
	}

	if status, unread := send("wrong"); status != 401 || unread != len(body) {
		t.Errorf("with a wrong key: status %d after reading %d bytes", status, len(body)-unread)
	}

	var before, after goruntime.MemStats
	goruntime.ReadMemStats(&before)
	status, _ := send(key)
	goruntime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; status != 201 || allocated > 4*api.MaxBody {
		t.Errorf("status %d after allocating %d bytes", status, allocated)
	}
}

func TestPolicyCompressedBodyCountsInFull(t *testing.T) {
	r := newRig(t)
	key := r.limitedKey()
	compress := func(size int) string {
		var out bytes.Buffer
		w := gzip.NewWriter(&out)
		if _, err := io.WriteString(w, padded(`{"metadata":{"a":"PAD"}}`, size)); err != nil {
			t.Fatal(err)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		return out.String()
	}

	wantStatus(t, "within the limit", r.request("POST", "/v1/runs/", compress(2*api.MaxBody), "Content-Encoding", "gzip"), 201)

	bomb := compress(api.MaxBodyWithDiscarded + 1)
	wantStatus(t, "over the limit", r.requestWithKey(key, "POST", "/v1/runs/", bomb, "Content-Encoding", "gzip"), 413)
	wantStatus(t, "the next request", r.requestWithKey(key, "POST", "/v1/runs/", `{}`), 429)
}

// If one of several parallel calls raises an exception, the SDK ends the run. The other calls report their costs later.
func TestPolicyCallsFinishAfterTheRun(t *testing.T) {
	r := newRig(t)
	r.now = func() time.Time { return r.At }
	r.request("PATCH", "/v1/workspace/", `{"max_concurrent_runs":1,"daily_budget_usd":3}`)
	run := "/v1/runs/" + r.startExternalRun(`{}`)
	first := run + "/steps/" + r.created(r.request("POST", run+"/steps", modelCall))
	second := run + "/steps/" + r.created(r.request("POST", run+"/steps", modelCall))
	wantStatus(t, "end of the run", r.request("POST", run+"/end", `{"status":"FAILED"}`), 200)

	// The ended run has given up its slot, and can't make new calls.
	next := "/v1/runs/" + r.startExternalRun(`{}`)
	contains(t, r.request("GET", next, ""), `{"status":"RUNNING"}`)
	contains(t, r.request("POST", run+"/steps", modelCall), `{"status":"BLOCKED"}`)

	wantStatus(t, "a late report", r.request("PATCH", first, `{"cost_usd":1}`), 200)
	wantStatus(t, "the same report again", r.request("PATCH", first, `{"cost_usd":1}`), 404)
	contains(t, r.request("GET", run, ""), `{"status":"FAILED","total_usd":1}`)

	wantStatus(t, "the last report", r.request("PATCH", second, `{"cost_usd":2}`), 200)
	wantStatus(t, "the last report again", r.request("PATCH", second, `{"cost_usd":2}`), 409)
	contains(t, r.request("GET", run, ""), `{"status":"FAILED","total_usd":3}`)
	contains(t, r.request("GET", "/v1/usage/summary", ""), `{"today":{"total_usd":3,"total_tokens":0,"run_count":2}}`)

	// The late reports have used up the budget.
	contains(t, r.request("POST", next+"/steps", modelCall), `{"status":"BLOCKED"}`)
}
