package simrack

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/cluster/recovery"
	"berth/docs/runbooks"
	"berth/model"
	"berth/test/support/tier"
)

// emergency is the situation in which the commands of a runbook are run.
type emergency struct {
	config Config
	// provoke returns pairs of a word in the runbook and its value in this cluster.
	provoke func(*drill) []string
	named   bool         // berth status names the runbook
	check   func(*drill) // after the last command
}

// drill is the cluster in which one runbook is run.
type drill struct {
	*Rack
	notebook   *notebook         // of notebookOnWorker
	beforeLine map[string]func() // events in the middle of the runbook that haven't happened yet
}

// loseNotebookVolume deletes the volume of nb while its node is off.
func loseNotebookVolume(r *drill) {
	root, worker := r.Hosts[0], r.Hosts[1]
	r.PowerOff(worker)
	worker.Volumes.Reboot()
	volumes, err := worker.Volumes.List(r.t.Context())
	r.Must(err)
	r.Must(worker.Volumes.Remove(r.t.Context(), volumes[0].ID))
	worker.Start()
	root.Await("berth admin runbook volume-lost", "status")
}

var twoNodes = Config{Servers: 1, Workers: 1}

// notebookOnWorker starts the notebook nb on host-2, and backs up its volume.
func notebookOnWorker(r *drill) {
	root := r.Hosts[0]
	root.Berth("admin", "cluster", "set", "--trust-worker-volumes")
	cordon(root, root)
	r.notebook = newNotebook(root.User, "nb")
	root.Berth("admin", "node", "uncordon", root.Name)
	root.Berth("volume", "backup", "nb")
}

func await(pattern string, args ...string) func(*drill) {
	return func(r *drill) { r.Hosts[0].Await(pattern, args...) }
}

func wantSolved(r *drill, runbook string) {
	if status := r.Hosts[0].Berth("status"); strings.Contains(status, "berth admin runbook "+runbook) {
		r.t.Errorf("berth status still names the runbook: %s", status)
	}
}

var emergencies = map[string]emergency{
	"node-unreachable": {twoNodes, func(r *drill) []string {
		notebookOnWorker(r)
		r.PowerOff(r.Hosts[1])
		r.Hosts[0].Await("host-2 is unreachable", "status")
		return nil
	}, true, await("Status: RUNNING .*Node: host-1", "get", "nb")},
	"node-not-ready": {twoNodes, func(r *drill) []string {
		r.beforeLine["systemctl restart berthd"] = r.Hosts[1].Containers.Block("List") // containerd hangs until the operator repairs it
		r.Hosts[0].Await("host-2 isn't ready", "status")
		submit(r.Hosts[0].User, "train", "--on", "host-2", "--", "sleep", "3600")
		return nil
	}, true, await("Status: RUNNING .*Node: host-2", "get", "train")},
	"gpu-fault": {twoNodes, func(r *drill) []string {
		breakGPU(r.Hosts[1], r.Hosts[1].GPUs[1])
		return nil
	}, true, await("State: free", "admin", "device", "get", "host-2/1")},
	"no-leader": {Config{Servers: 3}, func(r *drill) []string {
		r.PowerOff(r.Hosts[1:]...)
		return []string{"gpu-1:7181", r.Hosts[0].Address()}
	}, true, func(r *drill) { r.Hosts[0].AwaitVoters(3) }},
	"damaged-files": {Config{Servers: 3}, func(r *drill) []string {
		r.Hosts[1].Stop()
		r.Must(os.RemoveAll(filepath.Join(r.Hosts[1].Dir, "raft")))
		return nil
	}, false, func(r *drill) { r.Hosts[1].AwaitVoters(3) }},
	"undo": {Config{Servers: 1}, func(r *drill) []string {
		file := filepath.Join(r.t.TempDir(), "lab.snapshot")
		r.Hosts[0].Berth("admin", "cluster", "snapshot", "save", file)
		newNotebook(r.Hosts[0].User, "nb")
		return []string{"lab.snapshot", file}
	}, false, await("berth admin runbook undo", "status")},
	"restore": {twoNodes, func(r *drill) []string {
		server, worker := r.Hosts[0], r.Hosts[1]
		_, r.notebook = newPair(r.Rack)
		r.PowerOff(worker)
		server.Await("host-2 is unreachable", "status")
		r.beforeLine["berthd restore /var/lib/berth/volumes/backups --key-file secret.key"] = func() { // the worker was replaced
			r.notebook.awaitRun(server)
			worker.loseDisk()
			r.Join(server, model.NodeWorker, worker)
			r.notebook.backUp()
			time.Sleep(SnapshotDelay)
			r.PowerOff(server)
		}
		return nil
	}, true, func(r *drill) {
		r.notebook.User = r.Hosts[1].User
		r.notebook.Await("host-1 is lost", "status")
		r.notebook.awaitRun(r.Hosts[1])
	}},
	"disk-full": {twoNodes, func(r *drill) []string {
		notebookOnWorker(r)
		r.Hosts[0].Berth("stop", "nb", "--wait")
		node, err := r.Hosts[0].Client().Nodes.Get(r.t.Context(), "host-2")
		r.Must(err)
		size := fmt.Sprint(node.Facts.StorageMiB*90/100, "MiB") // the most without a warning
		r.Hosts[0].Berth("up", "-d", "large", "--image", Image, "--on", "host-2", "--gpus", "2", "--storage", size, "--", "sleep", "infinity")
		return nil
	}, true, func(r *drill) {
		r.Hosts[0].Await("Node: host-1", "volume", "get", "nb")
		wantSolved(r, "disk-full")
	}},
	"volume-lost": {twoNodes, func(r *drill) []string {
		notebookOnWorker(r)
		r.beforeLine["berth stop nb --wait"] = func() { loseNotebookVolume(r) } // the steps before are for a late backup
		return nil
	}, false, func(r *drill) {
		r.Hosts[0].AwaitRunning("nb", 3) // run 2 has failed without its volume
		r.notebook.work()
		wantSolved(r, "volume-lost")
	}},
	"jobs-pending": {Config{Servers: 1}, func(r *drill) []string {
		r.Hosts[0].Berth("workspace", "set", "default", "--daily-budget", "1")
		submit(r.Hosts[0].User, "train", "--gpus", "1", "--", "sleep", "3600")
		return nil
	}, true, func(r *drill) { r.Hosts[0].AwaitRunning("train", 1) }},
	"service-down": failedService(),
	"wrong-clock": {Config{Servers: 1}, func(r *drill) []string {
		r.Hosts[0].ClockError.Store(int64(24 * time.Hour))
		r.Hosts[0].AddMember("anna")
		r.Hosts[0].ClockError.Store(0)
		return nil
	}, true, func(r *drill) { wantSolved(r, "wrong-clock") }},
	"break-in": {Config{Servers: 1}, func(r *drill) []string {
		root := r.Hosts[0]
		root.AddMember("anna")
		root.Berth("admin", "cluster", "token", "create")
		return []string{"KEY_ID", strings.TrimSpace(root.Berth("key", "ls", "-o", "name")),
			"TOKEN_ID", strings.TrimSpace(root.Berth("admin", "cluster", "token", "ls", "-o", "name"))}
	}, false, await("revoked", "admin", "cluster", "token", "ls")},
}

