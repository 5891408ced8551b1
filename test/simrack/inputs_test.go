package simrack

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/runtime"
	"berth/test/support/tier"
)

// pipeline has the program "collect" beside "score". It writes the paths and contents of its inputs to the result "seen".
var pipeline = map[string]Program{"score": scoring["score"], "collect": func(_ context.Context, spec runtime.Spec) int {
	seen := "no inputs"
	if slices.Contains(spec.Env, "BERTH_INPUTS="+runtime.InputsPath) {
		inputs := os.DirFS(HostPath(spec, runtime.InputsPath))
		seen = ""
		_ = fs.WalkDir(inputs, ".", func(name string, _ fs.DirEntry, _ error) error { // errors leave lines out
			text, _ := fs.ReadFile(inputs, name)
			seen += fmt.Sprintf("%s=%s\n", name, text)
			return nil
		})
	}
	if os.WriteFile(HostPath(spec, runtime.ResultsPath)+"/seen", []byte(seen), 0o600) != nil {
		return 1
	}
	return 0
}}

// wantInputs waits for a job of the program "collect", and checks that the job has seen some texts.
func wantInputs(u *User, job string, texts ...string) {
	u.rack.t.Helper()
	u.Berth("wait", job)
	seen := u.Berth("job", "results", job, "-")
	for _, text := range texts {
		if !strings.Contains(seen, text) {
			u.rack.t.Errorf("the inputs of %s lack %q: %s", job, text, strings.ReplaceAll(seen, "\x00", ""))
		}
	}
}

func TestInputsOutliveTheirHost(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 1, Programs: pipeline}, func(t *testing.T, r *Rack) {
		server, worker, anna := r.Hosts[0], r.Hosts[1], r.Hosts[0].AddMember("anna")
		submit(anna, "prep", "--on", server.Name, "--", "score", "0.5")
		submit(anna, "train", "--after", "prep", "--array", "0-1", "--on", worker.Name, "--", "collect")
		submit(anna, "pair", "--after", "prep", "--gang", "2", "--", "collect")
		for _, job := range []string{"train_0", "train_1", "pair-0", "pair-1"} {
			wantInputs(anna, job, `prep/metrics.json={"loss":0.5}`)
		}
		runSweep(anna)
		time.Sleep(30 * time.Second)
		data := HostPath(worker.Containers.Started()[0], "/workspace")
		dirs, _ := filepath.Glob(filepath.Join(data, "../../../*/*/*")) // the top directories of all volumes
		if all := fmt.Sprint(dirs); !strings.Contains(all, "/results") || strings.Contains(all, "/inputs") {
			t.Errorf("inputs outlast their runs: %s", all)
		}
		loseForGood(r, worker)
		submit(anna, "report", "--after", "sweep,pair,prep", "--", "collect")
		wantInputs(anna, "report", "1,SUCCEEDED,0,1,0.1,0.1", `sweep/0/metrics.json={"loss":0.4}`, `sweep/1/metrics.json`, `sweep/2/metrics.json`,
			`sweep/3/metrics.json`, "pair/0/seen=", "pair/1/seen=")

		anna.Berth("start", "prep", "report")
		run, err := anna.LatestRun(t.Context(), "prep")
		r.Must(err)
		wantInputs(anna, "report", "prep/model.pt="+run.ID)
	})
}

