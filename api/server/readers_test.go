package server

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"berth/api"
	"berth/api/access"
	"berth/api/native"
	"berth/model"
	"berth/model/process"
	"berth/test/support/tier"
)

// readerRig has the members anna and eve, and a node whose logs show anna's secrets.
type readerRig struct {
	*rig
	agent     *testAgent
	anna, eve access.Principal
}

func newReaderRig(t *testing.T) *readerRig {
	r := &readerRig{rig: newRig(t)}
	r.agent = r.withAgent()
	r.anna, r.eve = r.twoMembers()
	r.putTemplate(model.Template{Name: "kept", Kind: model.KindInteractive, Resources: model.Resources{CPUMilli: 100, MemoryMiB: 100, StorageMiB: 100},
		Spec:      model.Spec{Image: "demo", VolumePath: "/data", Command: []string{"patients"}, Env: []process.EnvVar{{Name: "P", Value: "${password}"}}},
		Variables: []model.Variable{{Name: "password", Type: model.VarSecret, Required: true}}})
	r.mustRequestAs(r.anna, "PUT", "workspaces/default/secrets/HF", `{"value":"hf_token"}`)
	r.agent.copyFrom = func(string, io.Writer) error { return nil }
	r.agent.logs = func(ctx context.Context, _ string, spec model.LogSpec, w io.Writer) error {
		for _, b := range []byte("loss hunter2 hf_token hf") {
			_, _ = w.Write([]byte{b})
		}
		if spec.Follow {
			<-ctx.Done()
		}
		return nil
	}
	return r
}

// run lets anna create an instance, and runs it or its first member.
func (r *readerRig) run(name, fields string) (run string) {
	r.T.Helper()
	body := fmt.Sprintf(`{"name":%q,"template":{"name":"kept","variables":{"password":"hunter2"}},"secrets":[{"name":"HF"}],%s}`, name, fields)
	inst := decode[model.Instance](r.T, r.requestAs(r.anna, "POST", "instances", body), 201)
	if run = inst.Run; inst.JobArray != nil {
		run = r.View().Instance(inst.ID + "_0").Run
	}
	r.Place(run)
	r.SetPhase(run, model.PhaseRunning, "running")
	r.Report(model.Report{Volumes: []model.VolumeReport{{ID: run, OnDisk: true}}})
	return run
}

// want checks the status of GET requests for the instances of anna.
func (r *readerRig) want(status int, by access.Principal, paths ...string) {
	r.T.Helper()
	for _, path := range paths {
		if a := r.requestAs(by, "GET", "instances/anna%2F"+path, ""); a.Status != status {
			r.T.Errorf("GET %s by %s: %d %s, want %d", path, by.User, a.Status, a.Body, status)
		}
	}
}

func TestReadersGetResultsAndNothingElse(t *testing.T) {
	tier.Invariant(t)
	r := newReaderRig(t)
	run := r.run("s", `"kind":"job","job_array":{"sweep":[{"name":"lr","values":["0.125"]}]}`)
	opened := []string{"s_0/logs", "s/metrics", "s_0/metrics", "s/results", "s_0/results"}
	showsValues := func(by access.Principal) (count int) {
		for _, path := range []string{"instances/anna%2Fs", "instances/anna%2Fs_0"} {
			count += min(1, strings.Count(string(r.requestAs(by, "GET", path, "").Body), "0.125"))
		}
		return count
	}
	wantProblem(t, r.requestAs(r.eve, "GET", "runs/"+run+"/results", ""), 403, model.CodeDenied, "ask anna to run berth set s --access results=members")
	wantProblem(t, r.requestAs(r.eve, "PATCH", "instances/anna%2Fs", `{"results_access":"members"}`), 403, model.CodeDenied)
	r.want(403, r.eve, opened...)

	r.mustRequestAs(r.anna, "PATCH", "instances/anna%2Fs", `{"results_access":"members"}`)
	r.want(200, r.eve, opened...)
	for _, path := range []string{"instances/anna%2Fs_0/exec", "instances/anna%2Fs_0/forward?port=22"} {
		wantProblem(t, r.requestAs(r.eve, "GET", path, "", "Connection", "Upgrade", "Upgrade", "websocket"), 403, model.CodeDenied)
	}
	r.want(403, r.eve, "s_0/access", "s_0/files?path=/data", "s_0/files/list?path=/.berth/results",
		"s_0/files/content?path=/.berth/results/../../data/x")
	wantProblem(t, r.requestAs(r.eve, "GET", "instances/"+run+"/files?path=/data", ""), 403, model.CodeDenied)
	for _, request := range []string{"POST s/again", "POST s/stop", "POST s_0/restart", "PATCH s", "DELETE s"} {
		method, path, _ := strings.Cut(request, " ")
		wantProblem(t, r.requestAs(r.eve, method, "instances/anna%2F"+path, "{}"), 403, model.CodeDenied)
	}
	for _, path := range []string{"instances/anna%2Fs", "instances/anna%2Fs_0", "instances/anna%2Fs/source", "runs/" + run} {
		if body := string(r.requestAs(r.eve, "GET", path, "").Body); strings.Contains(body, "patients") || strings.Contains(body, `"HF"`) {
			t.Errorf("GET %s shows the command or the secrets: %s", path, body)
		}
	}
	if _, err := findLogsAsDialect(r, "s_0"); model.CodeOf(err) != model.CodeDenied {
		t.Errorf("another API gives a reader the log: %v", err)
	}
	metadataOnly, outsider := r.eve, access.Principal{User: "mallory", Role: model.RoleMember}
	metadataOnly.ReadOnly = true
	r.want(403, metadataOnly, opened...)
	wantProblem(t, r.requestAs(outsider, "GET", "runs/"+run+"/results", ""), 404, model.CodeNotFound)
	if reader, key := showsValues(r.eve), showsValues(metadataOnly); reader != 2 || key != 0 {
		t.Errorf("answers with the values of the sweep: %d for a reader, %d for a key without contents", reader, key)
	}

	r.SetPhase(run, model.PhaseSucceeded, model.ReasonExited)
	r.want(200, r.eve, opened...)
	if disk := r.agent.opened[0]; disk.Reader != "eve" {
		t.Errorf("the reader uses up the file containers of the owner: %+v", disk)
	}
	r.mustRequestAs(r.anna, "PATCH", "instances/anna%2Fs", `{"results_access":"owner"}`)
	r.want(403, r.eve, opened...)
	r.mustRequestAs(r.anna, "PATCH", "instances/anna%2Fs", `{"results_access":"members"}`)
	decode[model.Instance](t, r.request("POST", "instances/anna%2Fs/transfer", `{"to":"eve"}`), 200)
	for _, path := range []string{"metrics", "results"} {
		wantProblem(t, r.requestAs(r.anna, "GET", "instances/eve%2Fs/"+path, ""), 403, model.CodeDenied)
	}
}

