package simrack

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing/synctest"

	"berth/test/support/memnet"
)

// Kill ends berthd on hosts like SIGKILL: from this moment on, nothing reaches the network or stays in the data directory.
// Containers and the guard go on. berthd is killed while it waits, never between two writes. Simulated time passes until
// all its goroutines have ended, and meanwhile they can still reach the Machine.
func (r *Rack) Kill(hosts ...*Host) { r.crash(memnet.Down, hosts) }

// PowerOff is Kill, but also ends the containers and the guard, and the hosts don't answer at all. Files keep
// what was written without a sync.
func (r *Rack) PowerOff(hosts ...*Host) { r.crash(memnet.Off, hosts) }

func (r *Rack) crash(state memnet.State, hosts []*Host) {
	synctest.Wait() // no goroutine is in the middle of a write
	for _, h := range hosts {
		restore := h.SaveData()
		defer restore() // undoes what berthd writes while it stops
	}

	for _, h := range hosts {
		if h.interrupt(state); state == memnet.Off {
			h.halt()
		}
	}

	for _, h := range hosts {
		h.Stop()
	}
}

var errKilled = errors.New("the test has killed berthd")

// interrupt takes a host from the network, and tells berthd to stop.
func (h *Host) interrupt(state memnet.State) {
	h.rack.Net.SetState(h.IP, state)
	if h.process != nil {
		h.process.cancel(errKilled)
	}
}

// SaveData copies the data directory. Each call of restore, while berthd doesn't run, replaces the directory by the copy.
func (h *Host) SaveData() (restore func()) {
	saved := filepath.Join(h.rack.t.TempDir(), "data")
	h.rack.Must(exec.Command("cp", "-a", h.Dir, saved).Run())
	return func() { h.rack.Must(errors.Join(os.RemoveAll(h.Dir), exec.Command("cp", "-a", saved, h.Dir).Run())) }
}

// CutOff drops all packets between some hosts and the other hosts, until Net.Heal. Clients still reach all hosts.
func (r *Rack) CutOff(hosts ...*Host) {
	others := Without(r.Hosts, hosts...)
	r.Drop(100, hosts, others)
	r.Drop(100, others, hosts)
}

// Drop loses a percentage of the packets from some hosts to other hosts, until Net.Heal.
func (r *Rack) Drop(percent int, from, to []*Host) {
	for _, a := range from {
		for _, b := range Without(to, a) {
			r.Net.Drop(percent, memnet.Path{From: a.IP, To: b.IP})
		}
	}
}
