package server

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"berth/api/native"
	"berth/model"
	"berth/model/jobmetrics"
	"berth/state"
	"berth/test/support/tier"
)

const sharedJob = `"kind":"job","results_access":"members"`

// leak makes every run show text in its log, its results and its metrics.
func (r *readerRig) leak(text string) {
	r.agent.logs = func(_ context.Context, _ string, _ model.LogSpec, w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	}
	r.agent.copyFrom = func(_ string, w io.Writer) error {
		out := tar.NewWriter(w)
		_ = out.WriteHeader(&tar.Header{Name: "results/config.txt", Size: int64(len(text))})
		_, _ = io.WriteString(out, text)
		return out.Close()
	}
	r.agent.metrics = func(request jobmetrics.Request) (summaries []jobmetrics.Summary, err error) {
		for _, run := range request.Runs {
			summaries = append(summaries, jobmetrics.Summary{
				Run:     run,
				Metrics: []jobmetrics.Metric{{Name: "config", Text: text}, {Name: text, Value: new(0.5)}},
				Files:   []jobmetrics.ResultFile{{Name: text}},
			})
		}
		return summaries, nil
	}
}

// startAgain ends a run of anna's job, and runs the next attempt on the same volume.
func (r *readerRig) startAgain(name, run string) (next string) {
	r.T.Helper()
	r.SetPhase(run, model.PhaseSucceeded, model.ReasonExited)
	next = decode[model.Instance](r.T, r.requestAs(r.anna, "POST", "instances/"+name+"/start", "{}"), 200).Run
	r.Place(next)
	r.SetPhase(next, model.PhaseRunning, "running")
	return next
}

// wantRedacted checks that eve gets a job's log, results and metrics, and that only anna sees secret in them.
func (r *readerRig) wantRedacted(name, secret string) {
	r.T.Helper()
	r.leak("seen " + secret)
	for _, output := range []string{"logs", "results", "metrics"} {
		path := "instances/" + r.anna.User + "%2F" + name + "/" + output
		if body := string(r.requestAs(r.anna, "GET", path, "").Body); !strings.Contains(body, "seen "+secret) {
			r.T.Errorf("the owner's %s lack the secret", output)
		}
		body := strings.ReplaceAll(string(r.requestAs(r.eve, "GET", path, "").Body), "\x00", "")
		if !strings.Contains(body, "seen ") || strings.Contains(body, secret) {
			r.T.Errorf("a reader's %s: %q", output, body)
		}
	}
}

// wantRefused checks that eve gets nothing that a job wrote. job is its owner and name, and run is its latest run.
func (r *readerRig) wantRefused(job, run string) {
	r.T.Helper()
	r.leak("seen hf_token")
	instance := "instances/" + strings.Replace(job, "/", "%2F", 1)
	for _, path := range []string{
		instance + "/logs", instance + "/results", "runs/" + run + "/results", "runs/" + run + "/results/size",
	} {
		wantProblem(r.T, r.requestAs(r.eve, "GET", path, ""), 403, model.CodeDenied, "can't redact")
	}
	body := string(r.requestAs(r.eve, "GET", instance+"/metrics", "").Body)
	if !strings.Contains(body, "can't redact") || strings.Contains(body, "seen") {
		r.T.Errorf("a reader's metrics: %s", body)
	}
}

func TestReadersGetNoVariablesOfEarlierAttempts(t *testing.T) {
	tier.Invariant(t)
	r := newReaderRig(t)
	run := r.run("job", sharedJob+`,"env":[{"name":"HF_TOKEN","value":"firstAAAA1111"}]`)
	r.mustRequestAs(r.anna, "PATCH", "instances/job", `{"env":[{"name":"HF_TOKEN","value":"secondBBBB2222"}]}`)
	run = r.startAgain("job", run)
	r.wantRedacted("job", "firstAAAA1111")
	r.wantRedacted("job", "secondBBBB2222")

	// The search before a transfer looks for the same values.
	r.SetPhase(run, model.PhaseSucceeded, model.ReasonExited)
	r.mustRequestAs(r.anna, "PATCH", "instances/job", `{"description":"firstAAAA1111"}`)
	wantProblem(t, r.request("POST", "instances/anna%2Fjob/transfer", `{"to":"eve"}`), 409, model.CodeConflict, "secret HF_TOKEN")
}

func TestReadersGetNoStoredSecretsOfEarlierAttempts(t *testing.T) {
	tier.Invariant(t)
	r := newReaderRig(t)
	run := r.run("job", sharedJob)
	r.mustRequestAs(r.anna, "PUT", "workspaces/default/secrets/HF", `{"value":"hf_second"}`)
	r.startAgain("job", run)
	r.wantRedacted("job", "hf_token")
	r.wantRedacted("job", "hf_second")
}

func TestReadersGetNoVariablesOfVolumesEarlierJob(t *testing.T) {
	tier.Invariant(t)
	r := newReaderRig(t)
	volume := r.run("first", `"kind":"job","env":[{"name":"HF_TOKEN","value":"firstAAAA1111"}]`)
	r.SetPhase(volume, model.PhaseSucceeded, model.ReasonExited)
	r.mustRequestAs(r.anna, "DELETE", "instances/first", "")
	r.run("heir", sharedJob+`,"volume":"`+volume+`"`)
	r.wantRedacted("heir", "firstAAAA1111")
}

