package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/api"
	"berth/api/access"
	"berth/model"
)

// synctest makes the timeouts independent of the machine's speed.
func TestLogs(t *testing.T) {
	synctest.Test(t, testLogs)
}

func testLogs(t *testing.T) {
	r := newRig(t)
	agent := r.withAgent()
	var asked []string
	agent.logs = func(_ context.Context, run string, spec model.LogSpec, w io.Writer) error {
		asked = append(asked, fmt.Sprintf("%s %d %t %t %s", run[len(run)-2:], spec.Tail, spec.Follow, spec.Timestamps, spec.Since.Format(time.DateTime)))
		_, err := io.WriteString(w, "line\n")
		return err
	}
	wantProblem(t, r.request("GET", "instances/none/logs", ""), 404, model.CodeNotFound)
	inst := r.instance("one")
	wantProblem(t, r.request("GET", "instances/one/logs", ""), 409, model.CodeConflict, "has no logs (pending)")
	r.Place(inst.Run)
	r.SetPhase(inst.Run, model.PhaseFailed, "exit_1")
	second := decode[model.Instance](t, r.request("POST", "instances/one/start", ""), 200)
	r.instance("two")
	if second.Run == inst.Run {
		t.Fatal("no new run")
	}
	for _, query := range []string{"?run=" + inst.Run, "?run=" + inst.Run + "&follow=true&tail=10"} {
		a := r.request("GET", "instances/one/logs"+query, "")
		if a.Status != 200 || string(a.Body) != "line\n" || a.Header.Get("Content-Type") != "text/plain; charset=utf-8" {
			t.Errorf("%s: %d %q, %v", query, a.Status, a.Body, a.Header)
		}
	}
	last, now := inst.Run[len(inst.Run)-2:], time.Now().UTC()
	for _, query := range []string{"?previous=true&timestamps=true&since=10m", "?previous=true&since=2026-01-02T03:04:05%2B01:00"} {
		if a := r.request("GET", "instances/one/logs"+query, ""); a.Status != 200 {
			t.Errorf("%s: %d %q", query, a.Status, a.Body)
		}
	}
	want := []string{
		last + " -1 false false 0001-01-01 00:00:00", last + " 10 true false 0001-01-01 00:00:00",
		last + " -1 false true " + now.Add(-10*time.Minute).Format(time.DateTime), last + " -1 false false 2026-01-02 02:04:05",
	}
	if diff := cmp.Diff(want, asked); diff != "" {
		t.Error(diff)
	}
	wantProblem(t, r.request("GET", "instances/one/logs", ""), 409, model.CodeConflict, "berth logs one --previous")
	wantProblem(t, r.request("GET", "instances/two/logs?previous=true", ""), 409, model.CodeConflict, "no previous run")
	wantProblem(t, r.request("GET", "instances/one/logs?previous=true&since=lunch", ""), 422, model.CodeInvalid, "must be a duration")
	wantProblem(t, r.request("GET", "instances/two/logs?run="+inst.Run, ""), 404, model.CodeNotFound, "instance two has no run")
	wantProblem(t, r.request("GET", "instances/one/logs?tail=-2", ""), 422, model.CodeInvalid, "tail")
	stopped := decode[model.Instance](t, r.request("POST", "instances", `{"name":"never","template":{"name":"demo"},"start":false}`), 201)
	wantProblem(t, r.request("GET", "instances/"+stopped.ID+"/logs", ""), 409, model.CodeConflict, "never started")
	eve := access.Principal{User: "eve", Role: model.RoleMember}
	for _, path := range []string{"logs", "files?path=/", "access"} {
		wantProblem(t, r.requestAs(eve, "GET", "instances/"+inst.ID+"/"+path, ""), 404, model.CodeNotFound)
	}
	agent.logs = func(context.Context, string, model.LogSpec, io.Writer) error {
		return model.Errorf(model.CodeNotFound, "the log isn't kept any more")
	}
	wantProblem(t, r.request("GET", "instances/one/logs?run="+inst.Run, ""), 404, model.CodeNotFound, "isn't kept")
}

