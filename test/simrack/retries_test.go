package simrack

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/runtime"
)

// The node's berthd dies after it has saved a setup's image, while the leader reads the image's manifest.
func TestSetupSurvivesKillAfterSave(t *testing.T) {
	programs := map[string]Program{runtime.HelperPath: runSetup}
	Run(t, Config{Servers: 1, Workers: 1, Programs: programs}, func(t *testing.T, r *Rack) {
		worker := r.Workers()[0]
		anna := r.Leader().AddMember("anna")
		r.env.Dir = t.TempDir()
		r.Must(os.WriteFile(filepath.Join(r.env.Dir, "berth.yaml"), []byte("setup: make\n"), 0o644))

		release := worker.Containers.Block("ReadBlob")
		anna.Berth("run", "-d", "train", "--trust", "--image", Image, "--on", worker.Name, "--", "sleep", "1000")
		anna.Await(`saving image`, "get", "train")
		time.Sleep(10 * time.Second)

		r.Kill(worker)
		release()
		worker.Start()
		anna.AwaitRunning("train", 1)
	})
}

// A loop that has no warning of its own shows up in berth status while it keeps failing.
func TestStatusShowsEndlessRetries(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		leader := r.Leader()
		worker := r.Workers()[0]
		leader.Berth("run", "-d", "train", "--image", Image, "--on", worker.Name, "--", "sleep", "1000")
		leader.AwaitRunning("train", 1)

		const attempts = 20 // the node tries every 30 seconds
		for range attempts {
			worker.Volumes.FailNext("Remove", errors.New("input/output error"))
		}
		leader.Berth("rm", "train", "--yes", "--wait")
		leader.Berth("volume", "rm", "train", "--yes")

		time.Sleep(6 * time.Minute)
		leader.Await(`node `+worker.Name+`: .*failed to delete volume.*input/output error`, "status")

		time.Sleep(10 * time.Minute)
		if status := leader.Berth("status"); strings.Contains(status, "input/output error") {
			t.Errorf("the warning outlasts the failure:\n%s", status)
		}
	})
}
