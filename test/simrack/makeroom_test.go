package simrack

import (
	"strings"
	"testing"
	"time"
)

func openNotebook(u *User, name string) string {
	return u.Berth("up", "-d", name, "-t", "shell", "--image", Image, "--gpus", "1")
}

// Runs make room for their owner's notebook, for a job with a priority, and for a reservation. Each goes on afterwards.
func TestRunsMakeRoom(t *testing.T) {
	Run(t, Config{Servers: 1, GPUs: 2}, func(t *testing.T, r *Rack) {
		root, anna := r.Hosts[0].User, r.Hosts[0].AddMember("anna")
		root.Berth("workspace", "set", "default", "--user-gpus", "2")
		submit(anna, "sweep", "--array", "0-3", "--gpus", "1", "--", "train")
		anna.AwaitRunning("sweep_1", 1)
		if text := openNotebook(anna, "first"); strings.Contains(text, "raise the limit") {
			t.Errorf("the start advises what isn't needed:\n%s", text)
		}
		time.Sleep(time.Minute)
		anna.AwaitRunning("first", 1)
		anna.Berth("stop", "sweep")

		time.Sleep(3 * time.Minute)
		submit(root, "urgent", "--gpus", "2", "--priority", "100", "--", "sleep", "5")
		openNotebook(anna, "later")
		anna.AwaitRunning("later", 1)
		anna.Await(`later .*\(borrowed\)`, "ps")
		anna.Await(`Guarantee: .*may be preempted`, "get", "later")
		anna.Berth("stop", "first")
		time.Sleep(time.Minute)
		root.Berth("wait", "urgent")
		anna.AwaitRunning("later", 2)

		root.Berth("admin", "reservation", "create", "2", "--from", "+2m", "--for", "10s", "--name", "class")
		if text := anna.Berth("start", "first"); !strings.Contains(text, "reservation class needs") {
			t.Errorf("the start doesn't say when the run has to make room:\n%s", text)
		}
		time.Sleep(2 * time.Minute)
		anna.AwaitRunning("first", 3)
	})
}

func TestPreemptibleGangGivesWayUnderALimit(t *testing.T) {
	Run(t, Config{Servers: 1, GPUs: 4}, func(t *testing.T, r *Rack) {
		root, anna, bob := r.Hosts[0].User, r.Hosts[0].AddMember("anna"), r.Hosts[0].AddMember("bob")
		root.Berth("workspace", "set", "default", "--gpus", "2")
		submit(anna, "low", "--gang", "2", "--gpus", "1", "--priority", "-10", "--preemptible", "--", "train")
		anna.AwaitRunning("low-1", 1)
		submit(bob, "normal", "--gpus", "1", "--", "train")
		bob.AwaitRunning("normal", 1)
		bob.Berth("stop", "normal")
		anna.AwaitRunning("low-0", 2)
		anna.AwaitRunning("low-1", 2)
	})
}
