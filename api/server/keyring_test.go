package server

import (
	"archive/tar"
	"context"
	"io"
	"strings"
	"testing"

	"berth/api"
	"berth/api/access"
	"berth/api/apitest"
	"berth/model"
)

func TestStoredAnswerWithNewKey(t *testing.T) {
	r := newRig(t)
	ask := func(idempotencyKey string) testResponse {
		return r.request("POST", "keys", `{"kind":"admin"}`, "Idempotency-Key", idempotencyKey)
	}
	old := decode[model.IssuedKey](t, ask("old"), 201)
	r.SetKeys("k1", "k2")
	if again := decode[model.IssuedKey](t, ask("old"), 201); again.Secret != old.Secret {
		t.Error("the repeated request got another secret")
	}
	decode[model.IssuedKey](t, ask("new"), 201)
	r.SetKeys("k2")
	decode[model.IssuedKey](t, ask("new"), 201)
	wantProblem(t, ask("old"), 422, model.CodeIdempotencyKeyReused, `key "k1" isn't in secret.key`)
}

func TestTargetFingerprintWithNewKey(t *testing.T) {
	r := newRig(t)
	add := func(path string) string {
		return decode[model.AddedTarget](t, r.request("POST", "notification-targets", `{"url":"https://example.org/`+path+`"}`), 201).ID
	}
	old := add("old")
	r.SetKeys("k1", "k2")
	if add("old") != old {
		t.Error("the same URL added a second target")
	}
	id := add("new")
	if fresh := r.View().Target(id); fresh.ID == old || !strings.HasPrefix(fresh.Fingerprint, "k2_") {
		t.Errorf("another URL gave %+v", fresh)
	}
}

func TestRunTokenWithNewKey(t *testing.T) {
	r := newReaderRig(t)
	run := r.run("job", `"kind":"job","results_access":"members","api":"jobs"`)
	use := func(token string) testResponse {
		return apitest.Request(access.WithRun(t.Context(), run), r.api.Handler(), "GET", api.BasePath+"/instances", "", "Authorization", "Bearer "+token)
	}
	old := model.RunToken(r, run).Reveal()
	r.SetKeys("k1", "k2")
	fresh := model.RunToken(r, run).Reveal()
	if a, b := use(old), use(fresh); a.Status != 200 || b.Status != 200 || !strings.HasPrefix(fresh, "berth_run_k2_") {
		t.Errorf("%s: %s, %s: %s", old, a.Body, fresh, b.Body)
	}
	wantProblem(t, use(model.RunToken(r, "other").Reveal()), 401, model.CodeUnauthorized, "its own container")

	text := "tokens " + old + " " + fresh
	r.agent.logs = func(_ context.Context, _ string, _ model.LogSpec, w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	}
	r.agent.copyFrom = func(_ string, w io.Writer) error {
		out := tar.NewWriter(w)
		_ = out.WriteHeader(&tar.Header{Name: "results/env", Size: int64(len(text))})
		_, _ = io.WriteString(out, text)
		return out.Close()
	}
	for _, path := range []string{"logs", "results"} {
		got := string(r.requestAs(r.eve, "GET", "instances/anna%2Fjob/"+path, "").Body)
		if !strings.Contains(got, "tokens ") || strings.Contains(got, old) || strings.Contains(got, fresh) {
			t.Errorf("a reader's %s: %q", path, got)
		}
	}

	r.SetKeys("k2")
	wantProblem(t, use(old), 401, model.CodeUnauthorized, `key "k1" isn't in secret.key`)
}
