package simrack

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing/synctest"

	"berth/test/support/memnet"
)

// Kill stops berthd on hosts as SIGKILL would: nothing it does afterward reaches the network or stays in the data
// directory. Containers keep running, and so does the guard, the process that enforces their deadlines.
//
// berthd is killed while it's blocked, never between two writes. Simulated time passes until all of berthd's goroutines
// have exited, and until then they can still call the fakes in the host's Machine.
func (r *Rack) Kill(hosts ...*Host) { r.crash(memnet.Down, hosts) }

// PowerOff is like Kill, but also stops the containers and the guard, and the hosts stop responding altogether.
// Unlike in a real power failure, writes that weren't synced survive.
func (r *Rack) PowerOff(hosts ...*Host) { r.crash(memnet.Off, hosts) }

// crash implements Kill and PowerOff. state is how the hosts appear on the network afterward. A goroutine can't be
// killed, so crash disconnects berthd, lets it shut down, and then rolls back its data directory.
func (r *Rack) crash(state memnet.State, hosts []*Host) {
	synctest.Wait() // so that no goroutine is in the middle of a write
	for _, h := range hosts {
		restore := h.SaveData()
		defer restore() // undoes what berthd writes while it stops
	}

	for _, h := range hosts {
		h.interrupt(state)
		if state == memnet.Off {
			h.halt()
		}
	}

	for _, h := range hosts {
		h.Stop()
	}
}

var errKilled = errors.New("the test has killed berthd")

// interrupt takes the host off the network and tells berthd to stop.
func (h *Host) interrupt(state memnet.State) {
	h.rack.Net.SetState(h.IP, state)
	if h.process != nil {
		h.process.cancel(errKilled)
	}
}

// SaveData copies the data directory. Each call to restore replaces the directory with the copy. Call restore only
// while berthd is stopped.
func (h *Host) SaveData() (restore func()) {
	saved := filepath.Join(h.rack.t.TempDir(), "data")
	h.rack.Must(exec.Command("cp", "-a", h.Dir, saved).Run())
	return func() {
		h.rack.Must(os.RemoveAll(h.Dir))
		h.rack.Must(exec.Command("cp", "-a", saved, h.Dir).Run())
	}
}

// CutOff drops all packets between hosts and the rest of the rack until Net.Heal. Clients can still reach every host.
func (r *Rack) CutOff(hosts ...*Host) {
	others := Without(r.Hosts, hosts...)
	r.Drop(100, hosts, others)
	r.Drop(100, others, hosts)
}

// Drop discards a percentage of the packets from one set of hosts to another until Net.Heal.
func (r *Rack) Drop(percent int, from, to []*Host) {
	for _, a := range from {
		for _, b := range Without(to, a) {
			r.Net.Drop(percent, memnet.Path{From: a.IP, To: b.IP})
		}
	}
}
