package simrack

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/runtime"
	"berth/test/support/tier"
)

// projectBytes is the size of the project that newProject creates. It can't be compressed.
const projectBytes = 4 << 20

// projectPrograms has the program "check VERSION DURATION", which fails unless its main.py is that version.
var projectPrograms = map[string]Program{"check": func(ctx context.Context, spec runtime.Spec) int {
	args := spec.Args[1:]
	code, _ := os.ReadFile(HostPath(spec, "/workspace/train/main.py"))
	if strings.TrimSpace(string(code)) != args[0] {
		return 1
	}

	duration, _ := time.ParseDuration(args[1])
	select {
	case <-time.After(duration):
		return 0
	case <-ctx.Done():
		return 1
	}
}}

func newProject(u *User) checkout {
	c := newCheckout(u, "true")
	data := make([]byte, projectBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	u.rack.Must(os.WriteFile(filepath.Join(c.dir, "data"), data, 0o600))
	return c
}

// submitVersion edits the project, and submits a job that checks for the edit. The job and the version have one name.
func (c checkout) submitVersion(name, duration string, flags ...string) {
	c.shell("echo " + name + " >main.py")
	submit(c.User, name, append(flags, "--upload", c.dir, "--", "check", name, duration)...)
}

// storedUploads returns the paths of the archives on a host.
func storedUploads(h *Host) []string {
	paths, err := filepath.Glob(filepath.Join(h.Dir, "uploads", "*"))
	h.rack.Must(err)
	return paths
}

// Each edit leaves a whole archive on the server. Only those of unfinished jobs may use up the user's quota.
func TestEditsDoNotUseUpTheUploadQuota(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Programs: projectPrograms}, func(t *testing.T, r *Rack) {
		server := r.Hosts[0]
		anna := newCheckout(server.AddMember("anna"), "true")

		for i := range model.MaxUserUploadBytes/model.MaxUploadBytes + 2 {
			version := fmt.Sprint("edit-", i)
			anna.submitVersion(version, "1s")
			anna.Berth("wait", version)

			// Make the archives look as large as an upload can be.
			for _, path := range storedUploads(server) {
				r.Must(os.Truncate(path, model.MaxUploadBytes))
				r.Must(os.Chtimes(path, time.Now(), time.Now()))
			}
			time.Sleep(time.Second)
		}
	})
}

// The worker is also the only node that could store a backup of the upload.
func TestWorkerReceivesOnlyChanges(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 1, Programs: projectPrograms}, func(t *testing.T, r *Rack) {
		anna := newProject(r.Hosts[0].AddMember("anna"))
		worker := r.Hosts[1]
		bytesFor := func(version string) int {
			before := r.Net.Received(worker.IP)
			anna.submitVersion(version, "2m", "--on", worker.Name)
			anna.Berth("wait", version)
			return r.Net.Received(worker.IP) - before
		}

		if got := bytesFor("first"); got > projectBytes*5/4 {
			t.Errorf("the first job took %d bytes, so the archive was sent twice", got)
		}
		if got := bytesFor("edited"); got > projectBytes/16 {
			t.Errorf("an edit took %d bytes", got)
		}

		// The same upload again finds the worker's own copy damaged.
		for _, path := range storedUploads(worker) {
			r.Must(os.Truncate(path, projectBytes/2))
		}
		submit(anna.User, "again", "--on", worker.Name, "--upload", anna.dir, "--", "check", "edited", "1s")
		anna.Berth("wait", "again")
	})
}

// A running job's upload has no backup at first, because the job's node has a copy.
func TestUploadOfRunningJobSurvives(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	for _, order := range []string{"server first", "worker first"} {
		t.Run(order, func(t *testing.T) {
			Run(t, Config{Servers: 3, Workers: 1, Programs: projectPrograms}, func(t *testing.T, r *Rack) {
				root, server, worker := r.Hosts[0], r.Hosts[2], r.Hosts[3]
				root.Berth("admin", "cluster", "set", "--backup-interval", "off")
				for _, h := range r.Servers() {
					root.Berth("admin", "node", "cordon", h.Name)
				}
				newProject(server.User).submitVersion("train", "24h", "--restart", "on-loss")
				root.AwaitRunning("train", 1)
				for _, h := range r.Servers()[:2] {
					root.Berth("admin", "node", "uncordon", h.Name)
				}
				settle()

				switch order {
				case "server first":
					r.PowerOff(server)
					time.Sleep(2 * time.Minute)
					loseForGood(r, worker)
				case "worker first":
					loseForGood(r, worker)
				}

				// The program fails at once without the code.
				root.AwaitRunning("train", 2)
				settle()
				root.AwaitRunning("train", 2)
			})
		})
	}
}

func TestUploadOfLongJobIsBackedUp(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 1, Programs: projectPrograms}, func(t *testing.T, r *Rack) {
		root, worker := r.Hosts[0], r.Hosts[1]
		newProject(root.User).submitVersion("train", "24h", "--on", worker.Name)

		time.Sleep(59 * time.Minute)
		if got := keptOutputs(worker); len(got) > 0 {
			t.Errorf("backed up within the hour: %v", got)
		}
		time.Sleep(3 * time.Minute)
		if len(keptOutputs(worker)) == 0 {
			t.Error("not backed up after an hour")
		}
	})
}
