package simrack

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/docs/runbooks"
)

// emergency is the situation in which the commands of a runbook are run.
type emergency struct {
	config Config
	// provoke returns pairs of a word in the runbook and its value in this cluster.
	provoke func(*Rack) []string
	isNamed bool        // berth status names the runbook
	check   func(*Rack) // after the last command
}

// beforeLine has the faults that happen in the middle of a runbook.
var beforeLine = map[string]func(*Rack){"volume-lost: berth stop nb --wait": loseNotebookVolume} // the steps before are for a late copy

// loseNotebookVolume deletes the volume of nb while its node is off.
func loseNotebookVolume(r *Rack) {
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

// notebookOnWorker starts the notebook nb on host-2, and copies its volume.
func notebookOnWorker(r *Rack) {
	root := r.Hosts[0]
	root.Berth("admin", "cluster", "set", "--trust-worker-volumes")
	cordon(root, root)
	newNotebook(root.User, "nb")
	root.Berth("admin", "node", "uncordon", root.Name)
	root.Berth("volume", "copy", "nb")
}

func await(pattern string, args ...string) func(*Rack) {
	return func(r *Rack) { r.Hosts[0].Await(pattern, args...) }
}

var emergencies = map[string]emergency{
	"node-unreachable": {twoNodes, func(r *Rack) []string {
		notebookOnWorker(r)
		r.PowerOff(r.Hosts[1])
		r.Hosts[0].Await("host-2 is unreachable", "status")
		return nil
	}, true, await("Status: RUNNING .*Node: host-1", "get", "nb")},
	"node-not-ready": {twoNodes, func(r *Rack) []string {
		time.AfterFunc(2*time.Minute, r.Hosts[1].Containers.Block("List")) // containerd hangs
		r.Hosts[0].Await("host-2 is not ready", "status")
		submit(r.Hosts[0].User, "train", "--on", "host-2", "--", "sleep", "3600")
		return nil
	}, true, func(r *Rack) {
		time.Sleep(2 * time.Minute)
		r.Hosts[0].Await("Status: RUNNING .*Node: host-2", "get", "train")
	}},
	"gpu-fault": {twoNodes, func(r *Rack) []string {
		breakGPU(r.Hosts[1], r.Hosts[1].GPUs[1])
		return nil
	}, true, await("State: free", "admin", "device", "get", "host-2/1")},
	"no-leader": {Config{Servers: 3}, func(r *Rack) []string {
		r.PowerOff(r.Hosts[1:]...)
		return []string{"gpu-1:7181", r.Hosts[0].Address()}
	}, true, func(r *Rack) { r.Hosts[0].AwaitVoters(3) }},
	"damaged-files": {Config{Servers: 3}, func(r *Rack) []string {
		r.Hosts[1].Stop()
		r.Must(os.RemoveAll(filepath.Join(r.Hosts[1].Dir, "raft")))
		return nil
	}, false, func(r *Rack) { r.Hosts[1].AwaitVoters(3) }},
	"restore": {Config{Servers: 1}, func(r *Rack) []string {
		file := filepath.Join(r.t.TempDir(), "lab.snapshot")
		r.Hosts[0].Berth("admin", "cluster", "snapshot", "save", file)
		newNotebook(r.Hosts[0].User, "nb")
		return []string{"lab.snapshot", file}
	}, false, await("berth admin runbook restore", "status")},
	"disk-full": {twoNodes, func(r *Rack) []string {
		notebookOnWorker(r)
		r.Hosts[0].Berth("stop", "nb", "--wait")
		r.Hosts[0].Berth("up", "-d", "large", "--image", Image, "--on", "host-2", "--gpus", "2", "--storage", "4000GiB", "--", "sleep", "infinity")
		return nil
	}, true, await("Node: host-1", "volume", "get", "nb")},
	"volume-lost": {twoNodes, func(r *Rack) []string {
		notebookOnWorker(r)
		return nil
	}, false, await("Status: RUNNING", "get", "nb")},
	"work-waits": {Config{Servers: 1}, func(r *Rack) []string {
		r.Hosts[0].Berth("workspace", "set", "default", "--daily-budget", "1")
		submit(r.Hosts[0].User, "train", "--gpus", "1", "--", "sleep", "3600")
		return nil
	}, true, func(r *Rack) { r.Hosts[0].AwaitRunning("train", 1) }},
	"wrong-clock": {Config{Servers: 1}, func(r *Rack) []string {
		r.Hosts[0].ClockError.Store(int64(24 * time.Hour))
		r.Hosts[0].AddMember("anna")
		r.Hosts[0].ClockError.Store(0)
		return nil
	}, true, func(r *Rack) {
		if status := r.Hosts[0].Berth("status"); strings.Contains(status, "wrong-clock") {
			r.t.Errorf("the cluster's time is still ahead: %s", status)
		}
	}},
	"break-in": {Config{Servers: 1}, func(r *Rack) []string {
		root := r.Hosts[0]
		root.AddMember("anna")
		root.Berth("admin", "cluster", "token", "create")
		return []string{"KEY_ID", strings.TrimSpace(root.Berth("key", "ls", "-o", "name")),
			"TOKEN_ID", strings.TrimSpace(root.Berth("admin", "cluster", "token", "ls", "-o", "name"))}
	}, false, await("revoked", "admin", "cluster", "token", "ls")},
}

var shellBlock = regexp.MustCompile("(?s)```sh\n(.*?)```")

// TestRunbooks runs all blocks of shell code of each runbook, in their order.
func TestRunbooks(t *testing.T) {
	for _, book := range runbooks.All() {
		t.Run(book.Name, func(t *testing.T) {
			e, isKnown := emergencies[book.Name]
			if !isKnown {
				t.Fatal("the runbook has no emergency")
			}
			Run(t, e.config, func(t *testing.T, r *Rack) {
				names := strings.NewReplacer(append(e.provoke(r), "gpu-", "host-", "'", "")...)
				if e.isNamed {
					r.Hosts[0].Await("berth admin runbook "+book.Name, "status")
				}
				for _, block := range shellBlock.FindAllStringSubmatch(book.Text, -1) {
					for line := range strings.Lines(strings.TrimSpace(names.Replace(block[1]))) {
						if happen := beforeLine[book.Name+": "+strings.TrimSpace(line)]; happen != nil {
							happen(r)
						}
						typeLine(r, line)
					}
				}
				e.check(r)
			})
		})
	}
}

// typeLine runs a line of a runbook on the first node, or on the node in a comment such as "# on host-2".
func typeLine(r *Rack, line string) {
	line, place, _ := strings.Cut(line, "# on ")
	h, words := r.Hosts[max(0, slices.IndexFunc(r.Hosts, func(h *Host) bool { return h.Name == strings.TrimSpace(place) }))], strings.Fields(line)
	switch strings.Join(words[:2], " ") {
	case "systemctl stop":
		h.Stop()
	case "systemctl start", "systemctl restart":
		h.Stop()
		h.Start()
	case "berthd recover":
		r.Must(h.Recover())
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
