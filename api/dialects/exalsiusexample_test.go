package dialects_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/model"
)

// transcript records requests and responses for a file in testdata.
type transcript struct {
	*rig
	text strings.Builder
}

var generated = regexp.MustCompile(`token=\w+`) // random in each test

// asks sends a request and records the response.
func (s *transcript) asks(method, path, body string) testResponse {
	s.T.Helper()
	a := s.exalsius(method, path, body)
	fmt.Fprintf(&s.text, "%s %s\n", method, path)
	if body != "" {
		fmt.Fprintln(&s.text, body)
	}
	fmt.Fprintf(&s.text, "----\n%d %s\n%s\n", a.Status, a.Header.Get("Content-Type"), generated.ReplaceAll(a.Body, []byte("token=TOKEN")))
	return a
}

// example is the example of the published page, with another cluster_id.
const example = `{"name":"my-jupyter-workspace","cluster_id":"01980000-0000-7000-8000-000000000001",` +
	`"template":{"name":"jupyter-notebook","variables":{"notebook_port":"8888"}},"resources":{"gpu_count":1,"gpu_type":"A100",` +
	`"gpu_vendor":"NVIDIA","cpu_cores":4,"memory_gb":16,"storage_gb":100},"description":"My machine learning workspace"}`

// The published example works with the built-in template. testdata/exalsiusexample.txt contains
// the exact responses.
func TestExalsiusExample(t *testing.T) {
	r := newRig(t)
	r.builtIn("jupyter-notebook")

	s := &transcript{rig: r}
	s.asks("GET", "/v1/workspaces", "")
	s.asks("POST", "/v1/workspaces", strings.Replace(example, r.View().Cluster().ID, "123e4567-e89b-12d3-a456-426614174000", 1))
	id := decode[struct {
		ID string `json:"workspace_id"`
	}](t, s.asks("POST", "/v1/workspaces", example), 201).ID
	one := "/v1/workspace/" + id
	s.asks("GET", one, "")
	run := r.View().Run(r.View().Instance(id).Run)
	r.Place(run.ID)
	r.Report(model.Report{Runs: []model.RunReport{{
		Run: run.ID, Epoch: r.View().Run(run.ID).Epoch, Phase: model.PhaseRunning, Reason: "running", Message: "it answers",
		Access: []model.AccessInfo{{Type: "NODE_PORT", Protocol: "HTTP", Host: "10.0.0.1", Port: 30080, Name: "notebook", Path: "/?token=${token}"}},
	}}})
	s.asks("GET", one, "")
	s.asks("GET", "/v1/workspaces?cluster_id="+r.View().Cluster().ID, "")
	s.asks("POST", "/v1/workspaces", example)
	s.asks("POST", one+"/stop", "")
	r.SetPhase(run.ID, model.PhaseStopped, "stopped")
	s.asks("GET", one, "")
	s.asks("POST", one+"/start", "")
	s.asks("DELETE", one, "")
	s.asks("GET", one, "")
	s.is("testdata/exalsiusexample.txt")
}

func (s *transcript) is(file string) {
	s.T.Helper()
	if *rewrite {
		if err := os.WriteFile(file, []byte(s.text.String()), 0o644); err != nil {
			s.T.Fatal(err)
		}
		return
	}
	want, err := os.ReadFile(file)
	if err != nil {
		s.T.Fatal(err)
	}
	if diff := cmp.Diff(string(want), s.text.String()); diff != "" {
		s.T.Errorf("%s (-want +got; -rewrite takes what it got):\n%s", file, diff)
	}
}
