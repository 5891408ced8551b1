package faults

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/internal/durablefile"
	"berth/test/support/hosts"
)

// shiftableClock returns a function that sets the clock of a host's berthd, relative to the real time.
func (tr *faultTest) shiftableClock(h *hosts.Host) func(offset string) {
	file := filepath.Join(tr.TempDir(), "offset")
	h.Env = append(h.Env, "BERTH_CLOCK_AHEAD="+file)
	return func(offset string) { tr.must(nil, durablefile.Write(file, []byte(offset))) }
}

func TestWrongClock(t *testing.T) {
	tr := newHosts(t, 0, 2)
	ctx, server, worker := tr.Context(), tr.rack.Hosts[0], tr.rack.Hosts[1]
	setServer, setWorker := tr.shiftableClock(server), tr.shiftableClock(worker)
	setServer("-87600h")
	tr.must(nil, server.Start())
	tr.awaitOutput(server, "berth status", "system clock is wrong")
	if _, err := os.Stat(filepath.Join(server.Data(), "secret.key")); err == nil {
		t.Error("the first start has created a CA with a wrong clock")
	}
	setServer("-72h") // plausible, like a clock restored from the last shutdown
	tr.must(nil, server.WaitReady(ctx))
	tr.awaitReady(server)
	tr.must(server.Berth(ctx, "admin", "price", "set", "gpu", "a100", "1"))
	tr.startCamera(server, "cam")
	run, _, err := tr.rack.RunOf(ctx, "cam")
	tr.must(nil, err)
	wantUnharmed := func() {
		tr.awaitOutput(server, "berth ps --runs", run.ID+`.* running .*\$0\.`)
	}
	setServer("0s")
	tr.awaitOutput(server, "find "+server.Data()+" -maxdepth 1 -name clock -mmin -60", "clock") // berthd has seen the step
	wantUnharmed()

	for _, offset := range []string{"-87600h", time.Until(time.Unix(0, 0)).String(), "-72h", "87600h"} {
		server.Kill()
		setServer(offset)
		tr.must(nil, server.Start())
		tr.awaitOutput(server, "berth ps", "system clock (is|looks) wrong")
		setServer("0s")
		wantUnharmed()
	}
	setServer("-87600h") // while berthd runs
	tr.awaitOutput(server, "berth admin doctor --data-dir "+server.Data(), "system clock is wrong")
	setServer("0s")
	wantUnharmed()

	tr.must(nil, tr.rack.FormCluster(ctx, 1))
	worker.Kill()
	setWorker("-87600h")
	tr.must(nil, worker.Start())
	tr.awaitOutput(worker, "berth status", "system clock is wrong")
	tr.awaitOutput(worker, "berth ps", "only the runs on")
}

func TestSystemdWaitsForTheClock(t *testing.T) {
	tr := newHosts(t, 1, 1)
	h, socket := tr.rack.Hosts[0], filepath.Join(t.TempDir(), "notify")
	systemd, err := net.ListenPacket("unixgram", socket)
	tr.must(nil, err)
	defer systemd.Close()
	h.Env = []string{"NOTIFY_SOCKET=" + socket, "WATCHDOG_USEC=3000000", "BERTH_CLOCK_AHEAD=-87600h"}
	tr.must(nil, h.Start())
	tr.must(nil, systemd.SetDeadline(time.Now().Add(2*time.Minute)))
	for got := ""; strings.Count(got, "WATCHDOG=1") < 2 || !strings.Contains(got, "READY=1\nSTATUS=Waiting: system clock is wrong"); {
		packet := make([]byte, 1024)
		n, _, err := systemd.ReadFrom(packet)
		tr.must(nil, err)
		got += string(packet[:n])
	}
	tr.must(nil, h.Stop())
}
