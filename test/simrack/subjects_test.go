package simrack

import (
	"context"
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/internal/retry"
	"berth/model"
	"berth/runtime"
	"berth/test/support/tier"
)

// A belonging creates something of one kind on the user's host. check gets it back through another host, as its owner would.
type belonging func(u *User) (check func(*User))

var belongings = map[model.SubjectKind]belonging{
	model.SubjectVolume: func(u *User) func(*User) {
		nb := newNotebook(u, "nb")
		nb.stop()
		_, _ = u.Client().BackUpVolume(u.rack.t.Context(), "nb") // without waiting; it fails if there is no store yet
		return func(u *User) {
			if nb.User = u; strings.Contains(u.Berth("volume", "get", "nb", "-o", "json"), model.ReasonVolumeLost) {
				u.Berth("volume", "restore", "nb", "--yes")
			}
			nb.start()
		}
	},
	model.SubjectLog: func(u *User) func(*User) {
		submit(u, "logged", "--", "score", "0.25")
		u.Berth("wait", "logged")
		return func(u *User) { u.Await("loss 0.25", "logs", "logged") }
	},
	model.SubjectResults: func(u *User) func(*User) {
		submit(u, "scored", "--", "score", "0.5")
		u.Berth("wait", "scored")
		return func(u *User) {
			dir := u.rack.t.TempDir()
			u.Berth("job", "results", "scored", dir)
			if text, err := os.ReadFile(filepath.Join(dir, "metrics.json")); string(text) != `{"loss":0.5}` {
				u.rack.t.Errorf("the results are %q: %v", text, err)
			}
			u.Berth("cp", "scored:"+runtime.ResultsPath+"/metrics.json", filepath.Join(dir, "one.json"))
			if text, err := os.ReadFile(filepath.Join(dir, "one.json")); string(text) != `{"loss":0.5}` {
				u.rack.t.Errorf("the copied file is %q: %v", text, err)
			}
		}
	},
	model.SubjectUpload: func(u *User) func(*User) {
		dir, data := filepath.Join(u.rack.t.TempDir(), "code"), make([]byte, uploadBytes)
		u.rack.Must(os.Mkdir(dir, 0o700))
		rand.Read(data)
		u.rack.Must(os.WriteFile(filepath.Join(dir, "train.py"), data, 0o600))
		u.Berth("workspace", "set", "default", "--gpus", "2")
		u.Berth("up", "blocker", "--image", Image, "--gpus", "2")
		submit(u, "queued", "--gpus", "1", "--upload", dir, "--", "readcode")
		return func(u *User) {
			u.Berth("rm", "blocker", "--yes")
			u.Berth("wait", "queued")
		}
	},
	model.SubjectBlob: func(u *User) func(*User) {
		u.Berth("up", "dev", "--image", Image)
		u.Berth("image", "save", "dev", "env")
		u.Berth("rm", "dev", "--yes")
		return func(u *User) {
			u.Await("library/env:", "image", "ls")
			u.Berth("run", "-d", "on-env", "--image", "env", "--", "sleep", "1")
			u.Berth("wait", "on-env")
		}
	},
}

const uploadBytes = 1<<20 + 100 // a backup has two parts

var disasterPrograms = map[string]Program{"score": scoring["score"], "readcode": func(_ context.Context, spec runtime.Spec) int {
	if data, err := os.ReadFile(HostPath(spec, "/workspace/code/train.py")); err != nil || len(data) != uploadBytes {
		return 1
	}
	return 0
}}

// A disaster happens to a cluster whose belongings are on origin. It returns a host that works afterwards.
type disaster func(r *Rack, origin *Host) *Host

// settle is enough time for all due backups.
func settle() { time.Sleep(time.Minute) }

func replace(r *Rack, h *Host) {
	r.Hosts[0].Berth("admin", "node", "drain", h.Name, "--now", "--volumes", "--wait")
	r.Hosts[0].Berth("admin", "node", "remove", h.Name)
	r.PowerOff(h)
}

// fullestBackupNode returns the worker with the most backups.
func fullestBackupNode(r *Rack) *Host {
	return slices.MaxFunc(r.Workers(), func(a, b *Host) int { return len(keptOutputs(a)) - len(keptOutputs(b)) })
}

var disasters = map[string]disaster{
	"all nodes die": func(r *Rack, origin *Host) *Host {
		origin.Berth("admin", "cluster", "set", "--bucket", BucketURL)
		time.Sleep(2 * SnapshotDelay)
		return r.LoseAllNodes()
	},
	"drain": func(r *Rack, origin *Host) *Host {
		replace(r, origin)
		return r.Hosts[0]
	},
	"node dies": func(r *Rack, origin *Host) *Host {
		loseForGood(r, origin)
		return r.Hosts[0]
	},
	"backup node dies, then the node": func(r *Rack, origin *Host) *Host {
		loseForGood(r, fullestBackupNode(r))
		settle()
		loseForGood(r, origin)
		return r.Hosts[0]
	},
	"drain, then the backup node dies": func(r *Rack, origin *Host) *Host {
		target := fullestBackupNode(r)
		replace(r, origin)
		settle()
		loseForGood(r, target)
		return r.Hosts[0]
	},
}

