package simrack

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/runtime"
	"berth/test/support/tier"
)

// The tests in this file lose a node soon after something else has happened.

func awaitDeath(r *Rack, h *Host) {
	r.PowerOff(h)
	r.Hosts[0].Await(`"reachable": false`, "admin", "node", "get", h.Name, "-o", "json")
}

// notebookOnFirstWorker leaves the server and all other workers free to store backups.
func notebookOnFirstWorker(r *Rack) *notebook {
	others := Without(r.Hosts, r.Hosts[1])
	cordon(r.Hosts[0], others...)
	n := newNotebook(r.Hosts[0].User, "nb")
	for _, h := range others {
		uncordon(r.Hosts[0], h)
	}
	return n
}

func TestRestoreAfterARollbackDoesntUndoIt(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		r.Hosts[0].Berth("admin", "cluster", "set", "--trust-worker-volumes", "--bucket", BucketURL, "--backup-interval", "off")
		n := notebookOnFirstWorker(r)
		n.Berth("volume", "backup", "nb")
		good, goodSum := n.Berth("volume", "backups", "nb", "-o", "name"), n.sum
		n.work()
		n.stop()
		n.Berth("volume", "backup", "nb")
		cordon(r.Hosts[0], r.Hosts[0])
		n.Berth("volume", "restore", "nb@"+good, "--start")
		uncordon(r.Hosts[0], r.Hosts[0])
		awaitDeath(r, r.Hosts[1])
		n.Berth("volume", "restore", "nb", "--start", "--yes")
		n.sum = goodSum
		n.work()
	})
}

// The notebook continues on the node that has its only backup.
func TestTwoNodesDieInARow(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 2}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		n := notebookOnFirstWorker(r)
		cordon(root, root)
		n.Berth("volume", "backup", "nb")
		for attempt, lost := range r.Workers() {
			awaitDeath(r, lost)
			root.Berth("admin", "node", "restore", lost.Name, "--yes", "--trust-backups")
			n.AwaitRunning("nb", attempt+2)
			uncordon(root, root)
			settle()
		}
		n.work()
	})
}

func TestGivenGangResumesAfterTheLossOfAllNodes(t *testing.T) {
	tier.Gate(t)
	untilThirdStart := func(ctx context.Context, spec runtime.Spec) int {
		file := HostPath(spec, "/workspace/starts")
		if starts, _ := os.ReadFile(file); len(starts) == 2 || os.WriteFile(file, append(starts, '.'), 0o600) != nil {
			return 0
		}
		<-ctx.Done()
		return 1
	}
	Run(t, Config{Servers: 1, Programs: map[string]Program{"train": untilThirdStart}}, func(t *testing.T, r *Rack) {
		anna, bob := r.Hosts[0].AddMember("anna"), r.Hosts[0].AddMember("bob")
		r.Hosts[0].Berth("admin", "cluster", "set", "--backup-interval", "10m", "--bucket", BucketURL)
		submit(anna, "gang", "--restart", "on-loss", "--gang", "2", "--", "train")
		settle()
		anna.Berth("stop", "gang", "--wait")
		r.Hosts[0].Berth("transfer", "gang", "--to", "bob")
		bob.Berth("start", "gang")
		time.Sleep(13 * time.Minute)
		bob.At(r.LoseAllNodes()).Berth("wait", "gang", "--timeout", "3m")
	})
}

func TestDependentRunsAfterItsInputLostANode(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 1, Programs: pipeline}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		cordon(root, root)
		submit(root.User, "train", "--restart", "on-loss", "--", "sleep", "60")
		submit(root.User, "report", "--after", "train", "--", "collect")
		root.AwaitRunning("train", 1)
		uncordon(root, root)
		awaitDeath(r, r.Hosts[1])
		root.Berth("admin", "node", "fence", r.Hosts[1].Name)
		root.Berth("wait", "report", "--timeout", "10m")
	})
}

func TestReceiverGetsNoOutdatedBackupAfterALoss(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		root, bob := r.Hosts[0], r.Hosts[0].AddMember("bob")
		n := notebookOnFirstWorker(r)
		n.Berth("volume", "backup", "nb")
		n.work() // replaces the file with the token
		n.stop()
		n.Berth("transfer", "nb", "--to", "bob")
		awaitDeath(r, r.Hosts[1])
		root.Berth("admin", "node", "restore", r.Hosts[1].Name, "--yes", "--trust-backups")
		n.User = bob
		n.start()
	})
}

func TestJobWithSecretOfRemovedUserIsntGiven(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		root, anna, file := r.Hosts[0], r.Hosts[0].AddMember("anna"), filepath.Join(t.TempDir(), "token")
		root.AddMember("bob")
		r.Must(os.WriteFile(file, []byte("hf_S3cr3t-value"), 0o600))
		anna.Berth("secret", "set", "TOKEN", "--from-file", file)
		submit(anna, "s", "--array", "0", "--secret", "TOKEN", "--", "sleep", "1")
		anna.Berth("wait", "s")
		root.Berth("admin", "user", "rm", "anna", "--yes")
		give := strings.Fields("transfer s --to bob")
		wantRefusal(t, root.User, "secret TOKEN was deleted", give...)
		root.Berth(append(give, "--allow-secrets")...)
	})
}
