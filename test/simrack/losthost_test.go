package simrack

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"berth/model"
	"berth/runtime"
	"berth/test/support/tier"
)

const (
	failover = 90 * time.Second
	lease    = failover + model.DefaultStopGrace*time.Second
)

// waits is the flag with which submit waits for the end of the job.
const waits = "--detach=false"

// submit submits a job. The arguments end with "--" and the command.
func submit(u *User, name string, args ...string) {
	u.rack.t.Helper()
	u.Berth(slices.Concat([]string{"run", "-d", name, "--image", Image}, args)...)
}

func hasEnded(u *User, run *model.Run) bool {
	run, err := u.client.Runs.Get(u.rack.t.Context(), run.ID)
	u.rack.Must(err)
	return run.Phase.IsTerminal()
}

// A job moves after its failover time if its host is cut off, or has no berthd, so that only the guard can end the job.
// The job never runs on two hosts, and the cluster doesn't call its run ended while the container runs.
func TestJobLeavesSilentHost(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	for name, silence := range map[string]func(*Rack, ...*Host){"cut off": (*Rack).CutOff, "killed": (*Rack).Kill} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Servers: 1, Workers: 2}, func(t *testing.T, r *Rack) {
				server := r.Hosts[0]
				cordon(server, server)
				submit(server.User, "train", "--gpus", "1", "--restart", "on-unreachable:"+failover.String(), "--", "/bin/workload", "ignore-term")
				first, lost := server.AwaitRunning("train", 1)
				other := Without(r.Workers(), lost)[0]
				end := time.Now().Add(lease)
				silence(r, lost)
				time.Sleep(failover * 2 / 3)
				if len(lost.Containers.Running()) == 0 {
					t.Error("the job has ended long before its failover time")
				}
				for step := 0; time.Now().Before(end) && len(other.Containers.Started()) == 0; step++ {
					if step%10 == 0 && hasEnded(server.User, first) { // a request in each step would cost seconds
						break
					}
					time.Sleep(10 * time.Millisecond)
				}
				if len(lost.Containers.Running()) > 0 {
					t.Errorf("the job still runs on %s; the containers of %s: %v", lost.Name, other.Name, other.Containers.Running())
				}
				server.AwaitRunning("train", 2)
			})
		})
	}
}

// The server that has received the upload loses its power. It runs a single job, the task of an array and a member of a
// gang. After the failover time, all start again on the other hosts with the uploaded files, without --retries.
func TestJobsSurviveLostHost(t *testing.T) {
	found := make(chan string, 100) // the files of each container at its start
	train := func(ctx context.Context, spec runtime.Spec) int {
		dir := HostPath(spec, spec.Dir)
		files, _ := fs.Glob(os.DirFS(dir), "*") // the pattern is valid
		found <- fmt.Sprint(files)
		if os.WriteFile(filepath.Join(dir, "written"), nil, 0o600) == nil {
			<-ctx.Done()
		}
		return 1
	}
	Run(t, Config{Servers: 3, Programs: map[string]Program{"train": train}}, func(t *testing.T, r *Rack) {
		lost, survivor, spare, dir := r.Hosts[0], r.Hosts[1], r.Hosts[2], t.TempDir()
		r.Must(os.WriteFile(filepath.Join(dir, "code"), nil, 0o600))
		command := []string{"--upload", dir, "--restart", "on-unreachable:" + failover.String(), "--", "train", "long"}
		awaitAll := func(attempt int, names ...string) {
			t.Helper()
			for _, name := range names {
				survivor.AwaitRunning(name, attempt)
			}
		}
		cordon(lost, survivor, spare)
		submit(lost.User, "single", command...)
		submit(lost.User, "sweep", append([]string{"--array", "0"}, command...)...)
		awaitAll(1, "single", "sweep_0")
		lost.Berth("admin", "node", "uncordon", survivor.Name)
		submit(lost.User, "gang", append([]string{"--gang", "2", "--gpus", "2"}, command...)...)
		awaitAll(1, "gang-0", "gang-1")
		lost.Berth("admin", "node", "uncordon", spare.Name)
		time.Sleep(5 * time.Second) // a cordoned node takes no backups, so the upload gets its backup only now

		r.PowerOff(lost)
		time.Sleep(lease)
		awaitAll(2, "single", "sweep_0", "gang-0", "gang-1")
		counts := map[string]int{}
		for range len(found) {
			counts[<-found]++
		}
		if counts["[code]"] != 7 || counts["[code written]"] != 1 { // the surviving member has kept its volume
			t.Errorf("the files at the start of the containers: %v", counts)
		}
		survivor.Await("single got a new volume on node", "events", "--last", "0", "-o", "json")
	})
}