func TestReadersGetNoVariablesFromRestoredBackup(t *testing.T) {
	tier.Invariant(t)
	r := &readerRig{rig: newBackupRig(t), anna: as("bob"), eve: as("eve")}
	r.agent = r.withAgent()
	const first = `{"name":"nb","template":{"name":"kept"},"env":[{"name":"HF_TOKEN","value":"firstAAAA1111"}]}`
	nb := r.runOnce(decode[model.Instance](t, r.requestAs(r.anna, "POST", "instances", first), 201))
	backup := r.completeBackup(nb.Volume)

	body := `{"name":"heir","template":{"name":"kept"},"command":["true"],"volume":"` + backup.ID + `",` + sharedJob + `}`
	run := decode[model.Instance](t, r.requestAs(r.anna, "POST", "instances", body), 201).Run
	r.Place(run)
	r.As(model.RoleSystem, "leader", &state.EndMove{Volume: run, File: r.View().Volume(run).Incoming.File})
	r.SetPhase(run, model.PhaseRunning, "running")
	r.wantRedacted("heir", "firstAAAA1111")
}

func TestReadersAreRefusedOnceSecretIsUnknown(t *testing.T) {
	tier.Invariant(t)
	const secret = "workspaces/default/secrets/HF"
	replace := func(r *readerRig, times int) {
		for i := range times {
			r.mustRequestAs(r.anna, "PUT", secret, fmt.Sprintf(`{"value":"another-%d"}`, i))
		}
	}

	for name, forget := range map[string]func(r *readerRig, run string) (latest string){
		"deleted": func(r *readerRig, run string) string {
			r.mustRequestAs(r.anna, "DELETE", secret, "")
			return run
		},
		"replaced too often": func(r *readerRig, run string) string {
			replace(r, model.MaxEarlierValues+1)
			return run
		},
		"created again for the next attempt": func(r *readerRig, run string) string {
			r.mustRequestAs(r.anna, "DELETE", secret, "")
			r.At = r.At.Add(time.Second)
			replace(r, 2)
			return r.startAgain("job", run)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newReaderRig(t)
			run := forget(r, r.run("job", sharedJob))
			r.wantRefused("anna/job", run)
			if got := r.requestAs(r.anna, "GET", "instances/job/results", "").Body; !bytes.Contains(got, []byte("hf_token")) {
				t.Errorf("the owner's results: %q", got)
			}
		})
	}

	t.Run("owner removed", func(t *testing.T) {
		r := newReaderRig(t)
		run := r.run("job", sharedJob)
		r.SetPhase(run, model.PhaseSucceeded, model.ReasonExited)
		r.mustRequestAs(adminPrincipal, "DELETE", "workspaces/default/members/anna", "")
		owner := r.View().Volume(run).Owner
		r.wantRefused(owner+"/job", run)
	})
}

func TestReadersAreRefusedOnceEarlierRunHasExpired(t *testing.T) {
	tier.Invariant(t)
	r := newReaderRig(t)
	first := r.run("first", `"kind":"job","env":[{"name":"HF_TOKEN","value":"firstAAAA1111"}]`)
	r.SetPhase(first, model.PhaseSucceeded, model.ReasonExited)
	r.mustRequestAs(r.anna, "DELETE", "instances/first", "")
	second := r.run("job", sharedJob+`,"volume":"`+first+`"`)

	r.At = r.At.Add(91 * 24 * time.Hour)
	r.As(model.RoleSystem, "leader", &state.Tick{}) // deletes the first run's log
	r.Report(model.Report{Expired: []string{first}})
	r.As(model.RoleSystem, "leader", &state.FoldHistory{Before: r.At.UnixMicro(), Runs: []string{first}})
	if r.View().Run(first) != nil {
		t.Fatal("the first run is still in the history")
	}
	r.wantRefused("anna/job", second)
}

// Every member can use the workspace's secrets, so losing one is no reason to withhold results.
func TestResultsStaySharedAfterWorkspaceSecretIsDeleted(t *testing.T) {
	r := newReaderRig(t)
	r.mustRequestAs(r.anna, "DELETE", "workspaces/default/secrets/HF", "")
	r.mustRequestAs(adminPrincipal, "PUT", "workspaces/default/secrets/HF", `{"value":"lab","shared":true}`)
	r.run("job", sharedJob)
	r.mustRequestAs(adminPrincipal, "DELETE", "workspaces/default/secrets/HF?shared=true", "")
	r.want(200, r.eve, "job/results")
}

func TestInputsOfColleagueHaveNoSecrets(t *testing.T) {
	tier.Invariant(t)
	r := newReaderRig(t)
	r.leak("seen hf_token")
	task := r.run("sweep", sharedJob+`,"job_array":{"sweep":[{"name":"lr","values":["0.125"]}]}`)
	r.SetPhase(task, model.PhaseSucceeded, model.ReasonExited)

	const body = `{"name":"next","kind":"job","template":{"name":"kept","variables":{"password":"p"}},"after":[{"job":"anna/sweep"}]}`
	next := decode[model.Instance](t, r.requestAs(r.eve, "POST", "instances", body), 201)
	readInputs := func() (string, error) {
		var inputs strings.Builder
		err := native.Inputs{Service: r.api.Service}.Write(t.Context(), r.View(), r.View().Run(next.Run), &inputs)
		return strings.ReplaceAll(inputs.String(), "\x00", ""), err
	}

	inputs, err := readInputs()
	if err != nil || !strings.Contains(inputs, "seen ********") || strings.Contains(inputs, "hf_token") {
		t.Errorf("inputs: %q, %v", inputs, err)
	}

	r.mustRequestAs(r.anna, "DELETE", "workspaces/default/secrets/HF", "")
	inputs, err = readInputs()
	if model.CodeOf(err) != model.CodeDenied || strings.Contains(inputs, "hf_token") {
		t.Errorf("inputs after the secret was deleted: %q, %v", inputs, err)
	}
}
