package doctor

import (
	"context"
	"path/filepath"
	"strings"

	"berth/agent/guard"
)

// Guard is the status of the guard, the process that ends runs when their leases are over.
type Guard struct {
	Pid               int
	MissingProtection []string // missing protection of the process, with reasons
	Damaged           int      // number of stored deadlines that can't be read
	Error             string   // why the guard can't end a run in time
}

// AskGuard returns the function for Options.Guard. runDir is run_dir of berthd.
func AskGuard(runDir string) func(context.Context) (Guard, error) {
	cl := guard.NewClient(filepath.Join(runDir, "guard", "guard.sock"))
	return func(ctx context.Context) (Guard, error) {
		s, err := cl.Status(ctx)
		if err != nil {
			return Guard{}, err
		}
		g := Guard{Pid: s.Pid, MissingProtection: s.Missing, Damaged: s.Damaged}
		entries, err := cl.List(ctx)
		for i := range entries {
			if e := &entries[i]; e.Error != "" {
				g.Error = "run " + e.Run + ": " + e.Error
			}
		}
		return g, err
	}
}

const guardLog = "journalctl -u berth-guard -e; without systemd see guard.log in /run/berth/guard"

func (e *checker) checkGuard(ctx context.Context) {
	if e.skipUnlessRoot("guard") {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	g, err := e.Guard(ctx)
	switch {
	case err != nil && e.daemonPid() == 0:
		e.warn("guard", "systemctl start berth-guard, or start berthd", "the guard doesn't run here: runs aren't ended when their leases expire: %v", err)
	case err != nil:
		e.fail("guard", guardLog, "the guard doesn't answer: no run with a lease can start: %v", err)
	case g.Damaged > 0:
		e.warn("guard", "check the files in the directory damaged next to the guard's socket, then remove them",
			"the guard (pid %d) can't read %d stored deadlines: their runs don't end while berthd is down", g.Pid, g.Damaged)
	case g.Error != "":
		e.warn("guard", guardLog, "the guard (pid %d) can't end a run in time: %s", g.Pid, g.Error)
	case len(g.MissingProtection) > 0:
		e.warn("guard", "start the guard with the package's unit, berth-guard.service",
			"the guard (pid %d) lacks protection: %s", g.Pid, strings.Join(g.MissingProtection, "; "))
	default:
		e.ok("guard", "the guard (pid %d) answers and is protected", g.Pid)
	}
}