// With follow, the header is sent before the first output and each line is sent at once. At
// shutdown, the client gets an error in the trailer.
func TestLogsFollow(t *testing.T) {
	r := newRig(t)
	agent := r.withAgent()
	s := r.serve(t)
	r.running("one")
	write := make(chan string)
	agent.logs = func(ctx context.Context, _ string, _ model.LogSpec, w io.Writer) error {
		for {
			select {
			case text := <-write:
				if _, err := io.WriteString(w, text); err != nil {
					return err
				}
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	res := s.download(t, "/instances/one/logs?follow=true", "TE", "trailers")
	for _, text := range []string{"one\n", "two\n"} {
		write <- text
		got := make([]byte, len(text))
		if _, err := io.ReadFull(res.Body, got); err != nil || string(got) != text {
			t.Fatalf("%q, %v", got, err)
		}
	}
	r.api.StartShutdown()
	if rest, err := io.ReadAll(res.Body); err != nil || len(rest) > 0 {
		t.Errorf("%q, %v", rest, err)
	}
	if told := res.Trailer.Get("X-Berth-Error"); !strings.Contains(told, "shutting down") {
		t.Errorf("trailer %q", told)
	}
}

// The agent's work ends when the client disconnects.
func TestDownloadEndsWithItsClient(t *testing.T) {
	r := newRig(t)
	agent := r.withAgent()
	s := r.serve(t)
	r.running("one")
	var ended atomic.Bool
	agent.logs = func(ctx context.Context, _ string, _ model.LogSpec, w io.Writer) error {
		_, _ = io.WriteString(w, "x")
		<-ctx.Done()
		ended.Store(true)
		return ctx.Err()
	}
	res, err := http.Get(s.url + api.BasePath + "/instances/one/logs?follow=true")
	if err != nil {
		t.Fatal(err)
	}
	_, _ = res.Body.Read(make([]byte, 1))
	res.Body.Close()
	for deadline := time.Now().Add(time.Minute); !ended.Load(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("it goes on after its client")
		}
	}
}

func TestFiles(t *testing.T) {
	r := newRig(t)
	agent := r.withAgent()
	s := r.serve(t)
	r.running("one")
	big := bytes.Repeat([]byte("0123456789abcdef"), 1<<18) // 4 MiB, over the limit of ordinary bodies
	var got []byte
	var where []string
	agent.copyFrom = func(path string, w io.Writer) error {
		where = append(where, "from "+path)
		_, err := w.Write(big)
		return err
	}
	agent.copyTo = func(dir string, body io.Reader) (err error) {
		where = append(where, "to "+dir)
		got, err = io.ReadAll(body)
		return err
	}
	a := r.request("GET", "instances/one/files?path=/work/data/", "")
	if a.Status != 200 || !bytes.Equal(a.Body, big) || a.Header.Get("Content-Type") != api.BinaryType {
		t.Errorf("%d, %d bytes, %v", a.Status, len(a.Body), a.Header)
	}
	req, err := http.NewRequest("PUT", s.url+api.BasePath+"/instances/one/files?path=/work", bytes.NewReader(big))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/x-tar") // not in the document, but accepted
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
	if res.StatusCode != 204 || !bytes.Equal(got, big) {
		t.Errorf("%s, %d bytes came", res.Status, len(got))
	}
	if diff := cmp.Diff([]string{"from /work/data", "to /work"}, where); diff != "" {
		t.Error(diff)
	}
	for _, path := range []string{"work", "", "%00"} {
		wantProblem(t, r.request("GET", "instances/one/files?path="+path, ""), 422, model.CodeInvalid, "path")
	}
	wantProblem(t, r.request("PUT", "instances/one/files?path=/", "{}"), 415, model.CodeMalformed, api.BinaryType)
	agent.copyFrom = func(string, io.Writer) error { return model.Errorf(model.CodeNotFound, "no such file") }
	wantProblem(t, r.request("GET", "instances/one/files?path=/nope", ""), 404, model.CodeNotFound, "no such file")
}

// After the first byte, an error is in the trailer, since the status has already been sent.
func TestDownloadBreaksOff(t *testing.T) {
	r := newRig(t)
	agent := r.withAgent()
	s := r.serve(t)
	r.running("one")
	agent.copyFrom = func(_ string, w io.Writer) error {
		_, _ = io.WriteString(w, "half")
		return errors.New("the disk is gone — line 1\nline 2")
	}
	const path = "/instances/one/files?path=/x"
	res := s.download(t, path, "TE", "trailers")
	text, err := io.ReadAll(res.Body)
	if err != nil || string(text) != "half" {
		t.Errorf("%q, %v", text, err)
	}
	if got, want := res.Trailer.Get("X-Berth-Error"), `"{\"code\":\"internal_error\",\"message\":\"the disk is gone \u2014 line 1\\nline 2\"}"`; got != want {
		t.Errorf("trailer %s, want %s", got, want)
	}

	// These clients don't read trailers, so they would take a download with a correct end for a complete one.
	for client, headers := range map[string][]string{
		"a generated client": nil,
		"a browser":          {"Sec-Fetch-Site", "same-origin", "TE", "trailers"},
	} {
		res := s.download(t, path, headers...)
		if text, err := io.ReadAll(res.Body); err == nil || string(text) != "half" {
			t.Errorf("%s gets %q, %v", client, text, err)
		}
	}
}

// Streams have generic media types, so a browser must not guess a type from what a user wrote.
func TestBrowsersDontRunStreams(t *testing.T) {
	r := newRig(t)
	agent := r.withAgent()
	s := r.serve(t)
	r.running("one")
	agent.copyFrom = func(_ string, w io.Writer) error {
		_, err := io.WriteString(w, "<html><script>alert(1)</script>")
		return err
	}

	for path, mediaType := range map[string]string{
		"/instances/one/files?path=/x": "application/octet-stream",
		"/ledger":                      "text/plain; charset=utf-8",
	} {
		res := s.download(t, path)
		for name, want := range map[string]string{
			"Content-Type":            mediaType,
			"X-Content-Type-Options":  "nosniff",
			"Content-Security-Policy": "sandbox",
		} {
			if got := res.Header.Get(name); got != want {
				t.Errorf("%s: %s is %q, want %q", path, name, got, want)
			}
		}
	}
}

// download sends a GET request with headers, given as names and values. The body is closed when the test ends.
func (s *server) download(t *testing.T, path string, headers ...string) *http.Response {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, s.url+api.BasePath+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}

	res, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { res.Body.Close() })
	return res
}

