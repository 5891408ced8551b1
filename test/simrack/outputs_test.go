package simrack

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/agent"
	"berth/api/client"
	"berth/model"
	"berth/runtime"
	"berth/runtime/crilog"
	"berth/test/support/tier"
)

// scoring has the program "score LOSS". It leaves a log whose last line is incomplete, metrics, and a model.
var scoring = map[string]Program{"score": func(_ context.Context, spec runtime.Spec) int {
	log := crilog.Append(nil, time.Now(), crilog.Stdout, []byte("begin\n\n"))
	time.Sleep(2 * time.Second)
	log = crilog.Append(log, time.Now(), crilog.Stdout, []byte("loss "+spec.Args[1]+"\nend"))
	results := HostPath(spec, runtime.ResultsPath)
	if errors.Join(os.WriteFile(spec.LogPath, log, 0o600), os.WriteFile(results+"/model.pt", []byte(spec.ID), 0o600),
		os.WriteFile(results+"/metrics.json", []byte(`{"loss":`+spec.Args[1]+"}"), 0o600)) != nil {
		return 1
	}
	return 0
}}

// runSweep runs the array "sweep", with two members on each of two hosts.
func runSweep(u *User) {
	submit(u, "sweep", "--sweep", "loss=0.4,0.1,0.3,0.2", "--gpus", "1", "--", "score", "{loss}")
	u.Berth("wait", "sweep")
}

// readSweep returns everything that a user can read of the array.
func readSweep(u *User) string {
	list, err := u.Client().Instances.List(u.rack.t.Context(), client.ListOptions{})
	u.rack.Must(err)
	sweep := list.Items[slices.IndexFunc(list.Items, func(i model.Instance) bool { return i.Name == "sweep" })].Owner + "/sweep"
	dir, all := u.rack.t.TempDir(), ""
	u.Berth("job", "results", sweep, dir)
	for i := range 4 {
		name := fmt.Sprint(sweep, "_", i)
		model, err := os.ReadFile(filepath.Join(dir, fmt.Sprint(i), "model.pt"))
		u.rack.Must(err)
		all += string(model) + u.Berth("logs", name) + u.Berth("logs", name, "--tail", "2", "--timestamps")
	}
	reports, err := u.Client().Metrics(sweep).List(u.rack.t.Context(), client.ListOptions{})
	u.rack.Must(err)
	for _, report := range reports.Items {
		all += fmt.Sprintln(report.Name, report.Format("loss", -1), report.Problem, report.IsMissing)
	}
	return all
}

func wantSweep(u *User, when, want string) {
	u.rack.t.Helper()
	if got := readSweep(u); got != want || !strings.Contains(got, "sweep_1 0.1  false") {
		u.rack.t.Fatalf("%s:\n%s\nwant:\n%s", when, got, want)
	}
}

func keptOutputs(h *Host) []string {
	objects, _ := filepath.Glob(filepath.Join(agent.BackupsDir(h.Dir), "outputs/*/*/*")) // the pattern is valid
	return objects
}

func loseForGood(r *Rack, h *Host) {
	r.PowerOff(h)
	r.Hosts[0].Await(`"reachable": false`, "admin", "node", "get", h.Name, "-o", "json")
	r.Hosts[0].Berth("admin", "node", "fence", h.Name)
	r.Hosts[0].Berth("admin", "node", "remove", h.Name, "--lose-volumes")
}

func TestSweepOutlivesItsHost(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 1, Programs: scoring}, func(t *testing.T, r *Rack) {
		root, anna, bob := r.Hosts[0], r.Hosts[0].AddMember("anna"), r.Hosts[0].AddMember("bob")
		runSweep(anna)
		time.Sleep(30 * time.Second)
		want := readSweep(anna)
		r.PowerOff(r.Hosts[1])
		lostAt := time.Now()
		if wantSweep(anna, "before the cluster knows of the loss", want); time.Since(lostAt) > 30*time.Second {
			t.Errorf("waited %s for the node despite its backups", time.Since(lostAt))
		}
		root.Await(`"reachable": false`, "admin", "node", "get", r.Hosts[1].Name, "-o", "json")
		root.Berth("admin", "node", "remove", r.Hosts[1].Name, "--lose-volumes")
		time.Sleep(30 * time.Second)
		wantSweep(anna, "after the removal", want)
		for i := range 4 {
			for _, command := range [][]string{{"logs", fmt.Sprint("sweep_", i)}, {"job", "results", fmt.Sprint("sweep_", i), t.TempDir()}} {
				if out, err := bob.TryBerth(t.Context(), command...); err == nil {
					t.Errorf("bob can run %v: %s", command, out)
				}
			}
		}
		before := len(keptOutputs(root))
		anna.Berth("job", "prune", "--older-than", "1s", "--yes")
		r.PowerOff(root) // the results of a deleted job stay for a week
		time.Sleep(model.BackupRetention)
		root.Start()
		if time.Sleep(time.Minute); before == 0 || len(keptOutputs(root)) > 0 {
			t.Errorf("of %d objects, these outlast their job: %v", before, keptOutputs(root))
		}
	})
}