func findLogsAsDialect(r *readerRig, name string) (*model.Run, error) {
	v := &api.View{View: r.View(), Service: r.api.Service, Caller: r.eve}
	return native.FindRunWithLogs(v, v.InstanceByName(v.DefaultWorkspace().ID, name))
}

func TestReadersGetNoSecretsFromLogs(t *testing.T) {
	tier.Invariant(t)
	r := newReaderRig(t)
	r.run("job", `"kind":"job","results_access":"members"`)
	for by, want := range map[access.Principal]string{r.anna: "loss hunter2 hf_token hf", r.eve: "loss [redacted] [redacted] hf"} {
		if got := string(r.requestAs(by, "GET", "instances/anna%2Fjob/logs", "").Body); got != want {
			t.Errorf("%s reads %q, want %q", by.User, got, want)
		}
	}
	r.run("nb", `"results_access":"members"`)
	r.run("server", `"kind":"job","results_access":"members","web_access":"members","ports":[{"name":"web","number":"8888","protocol":"HTTP"}]`)
	for _, name := range []string{"nb", "server"} {
		wantProblem(t, r.requestAs(r.eve, "GET", "instances/anna%2F"+name+"/logs", ""), 403, model.CodeDenied, "login tokens")
	}
	r.want(200, r.eve, "server/results")
	r.want(409, r.eve, "nb/results") // only jobs have results
	r.mustRequestAs(r.anna, "PUT", "workspaces/default/secrets/HF", `{"value":"another"}`)
	wantProblem(t, r.requestAs(r.eve, "GET", "instances/anna%2Fjob/logs", ""), 403, model.CodeDenied, "can't redact")
}

// Once anna's secret is gone, its name leads to the workspace's, whose value isn't the one in her log.
func TestSharedSecretDoesNotStandInForDeletedOne(t *testing.T) {
	tier.Invariant(t)
	r := newReaderRig(t)
	decode[model.NamedSecret](t, r.request("PUT", "workspaces/default/secrets/HF", `{"value":"lab","shared":true}`), 200)
	r.run("own", `"kind":"job","results_access":"members"`)
	r.want(200, r.eve, "own/logs")

	r.mustRequestAs(r.anna, "DELETE", "workspaces/default/secrets/HF", "")
	wantProblem(t, r.requestAs(r.eve, "GET", "instances/anna%2Fown/logs", ""), 403, model.CodeDenied, "can't redact")

	// A run that was placed with the workspace's secret keeps it, so a later one of anna's can't be in its log.
	r.run("lab", `"kind":"job","results_access":"members"`)
	r.mustRequestAs(r.anna, "PUT", "workspaces/default/secrets/HF", `{"value":"another"}`)
	r.want(200, r.eve, "lab/logs")
}