func notebookTemplate() model.Template {
	return model.Template{
		Name: "notebook", Spec: model.Spec{Image: "demo", StopGrace: new(int64(30)), Ports: []model.Port{
			{Name: "web", Number: "8888", Protocol: "HTTP", Path: "/lab?token=${token}"},
			{Name: "ssh", Number: "22", Protocol: "SSH"}, {Name: "raw", Number: "9", Protocol: "TCP"},
			{Name: "lab", Number: "8889", Protocol: "HTTP", Path: "/?token=${token}"}, {Name: "db", Number: "5432", Protocol: "TCP"},
		}}, Kind: model.KindInteractive,
		Variables: []model.Variable{
			{Name: "token", Type: model.VarSecret, Generate: true},
			{Name: "other", Type: model.VarSecret, Generate: true},
			{Name: "given", Type: model.VarSecret},
		},
	}
}

func TestAccess(t *testing.T) {
	r := newRig(t)
	r.putTemplate(notebookTemplate())
	inst := decode[model.Instance](t, r.request("POST", "instances",
		`{"name":"nb","template":{"name":"notebook","variables":{"token":"a b&c","given":"hunter2"}}}`), 201)
	before := decode[model.InstanceEndpoints](t, r.request("GET", "instances/nb/access", ""), 200)
	if len(before.Endpoints) != 0 || before.Secrets["token"] != "a b&c" || before.Status != model.StatusPending {
		t.Errorf("before it runs: %+v", before)
	}
	r.Place(inst.Run)
	r.Report(model.Report{Runs: []model.RunReport{{Run: inst.Run, Epoch: r.View().Run(inst.Run).Epoch, Phase: model.PhaseRunning,
		Access: []model.AccessInfo{
			{Type: "NODE_PORT", Protocol: "HTTP", Host: "10.0.0.5", Port: 30001, Name: "web"},
			{Type: "NODE_PORT", Protocol: "SSH", Host: "10.0.0.5", Port: 30002, Name: "ssh"},
			{Type: "NODE_PORT", Protocol: "TCP", Host: "::1", Port: 30003, Name: "raw"},
			{Type: "NODE_PORT", Protocol: "HTTPS", Host: "::1", Port: 30004, Name: "own", Path: "/x/${other}"},
		}}}})
	a := r.request("GET", "instances/nb/access", "")
	got := decode[model.InstanceEndpoints](t, a, 200)
	other := got.Secrets["other"]
	if len(other) < 16 {
		t.Errorf("generated %q", other)
	}
	reader := access.Principal{User: admin, Role: model.RoleClusterAdmin, ReadOnly: true, ReadContents: true}
	if a := r.requestAs(reader, "GET", "instances/nb/access", ""); a.Status != 200 ||
		strings.Contains(string(a.Body), other) || strings.Contains(string(a.Body), "a%20b") {
		t.Errorf("a read-only key gets %d: %s", a.Status, a.Body)
	}
	want := model.InstanceEndpoints{Instance: inst.ID, Name: "nb", Status: model.StatusRunning,
		Endpoints: []model.Endpoint{
			{Name: "web", Protocol: "HTTP", Host: "10.0.0.5", Port: 30001, URL: "http://10.0.0.5:30001/lab?token=a%20b%26c", Path: "/lab?token=a%20b%26c"},
			{Name: "ssh", Protocol: "SSH", Host: "10.0.0.5", Port: 30002, Command: "ssh -p 30002 10.0.0.5"},
			{Name: "raw", Protocol: "TCP", Host: "::1", Port: 30003},
			{Name: "own", Protocol: "HTTPS", Host: "::1", Port: 30004, URL: "https://[::1]:30004/x/" + other, Path: "/x/" + other},
			{Name: "lab", Protocol: "HTTP", Path: "/?token=a%20b%26c", Command: "berth port-forward nb lab"},
			{Name: "db", Protocol: "TCP", Command: "berth port-forward nb db"},
		},
		Secrets: map[string]string{"token": "a b&c", "other": other}}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	if a.Header.Get("Cache-Control") != "no-store" {
		t.Errorf("Cache-Control %q", a.Header.Get("Cache-Control"))
	}
	for _, path := range []string{"instances/nb", "instances", "runs", "events?limit=500", "templates", "instances/nb/explain"} {
		if text := string(r.request("GET", path, "").Body); strings.Contains(text, "a b") || strings.Contains(text, other) || strings.Contains(text, "hunter2") {
			t.Errorf("%s shows a secret: %s", path, text)
		}
	}
	// The URLs still work after the template was deleted.
	if gone := r.request("DELETE", "templates/notebook", ""); gone.Status != 204 {
		t.Fatalf("%s", gone.Body)
	}
	if late := decode[model.InstanceEndpoints](t, r.request("GET", "instances/nb/access", ""), 200); late.Endpoints[0].URL != want.Endpoints[0].URL {
		t.Errorf("late %+v", late)
	}
}