// One host of the sweep is lost, and then the backup node of its backups is replaced.
func TestOutputsFollowTheDrainOfTheirBackupNode(t *testing.T) {
	tier.Full(t, "hosts")
	Run(t, Config{Servers: 1, Workers: 2, Programs: scoring}, func(t *testing.T, r *Rack) {
		root, target := r.Hosts[0], r.Hosts[2]
		root.Berth("admin", "cluster", "set", "--trust-worker-volumes")
		root.Berth("admin", "node", "cordon", root.Name)
		runSweep(root.User)
		time.Sleep(30 * time.Second)
		want := readSweep(root.User)
		loseForGood(r, r.Hosts[1])
		root.Berth("admin", "node", "uncordon", root.Name)
		root.Berth("admin", "node", "drain", target.Name, "--now", "--volumes", "--wait")
		root.Berth("admin", "node", "remove", target.Name)
		wantSweep(root.User, "without both nodes", want)
	})
}

func TestOutputsAreBackedUpThroughCrashes(t *testing.T) {
	tier.Full(t, "hosts")
	Run(t, Config{Servers: 1, Workers: 1, Programs: scoring}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		runSweep(root.User)
		for _, victim := range slices.Backward(r.Hosts) {
			r.Must(os.RemoveAll(filepath.Join(r.Hosts[1].Dir, "volumes/results"))) // without packs, the backups wait for Mount
			release := r.Hosts[1].Volumes.Block("Mount")
			time.Sleep(15 * time.Second)
			r.Kill(victim)
			release()
			victim.Start()
		}
		time.Sleep(2 * time.Minute)
		want := readSweep(root.User)
		loseForGood(r, r.Hosts[1])
		wantSweep(root.User, "after the crashes", want)
	})
}

// Nobody must take an older or a damaged backup for the whole truth.
func TestIncompleteOutputsSaySo(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1, Programs: scoring}, func(t *testing.T, r *Rack) {
		root, worker, dir := r.Hosts[0], r.Hosts[1], t.TempDir()
		submit(root.User, "train", "--on", worker.Name, "--", "score", "0.5")
		root.Await("results backed up", "get", "train")
		root.Berth("start", "train", "--wait", "--yes")
		r.PowerOff(worker)
		root.Await(`"reachable": false`, "admin", "node", "get", worker.Name, "-o", "json")
		out, err := root.TryBerth(t.Context(), "job", "results", "train", dir)
		if _, missing := os.Stat(filepath.Join(dir, "model.pt")); missing != nil || !strings.Contains(fmt.Sprint(out, err), "newer results") {
			t.Errorf("%v, %v: %s", missing, err, out)
		}
		if reports, err := root.Client().Metrics("train").List(t.Context(), client.ListOptions{}); err != nil || !reports.Items[0].IsMissing {
			t.Errorf("%+v, %v", reports, err)
		}
		root.Await("loss 0.5", "logs", "train", "--previous")
		for _, object := range keptOutputs(root) {
			r.Must(os.Truncate(object, 40))
		}
		if out, err := root.TryBerth(t.Context(), "logs", "train", "--previous"); err == nil || !strings.Contains(fmt.Sprint(out, err), "corrupt") {
			t.Errorf("%v: %s", err, out)
		}
	})
}

// The cluster still shows a job as running while its node syncs the volume.
func TestResultsOfAJobThatIsFinishing(t *testing.T) {
	Run(t, Config{Servers: 1, Programs: scoring}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		submit(root.User, "train", "--", "score", "0.5")
		root.AwaitRunning("train", 1)
		time.AfterFunc(5*time.Second, root.Volumes.Block("Sync"))
		time.Sleep(3 * time.Second)
		if out, err := root.TryBerth(t.Context(), "job", "results", "train", "-"); err != nil || !strings.Contains(out, `{"loss":0.5}`) {
			t.Errorf("%v: %.200q", err, out)
		}
	})
}

func TestLostResultsWithoutABackupAreNamed(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1, Programs: scoring}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		root.Berth("admin", "cluster", "set", "--backup-interval", "off")
		runSweep(root.User)
		time.Sleep(15 * time.Second)
		loseForGood(r, r.Hosts[1])
		if out, err := root.TryBerth(t.Context(), "job", "results", "sweep", t.TempDir()); !strings.Contains(fmt.Sprint(out, err), "missing or incomplete for 2 ") {
			t.Errorf("%v: %s", err, out)
		}
	})
}

// A result is overwritten to remove a token, and then the job is handed over.
func TestChangedResultsAreBackedUpAgain(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1, Programs: scoring}, func(t *testing.T, r *Rack) {
		worker, anna, bob, file := r.Hosts[1], r.Hosts[0].AddMember("anna"), r.Hosts[0].AddMember("bob"), t.TempDir()+"/model.pt"
		submit(anna, "train", "--on", worker.Name, "--", "score", "0.5")
		anna.Await("results backed up", "get", "train")
		run, err := anna.LatestRun(t.Context(), "train")
		r.Must(errors.Join(err, os.WriteFile(file, []byte("cleaned"), 0o600)))
		anna.Berth("ls", "train:"+run.Spec.DataDir()) // the backup didn't mount the volume
		wasReserved := worker.Volumes.IsReserved(run.Volume)
		if anna.Berth("cp", file, "train:"+runtime.ResultsPath); wasReserved || !worker.Volumes.IsReserved(run.Volume) {
			t.Error("only a write may reserve the space of an idle volume, and it must")
		}
		r.Hosts[0].Berth("transfer", "anna/train", "--to", "bob")
		time.Sleep(20 * time.Second)
		r.Kill(worker)
		bob.Await("cleaned", "job", "results", "train", "-")
	})
}