func TestReadersGetNoSecretsFromResults(t *testing.T) {
	tier.Invariant(t)
	r := newReaderRig(t)
	r.run("job", `"kind":"job","results_access":"members"`)
	const text = "token: hf_token, in base64: aGZfdG9rZW4"
	r.agent.copyFrom = func(_ string, w io.Writer) error {
		out := tar.NewWriter(w)
		_ = out.WriteHeader(&tar.Header{Name: "results/hf_token.yaml", Size: int64(len(text))})
		_, _ = io.WriteString(out, text)
		return out.Close()
	}
	r.mustRequestAs(r.anna, "PUT", "workspaces/default/secrets/HF", `{"value":"another"}`)
	for by, want := range map[access.Principal]string{
		r.anna: "results/hf_token.yaml " + text, r.eve: "results/********.yaml token: ********, in base64: **********4",
	} {
		in := tar.NewReader(bytes.NewReader(r.requestAs(by, "GET", "instances/anna%2Fjob/results", "").Body))
		entry, err := in.Next()
		if err != nil {
			t.Fatal(err)
		}
		if content, _ := io.ReadAll(in); entry.Name+" "+string(content) != want {
			t.Errorf("%s reads %s %s, want %s", by.User, entry.Name, content, want)
		}
	}
}

func TestReadersGetNoCredentialsFromEnv(t *testing.T) {
	r := newReaderRig(t)
	r.run("job", `"kind":"job","results_access":"members","env":[{"name":"WANDB_API_KEY","value":"0a1b2c3d4e"},{"name":"MODEL","value":"resnet-50"}]`)
	const text = "resnet-50 0a1b2c3d4e"
	r.agent.logs = func(_ context.Context, _ string, _ model.LogSpec, w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	}
	r.agent.copyFrom = func(_ string, w io.Writer) error {
		out := tar.NewWriter(w)
		_ = out.WriteHeader(&tar.Header{Name: "results/config.yaml", Size: int64(len(text))})
		_, _ = io.WriteString(out, text)
		return out.Close()
	}
	for path, redacted := range map[string]string{"logs": "resnet-50 [redacted]", "results": "resnet-50 **********"} {
		for by, want := range map[access.Principal]string{r.anna: text, r.eve: redacted} {
			if got := r.requestAs(by, "GET", "instances/anna%2Fjob/"+path, "").Body; !bytes.Contains(got, []byte(want)) {
				t.Errorf("%s of %s: no %q in %q", path, by.User, want, bytes.ReplaceAll(got, []byte{0}, nil))
			}
		}
	}
}

func TestTransferFindsCredentialsFromEnv(t *testing.T) {
	r := newReaderRig(t)
	run := r.run("job", `"kind":"job","command":["login","0a1b2c3d4e"],"env":[{"name":"WANDB_API_KEY","value":"0a1b2c3d4e"}]`)
	r.SetPhase(run, model.PhaseSucceeded, model.ReasonExited)
	wantProblem(t, r.request("POST", "instances/anna%2Fjob/transfer", `{"to":"eve"}`), 409, model.CodeConflict, "secret WANDB_API_KEY")
}

func TestDefaultReadersOpenOnlyNewJobs(t *testing.T) {
	tier.Invariant(t)
	r := newReaderRig(t)
	r.run("old", `"kind":"job"`)
	disk := r.run("gone", `"kind":"job"`)
	r.SetPhase(disk, model.PhaseSucceeded, model.ReasonExited)
	r.mustRequestAs(r.anna, "DELETE", "instances/gone", "")
	wantProblem(t, r.requestAs(r.eve, "PATCH", "workspaces/default", `{"default_results_access":"members"}`), 403, model.CodeDenied)
	r.mustRequestAs(adminPrincipal, "PATCH", "workspaces/default", `{"default_results_access":"members"}`)
	r.run("new", `"kind":"job"`)
	r.run("private", `"kind":"job","results_access":"owner"`)
	r.run("nb", `"kind":"interactive"`)
	r.run("heir", `"kind":"job","volume":"`+disk+`"`)
	r.want(200, r.eve, "new/metrics")
	r.want(403, r.eve, "old/metrics", "private/metrics", "nb/metrics", "heir/metrics")
}

// Readers can't use up the places of the owner, and their streams end with their permission.
func TestStreamsOfReaders(t *testing.T) {
	tier.Invariant(t)
	synctest.Test(t, func(t *testing.T) {
		r := newReaderRig(t)
		r.run("job", `"kind":"job"`)
		for how, end := range []func(){
			func() { r.mustRequestAs(r.anna, "PATCH", "instances/anna%2Fjob", `{"results_access":"owner"}`) },
			func() { r.mustRequestAs(adminPrincipal, "DELETE", "workspaces/default/members/eve", "") },
		} {
			r.mustRequestAs(r.anna, "PATCH", "instances/anna%2Fjob", `{"results_access":"members"}`)
			const most = 12
			ended := make(chan testResponse, most)
			for range most {
				go func() { ended <- r.requestAs(r.eve, "GET", "instances/anna%2Fjob/logs?follow=true", "") }()
			}
			synctest.Wait()
			r.want(429, r.eve, "job/logs")
			r.want(200, r.anna, "job/logs")
			before := len(ended)
			end()
			if synctest.Wait(); before != 0 || len(ended) != most {
				t.Errorf("case %d: %d streams have ended before, and %d of %d afterwards", how, before, len(ended), most)
			}
		}
	})
}
