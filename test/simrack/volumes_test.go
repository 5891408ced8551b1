package simrack

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"flag"
	"fmt"
	mathrand "math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"berth/model"
	"berth/runtime"
	"berth/test/support/tier"
)

// notebook is an instance whose file gets new content in each run.
type notebook struct {
	*User
	name string
	host *Host // of the latest run
	sum  [sha256.Size]byte
}

func newNotebook(u *User, name string) *notebook {
	_, err := u.Client().PutTemplate(u.rack.t.Context(), model.Template{Name: "lab", Kind: model.KindInteractive, Spec: model.Spec{Image: Image, VolumePath: "/data"}})
	u.rack.Must(err)
	u.Berth("up", name, "--template", "lab", "--gpus", "1", "--storage", "16MiB")
	return adoptNotebook(u, name)
}

// adoptNotebook is for an instance of the template lab in its first run.
func adoptNotebook(u *User, name string) *notebook {
	n := &notebook{User: u, name: name, sum: sha256.Sum256(nil)}
	n.work()
	return n
}

// work checks the file of a running notebook, and replaces it.
func (n *notebook) work() {
	t := n.rack.t
	t.Helper()
	run, err := n.LatestRun(t.Context(), n.name)
	n.rack.Must(err)
	_, n.host = n.AwaitRunning(n.name, run.Attempt)
	specs := n.host.Containers.Started()
	file := HostPath(specs[slices.IndexFunc(specs, func(s runtime.Spec) bool { return s.ID == run.ID })], "/data/model")
	if data, err := os.ReadFile(file); sha256.Sum256(data) != n.sum {
		tier.Invariant(t)
		t.Fatalf("run %d of %s on %s has other data (%v)", run.Attempt, n.name, n.host.Name, err)
	}
	data := make([]byte, 1<<20) // with its header the file needs two chunks
	rand.Read(data)
	n.sum = sha256.Sum256(data)
	n.rack.Must(os.WriteFile(file, data, 0o600))
}

func (n *notebook) start() {
	n.rack.t.Helper()
	n.Berth("start", n.name, "--wait")
	n.work()
}

func (n *notebook) stop() { n.Berth("stop", n.name, "--wait") }

func awaitVolumeCount(r *Rack, want int, hosts ...*Host) {
	r.t.Helper()
	r.Within(time.Minute, func(ctx context.Context) error {
		var all []runtime.Volume
		for _, h := range hosts {
			list, _ := h.Volumes.List(ctx)
			all = append(all, list...)
		}
		if len(all) != want {
			return fmt.Errorf("want %d volumes: %+v", want, all)
		}
		return nil
	})
}

// A script that stops a notebook and moves its volume is faster than the host, which has yet to unmount the volume.
func TestMoveRightAfterAStop(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		r.Hosts[0].Berth("admin", "cluster", "set", "--trust-worker-volumes")
		n := newNotebook(r.Hosts[0].User, "nb")
		time.AfterFunc(3*time.Second, n.host.Volumes.Block("Unmount"))
		for range 2 {
			n.stop()
			n.Berth("volume", "move", "nb")
			awaitVolumeCount(r, 0, n.host)
			n.start()
		}
	})
}

// crashAt runs a command, and kills hosts while the command's transfer waits at a step of FakeVolumes on some host.
func crashAt(r *Rack, step string, victims []*Host, args ...string) {
	r.t.Helper()
	var releases []func()
	for _, h := range r.Hosts {
		releases = append(releases, h.Volumes.Block(step))
	}
	ended := make(chan error, 1)
	go func() {
		_, err := r.Hosts[0].TryBerth(r.t.Context(), args...)
		ended <- err
	}()
	if time.Sleep(3 * time.Second); len(ended) > 0 && step != "Remove" {
		r.t.Fatalf("berth %v hasn't reached the step %s: %v", args, step, <-ended)
	}
	r.Kill(victims...)
	for _, release := range releases {
		release()
	}
	time.Sleep(15 * time.Second) // the victims become unreachable, so another server may take over
	for _, h := range victims {
		h.Start()
	}
	r.Must(<-ended)
	time.Sleep(10 * time.Second)
}

