package simrack

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/cluster/notify/send"
	"berth/runtime"
)

// resumable has the program "train". It succeeds if it finds its checkpoint. Otherwise it saves a checkpoint and a
// result, and works until it is stopped.
var resumable = map[string]Program{"train": func(ctx context.Context, spec runtime.Spec) int {
	write := func(name string) error { return os.WriteFile(HostPath(spec, name), []byte("saved"), 0o600) }
	if text, _ := os.ReadFile(HostPath(spec, "/workspace/checkpoint")); string(text) == "saved" && write(runtime.ResultsPath+"/last.pt") == nil {
		return 0
	}
	if errors.Join(write("/workspace/checkpoint"), write(runtime.ResultsPath+"/best.pt")) == nil {
		<-ctx.Done()
	}
	return 1
}}

func wantResults(t *testing.T, u *User, job string, files ...string) {
	t.Helper()
	dir := t.TempDir()
	out := u.Berth("job", "results", job, dir)
	for _, name := range files {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			t.Errorf("%v:\n%s", err, out)
		}
	}
}

func TestMembersContinueFromTheirCheckpoints(t *testing.T) {
	Run(t, Config{Servers: 1, Programs: resumable}, func(t *testing.T, r *Rack) {
		host, code := r.Hosts[0], t.TempDir()
		anna := host.AddMember("anna")
		r.Must(os.WriteFile(filepath.Join(code, "checkpoint"), []byte("uploaded"), 0o600))
		for name, stop := range map[string]func(){
			"limit":  func() { time.Sleep(time.Minute) },
			"cancel": func() { anna.Berth("job", "cancel", "cancel") },
			"drain": func() {
				host.Berth("node", "drain", host.Name, "--now", "--wait")
				host.Berth("node", "undrain", host.Name)
			},
		} {
			submit(anna, name, "--array", "0-1", "--gpus", "1", "--max-duration", "1m", "--upload", code, "--", "train")
			anna.AwaitRunning(name+"_0", 1)
			anna.AwaitRunning(name+"_1", 1)
			stop()
			anna.Await("Kept: until", "job", "get", name)
			time.Sleep(5 * time.Second) // the node trims the volumes
			anna.Berth("job", "submit", name, "--again")
			anna.Berth("job", "wait", name)
			wantResults(t, anna, name, "0/best.pt", "0/last.pt", "1/best.pt", "1/last.pt")
			anna.Await("saved", "cp", name+"_1:/workspace/checkpoint", "-")
		}
	})
}

// The files of a job can be read while it waits for a GPU, and its next attempt adds to the same results.
func TestResultsOutliveAPreemption(t *testing.T) {
	Run(t, Config{Servers: 1, GPUs: 1, Programs: resumable}, func(t *testing.T, r *Rack) {
		root, anna := r.Hosts[0].User, r.Hosts[0].AddMember("anna")
		submit(anna, "train", "--gpus", "1", "--preemptible", "--", "train")
		anna.AwaitRunning("train", 1)
		time.Sleep(time.Second)
		submit(root, "urgent", "--gpus", "1", "--priority", "10", "--", "sleep", "infinity")
		root.Berth("instance", "wait", "urgent")
		anna.Await("saved", "cp", "train:/workspace/checkpoint", "-")
		wantResults(t, anna, "train", "best.pt")
		root.Berth("job", "cancel", "urgent")
		anna.Berth("job", "wait", "train")
		wantResults(t, anna, "train", "best.pt", "last.pt")

		time.Sleep(time.Second)
		anna.Berth("start", "train", "--fresh-volume", "--wait")
		wantResults(t, anna, "train", "best.pt", "attempt-2/last.pt")
	})
}

func TestEndedJobsExpireAfterAWarning(t *testing.T) {
	messages := make(chan string, 100)
	notify := func(_ context.Context, m send.Message) error { messages <- m.Text; return nil }
	Run(t, Config{Servers: 1, Notify: notify}, func(t *testing.T, r *Rack) {
		host := r.Hosts[0]
		anna := host.AddMember("anna")
		anna.Berth("notify", "add", "https://hooks.example.org/anna")
		submit(host.User, "foreign", "--", "sleep", "bad")
		submit(anna, "broken", "--members", "2", "--", "sleep", "bad")
		for _, name := range []string{"old", "paper"} {
			submit(anna, name, "--", "sleep", "5")
			anna.Berth("job", "wait", name)
		}
		anna.Await("Kept: until 2000-03-31", "job", "get", "old")
		anna.Await("^0 jobs", "job", "prune", "--older-than", "1d", "--yes")
		if _, err := anna.TryBerth(t.Context(), "job", "prune"); err == nil {
			t.Fatal("jobs were deleted without a confirmation")
		}
		anna.Await("^broken of anna: FAILED, ended .* ago 1 job deleted$", "job", "prune", "--status", "FAILED", "--yes")

		skipDays(r, 84)
		anna.Await("jobs old, paper are deleted from", "status")
		anna.Await("kept until you delete", "job", "keep", "paper")
		r.Within(time.Minute, func(context.Context) error {
			if len(messages) == 0 || !strings.Contains(<-messages, "berth job keep") {
				return errors.New("anna has got no warning")
			}
			return nil
		})
		skipDays(r, 7)
		anna.Await("AGE paper anna SUCCEEDED .* 91d$", "job", "ls")
		time.Sleep(time.Minute)
		if disks, err := host.Volumes.List(t.Context()); len(disks) != 1 {
			t.Errorf("the host has the disks %+v (%v)", disks, err)
		}
	})
}

// The job of a person who has left doesn't expire, and its receiver gets the results, also after its runs are deleted.
func TestResultsAreHandedOver(t *testing.T) {
	Run(t, Config{Servers: 1, Programs: resumable}, func(t *testing.T, r *Rack) {
		host := r.Hosts[0]
		anna, bob := host.AddMember("anna"), host.AddMember("bob")
		submit(bob, "train", "--", "train")
		bob.AwaitRunning("train", 1)
		host.Berth("user", "rm", "bob")
		host.Await("Kept: until you delete", "job", "get", "train")
		host.Berth("instance", "give", "train", "--to", "anna")
		wantResults(t, anna, "train", "best.pt")
		skipDays(r, 100)
		skipDays(r, 1)
		host.Await(`^\[\]$`, "runs", "ls", "-o", "json")
		wantResults(t, anna, "train", "best.pt")
	})
}

// skipDays lets days pass while the only host is off, which needs no processor time.
func skipDays(r *Rack, days time.Duration) {
	r.PowerOff(r.Hosts[0])
	time.Sleep(days * 24 * time.Hour)
	r.Hosts[0].Start()
	time.Sleep(10 * time.Second)
}