// TestEverySubjectSurvivesEveryDisaster fails for a new kind of subject until belongings has it.
func TestEverySubjectSurvivesEveryDisaster(t *testing.T) {
	tier.Gate(t)
	for name, strike := range disasters {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Servers: 3, Workers: 2, Programs: disasterPrograms}, func(t *testing.T, r *Rack) {
				origin := r.Hosts[2]
				cordon(origin, r.Hosts[:2]...)
				for _, worker := range r.Workers() { // they only store the backups
					origin.Berth("admin", "node", "set", worker.Name, "--runs", "off")
				}
				check := createBelongings(t, origin.User)
				settle()
				uncordon(origin, r.Hosts[0])
				survivor := strike(r, origin)
				check(survivor.User)
			})
		})
	}
}

func uncordon(at *Host, h *Host) { at.Berth("admin", "node", "uncordon", h.Name) }

// Without a backup of an image, neither a drain nor a removal goes through silently.
func TestNodeWithTheOnlyCopyOfAnImageStays(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		root, worker := r.Hosts[0], r.Hosts[1]
		root.Berth("admin", "node", "cordon", root.Name)
		root.Berth("up", "dev", "--image", Image, "--storage-policy", "delete")
		root.Berth("image", "save", "dev", "env")
		root.Berth("rm", "dev", "--yes")
		awaitVolumeCount(r, 0, worker)
		wantRefusal(t, root.User, "only copy of image docker.io/library/env:latest", "admin", "node", "drain", worker.Name, "--now", "--volumes", "--wait")
		wantRefusal(t, root.User, "only copy of image docker.io/library/env:latest", "admin", "node", "remove", worker.Name)
		root.Berth("admin", "node", "uncordon", root.Name)
		replace(r, worker)
		root.Berth("up", "nb", "--image", "env")
		wantRefusal(t, root.User, "in use by nb", "image", "rm", "env")
	})
}

// training counts its steps in a file, one each minute, up to 14.
var training = map[string]Program{"train": func(ctx context.Context, spec runtime.Spec) int {
	file := HostPath(spec, "/workspace/steps")
	steps, _ := os.ReadFile(file)
	for len(steps) < 14 && retry.Sleep(ctx, time.Minute, nil) {
		if steps = append(steps, '.'); os.WriteFile(file, steps, 0o600) != nil {
			return 1
		}
	}
	return 0
}}

func TestJobsResumeAfterTheLossOfTheirNode(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 2, Programs: training}, func(t *testing.T, r *Rack) {
		root, lost := r.Hosts[0], r.Hosts[1]
		root.Berth("admin", "cluster", "set", "--backup-interval", "10m")
		root.Berth("admin", "node", "set", root.Name, "--runs", "off")
		cordon(root, r.Hosts[2])
		submit(root.User, "single", "--restart", "on-loss", "--", "train")
		submit(root.User, "sweep", "--restart", "on-loss", "--array", "0-1", "--", "train")
		submit(root.User, "gang", "--gang", "2", "--", "train")
		time.Sleep(12 * time.Minute)
		r.PowerOff(lost)
		uncordon(root, r.Hosts[2])
		root.Await(`"reachable": false`, "admin", "node", "get", lost.Name, "-o", "json")
		root.Berth("admin", "node", "fence", lost.Name)
		time.Sleep(6 * time.Minute) // enough from step 9, but not from step 0
		for _, job := range []string{"single", "sweep", "gang"} {
			root.Berth("wait", job, "--timeout", "1s")
		}
	})
}

func TestImageLivesAsLongAsABackupNeedsIt(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		root.Berth("admin", "cluster", "set", "--bucket", BucketURL)
		newNotebook(root.User, "dev")
		root.Berth("image", "save", "dev", "env")
		up := func(name string, flags ...string) (digest string) {
			root.Berth(append([]string{"up", name, "--template", "lab", "--storage", "16MiB"}, flags...)...)
			run, _ := root.AwaitRunning(name, 1)
			return run.Spec.ImageDigest
		}
		saved := up("nb", "--image", "env")
		root.Berth("volume", "backup", "nb")
		root.Berth("rm", "nb", "--yes", "--wait")
		settle()
		root.Berth("image", "rm", "env")
		settle()
		if digest := up("again", "--image", "env", "--volume", "nb@latest"); digest != saved {
			t.Errorf("the restored notebook has image %s, want %s", digest, saved)
		}
		root.Berth("rm", "again", "--yes", "--wait")
		for _, name := range []string{"nb", "again"} {
			root.Berth("volume", "rm", name, "--purge", "--yes")
		}
		settle()
		wantOutput(t, root.User, "image ls", "(backup)", false)
		for name := range r.Bucket.Objects() {
			if strings.Contains(name, "outputs/") {
				t.Errorf("the bucket still has %s", name)
			}
		}
	})
}