// TestCrashAtEachStepOfATransfer has the volume on one worker, and the target or the backup node is the other worker.
func TestCrashAtEachStepOfATransfer(t *testing.T) {
	tier.Full(t, "hosts")
	for party, victims := range map[string]func(r *Rack, home *Host) []*Host{
		"its worker":       func(_ *Rack, home *Host) []*Host { return []*Host{home} },
		"the other worker": func(r *Rack, home *Host) []*Host { return Without(r.Workers(), home) },
		"the leader":       func(r *Rack, _ *Host) []*Host { return []*Host{r.Leader()} },
		"all servers":      func(r *Rack, _ *Host) []*Host { return r.Servers() },
	} {
		t.Run(party, func(t *testing.T) {
			Run(t, Config{Servers: 3, Workers: 2}, func(t *testing.T, r *Rack) {
				for _, h := range r.Servers() {
					h.Berth("admin", "node", "cordon", h.Name)
				}
				n := newNotebook(r.Hosts[0].User, "nb")
				for _, step := range []string{"ListReceived", "Send", "Receive", "Finish", "Remove"} {
					n.stop()
					crashAt(r, step, victims(r, n.host), "volume", "move", "nb")
					awaitVolumeCount(r, 0, n.host)
					n.start()
				}
				for _, steps := range [][2]string{{"Send", "ListReceived"}, {"Pause", "Receive"}, {"Pause", "Finish"}} {
					crashAt(r, steps[0], victims(r, n.host), "volume", "backup", "nb")
					n.stop()
					crashAt(r, steps[1], victims(r, n.host), "volume", "restore", "nb", "--start")
					n.work()
				}
			})
		})
	}
}

// TestAnotherServerTakesOverAMove cuts off each server in turn, so one of them is the driver.
func TestAnotherServerTakesOverAMove(t *testing.T) {
	tier.Full(t, "hosts")
	Run(t, Config{Servers: 3, Workers: 2}, func(t *testing.T, r *Rack) {
		for _, h := range r.Servers() {
			h.Berth("admin", "node", "cordon", h.Name)
		}
		n := newNotebook(r.Hosts[0].User, "nb")
		for _, server := range r.Servers() {
			n.stop()
			release := n.host.Volumes.Block("Send")
			_, err := n.Client().MoveVolume(t.Context(), "nb", "")
			r.Must(err)
			time.Sleep(3 * time.Second)
			r.CutOff(server)
			release()
			awaitVolumeCount(r, 0, n.host)
			r.Net.Heal()
			server.AwaitVoters(3)
			time.Sleep(10 * time.Second)
			n.start()
		}
	})
}

var churn = flag.Duration("churn", 2*time.Hour, "the simulated time of TestChurnOfVolumes; at least 2h")

// TestChurnOfVolumes starts and stops notebooks, while each host is drained once. Then a host is lost.
func TestChurnOfVolumes(t *testing.T) {
	tier.Full(t, "hosts")
	Run(t, Config{Servers: 1, Workers: 2}, func(t *testing.T, r *Rack) {
		root, random := r.Hosts[0].User, mathrand.New(mathrand.NewPCG(r.Net.Seed, 1))
		root.Berth("admin", "cluster", "set", "--trust-worker-volumes")
		var all []*notebook
		for i := range 8 {
			all = append(all, newNotebook(root, fmt.Sprint("nb", i)))
			all[i].stop()
		}
		// Four notebooks fill two hosts, so volumes have to move.
		workFor := func(d time.Duration, meanwhile func()) {
			for end := time.Now().Add(d); time.Now().Before(end); meanwhile = func() {} {
				random.Shuffle(len(all), func(a, b int) { all[a], all[b] = all[b], all[a] })
				for _, n := range all[:4] {
					n.start()
				}
				meanwhile()
				time.Sleep(5 * time.Minute)
				for _, n := range all[:4] {
					n.stop()
				}
				time.Sleep(7 * time.Minute) // until the automatic backups are complete
			}
		}
		for _, h := range r.Hosts {
			workFor(*churn/8, func() {
				root.Berth("admin", "node", "drain", h.Name, "--now", "--volumes", "--wait")
				awaitVolumeCount(r, 0, h)
			})
			root.Berth("admin", "node", "undrain", h.Name)
			workFor(*churn/8, func() {})
		}
		lost := r.Hosts[1]
		root.Berth("volume", "move", "nb0", lost.Name)
		time.Sleep(time.Minute)
		r.PowerOff(lost)
		root.Await(`"reachable": false`, "admin", "node", "get", lost.Name, "-o", "json")
		node, err := root.Client().Nodes.Get(t.Context(), lost.Name)
		r.Must(err)
		for _, n := range all {
			volume, err := root.Client().Volumes.Get(t.Context(), n.name)
			if r.Must(err); volume.Node == node.ID {
				root.Berth("volume", "restore", n.name, "--yes")
			}
		}
		workFor(*churn/4, func() {})
		for _, n := range all {
			n.start()
			n.stop()
		}
		awaitVolumeCount(r, len(all), Without(r.Hosts, lost)...)
	})
}

// With default settings, work that's an hour old survives its node.
func TestNotebookIsBackedUpHourly(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		server, worker := r.Hosts[0], r.Hosts[1]
		cordon(server, server)
		n := newNotebook(server.User, "nb")
		uncordon(server, server)
		n.Berth("volume", "backup", "nb")
		n.work()

		time.Sleep(time.Hour + 2*time.Minute)
		r.PowerOff(worker)
		server.Await(worker.Name+" is unreachable", "status")
		server.Berth("admin", "node", "restore", worker.Name, "--yes", "--trust-backups")
		n.awaitRun(server)
	})
}