func TestNoJobStartsWithoutItsInputs(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 1, Programs: pipeline}, func(t *testing.T, r *Rack) {
		root, worker, anna := r.Hosts[0], r.Hosts[1], r.Hosts[0].AddMember("anna")
		root.Berth("admin", "cluster", "set", "--backup-interval", "off")
		submit(anna, "prep", "--on", worker.Name, waits, "--", "score", "0.5")
		big := filepath.Join(t.TempDir(), "big")
		r.Must(os.WriteFile(big, nil, 0o600))
		r.Must(os.Truncate(big, 33<<20))
		anna.Berth("cp", big, "prep:"+runtime.ResultsPath)
		submit(anna, "small", "--after", "prep", "--storage", "16MiB", "--", "collect")
		anna.Await(`don't fit on the 16 MiB volume.* with --storage \dGiB`, "get", "small")
		r.Must(os.Truncate(big, 0))
		anna.Berth("cp", big, "prep:"+runtime.ResultsPath)

		// The host is away for a moment.
		r.Kill(worker)
		submit(anna, "patient", "--after", "prep", "--on", root.Name, "--", "collect")
		anna.Await("can't read results from prep.*--after none.*(?i:retry)", "get", "patient")
		worker.Start()
		wantInputs(anna, "patient", "prep/model.pt")

		// The job runs again while its dependent is in the queue.
		root.Berth("admin", "node", "cordon", root.Name)
		anna.Berth("start", "patient", "--yes")
		root.Berth("admin", "node", "cordon", worker.Name)
		anna.Berth("start", "prep", "--yes")
		root.Berth("admin", "node", "uncordon", root.Name)
		anna.Await("waiting for prep to succeed", "get", "patient")
		root.Berth("admin", "node", "uncordon", worker.Name)
		run, err := anna.LatestRun(t.Context(), "prep")
		r.Must(err)
		wantInputs(anna, "patient", "prep/model.pt="+run.ID)
	})
}

func TestInputsOfAColleague(t *testing.T) {
	tier.Invariant(t)
	Run(t, Config{Servers: 1, Programs: pipeline}, func(t *testing.T, r *Rack) {
		root, anna, bob := r.Hosts[0], r.Hosts[0].AddMember("anna"), r.Hosts[0].AddMember("bob")
		submit(anna, "prep", waits, "--", "score", "0.5")
		if out := bob.Berth("run", "-d", "blind", "--image", Image, "--after", "anna/prep", "--", "collect"); !strings.Contains(out, "won't get the results of prep") {
			t.Errorf("bob isn't told: %s", out)
		}
		wantInputs(bob, "blind", "no inputs")
		anna.Berth("set", "prep", "--access", "results=members")
		bob.Await("loss 0.5", "logs", "anna/prep")
		submit(bob, "train", "--after", "anna/prep", "--", "collect")
		wantInputs(bob, "train", "prep/model.pt")

		submit(anna, "slow", "--", "sleep", "infinity")
		submit(bob, "late", "--after", "anna/prep,anna/slow", "--", "collect")
		bob.Await(`results in \$BERTH_INPUTS/prep .* no access to its results`, "get", "late")
		restore := saveSnapshot(t, root)
		anna.Berth("set", "prep", "--access", "results=owner")
		restore()
		bob.Await("dependency failed.*ask anna to run berth set prep --access results=members", "get", "late")
		anna.Berth("set", "prep", "--access", "results=members")
		bob.Await("waiting for slow to succeed", "get", "late")
		if out := anna.Berth("rm", "prep", "--yes"); !strings.Contains(out, "late can no longer start: it needs the results of prep") {
			t.Errorf("anna isn't told: %s", out)
		}
		bob.Await("dependency failed.*deleted or transferred along with its results", "get", "late")
	})
}

func TestAColleagueReadsASweep(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 1, Programs: pipeline}, func(t *testing.T, r *Rack) {
		root, anna, bob := r.Hosts[0], r.Hosts[0].AddMember("anna"), r.Hosts[0].AddMember("bob")
		root.Berth("workspace", "set", "default", "--access", "results=members")
		runSweep(anna)
		submit(anna, "pair", "--gang", "2", "--access", "results=owner", waits, "--", "score", "0.7")
		if out, err := bob.TryBerth(t.Context(), "job", "results", "anna/pair", t.TempDir()); err == nil || !strings.Contains(out, "berth set anna/pair --access results=members") {
			t.Errorf("%v: %s", err, out)
		}
		anna.Berth("set", "pair", "--access", "results=members")
		bob.Await("loss 0.7", "logs", "anna/pair-1")
		bob.Await("2 of 2 ranks", "job", "results", "anna/pair", t.TempDir())
		time.Sleep(30 * time.Second)
		want := readSweep(anna)
		wantSweep(bob, "from the nodes", want)
		loseForGood(r, r.Hosts[1])
		wantSweep(bob, "from the copies", want)
	})
}