// failedService is a service whose first start fails.
func failedService() emergency {
	m := &modelServers{}
	provoke := func(r *drill) []string {
		m.Rack = r.Rack
		m.failedStarts.Store(1)
		r.Hosts[0].AddMember("anna").do("up chat -d --serve 8000 --image " + Image + " -- serve")
		return []string{"OWNER/NAME", "anna/chat"}
	}

	config := Config{Servers: 1, Programs: map[string]Program{"serve": m.serve}}
	return emergency{config, provoke, true, func(r *drill) { wantSolved(r, "service-down") }}
}

var shellBlock = regexp.MustCompile("(?s)```sh\n(.*?)```")

// TestRunbooks runs all blocks of shell code of each runbook, in their order.
func TestRunbooks(t *testing.T) {
	tier.Gate(t)
	for _, book := range runbooks.All() {
		t.Run(book.Name, func(t *testing.T) {
			e, known := emergencies[book.Name]
			if !known {
				t.Fatal("the runbook has no emergency")
			}
			Run(t, e.config, func(t *testing.T, rack *Rack) {
				r := &drill{Rack: rack, beforeLine: map[string]func(){}}
				names := strings.NewReplacer(append(e.provoke(r), "gpu-", "host-", "'", "")...)
				if e.named {
					r.Hosts[0].Await("berth admin runbook "+book.Name, "status")
				}
				for _, block := range shellBlock.FindAllStringSubmatch(book.Text, -1) {
					for line := range strings.Lines(strings.TrimSpace(names.Replace(block[1]))) {
						typeLine(r, line)
					}
				}
				for line := range r.beforeLine {
					t.Errorf("the runbook has no line %q", line)
				}
				e.check(r)
			})
		})
	}
}

// typeLine runs a line of a runbook on the first node, or on the node in a comment such as "# on host-2".
func typeLine(r *drill, line string) {
	line, place, _ := strings.Cut(line, "# on ")
	if line = strings.TrimSpace(line); r.beforeLine[line] != nil {
		r.beforeLine[line]()
		delete(r.beforeLine, line)
	}
	h, words := r.Hosts[max(0, slices.IndexFunc(r.Hosts, func(h *Host) bool { return h.Name == strings.TrimSpace(place) }))], strings.Fields(line)
	switch strings.Join(words[:2], " ") {
	case "systemctl stop":
		h.Stop()
	case "systemctl start", "systemctl restart":
		h.Stop()
		h.Start()
	case "berthd recover":
		r.Must(h.Recover())
	case "berthd restore":
		h.Restore(h.BackupsDir(), recovery.Options{Key: r.Hosts[0].Key(), Wait: recovery.DefaultWait})
	case "berthd rejoin": // under systemd, the command stops and starts berthd
		h.Stop()
		r.Must(h.Rejoin(strings.Join(words[2:], "")))
		h.Start()
	default:
		if words[0] != "berth" {
			r.t.Fatalf("the test can't run %s", line)
		}
		if strings.Contains(h.Berth(append(words[1:], "--help")...), "--yes ") { // a person answers the question
			words = append(words, "--yes")
		}
		h.Berth(words[1:]...)
	}
	time.Sleep(5 * time.Second) // a person reads the output
}

// The runbook's last block restores a backup. The other ways to go on must end the alarm too.
func TestAlarmOfLostVolumeEnds(t *testing.T) {
	for _, line := range []string{"berth start nb --fresh-volume", "berth rm nb"} {
		t.Run(line, func(t *testing.T) {
			Run(t, twoNodes, func(_ *testing.T, rack *Rack) {
				r := &drill{Rack: rack}
				notebookOnWorker(r)
				loseNotebookVolume(r)
				typeLine(r, line)
				wantSolved(r, "volume-lost")
			})
		})
	}
}
