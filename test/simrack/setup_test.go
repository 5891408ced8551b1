package simrack

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/model/setupcache"
	"berth/runtime"
)

// runSetup stands in for berth-helper. A setup succeeds at once, and any other container keeps running.
func runSetup(ctx context.Context, spec runtime.Spec) int {
	if !setupcache.IsCommand(spec.Args) {
		<-ctx.Done()
	}
	return 0
}

// No client is waiting, and the leader dies in the middle of the save.
func TestNewLeaderFinishesASetup(t *testing.T) {
	programs := map[string]Program{runtime.HelperPath: runSetup}
	Run(t, Config{Servers: 3, Workers: 1, Programs: programs, SaveTime: time.Minute}, func(t *testing.T, r *Rack) {
		leader, worker := r.Leader(), r.Workers()[0]
		follower := r.Servers()[0]
		if follower == leader {
			follower = r.Servers()[1]
		}
		anna := follower.AddMember("anna")

		r.env.Dir = t.TempDir()
		r.Must(os.WriteFile(filepath.Join(r.env.Dir, "berth.yaml"), []byte("setup: make\n"), 0o644))
		anna.Berth("run", "-d", "train", "--trust", "--image", Image, "--on", worker.Name, "--", "sleep", "1000")
		anna.Await(`PENDING +saving image \(1(\.0)? MiB written\)`, "ps")
		anna.Await(`saving image \(1(\.0)? MiB written\)`, "get", "train")

		r.Kill(leader)
		time.Sleep(2 * time.Minute)

		run, _ := anna.AwaitRunning("train", 1)
		if !setupcache.IsImage(run.Spec.Image) || run.Spec.ImageDigest == "" {
			t.Errorf("the job runs %s @ %s", run.Spec.Image, run.Spec.ImageDigest)
		}
		if list := anna.Berth("ps", "-a"); strings.Contains(list, "setup-") {
			t.Errorf("the setup job still exists:\n%s", list)
		}
	})
}

func TestSaveFailsWithoutItsNode(t *testing.T) {
	programs := map[string]Program{runtime.HelperPath: runSetup}
	config := Config{Servers: 1, Workers: 1, Programs: programs, SaveTime: time.Hour}

	// loseNode switches the worker off in the middle of a save.
	loseNode := func(t *testing.T, r *Rack) (anna *User) {
		anna = r.Leader().AddMember("anna")
		r.env.Dir = t.TempDir()
		r.Must(os.WriteFile(filepath.Join(r.env.Dir, "berth.yaml"), []byte("setup: make\n"), 0o644))

		worker := r.Workers()[0]
		anna.Berth("run", "-d", "sweep", "--trust", "--image", Image, "--on", worker.Name, "--array", "0-1", "--", "true")
		anna.Await(`saving image \(1(\.0)? MiB written\)`, "get", "sweep")

		r.PowerOff(worker)
		time.Sleep(10 * time.Minute)
		anna.Await(`saving image \(waiting for unreachable node`, "get", "sweep")
		return anna
	}

	t.Run("unreachable", func(t *testing.T) {
		Run(t, config, func(t *testing.T, r *Rack) {
			anna := loseNode(t, r)
			time.Sleep(6 * time.Minute)
			anna.Await(`wasn't saved: gave up after 15m`, "get", "sweep")
		})
	})
	t.Run("fenced", func(t *testing.T) {
		Run(t, config, func(t *testing.T, r *Rack) {
			anna := loseNode(t, r)
			r.Leader().Berth("admin", "node", "fence", r.Workers()[0].Name, "--yes")
			anna.Await(`wasn't saved: node \S+ was fenced`, "get", "sweep")
		})
	})
}
