package doctor

import (
	"context"
	"path/filepath"
	"strings"

	"berth/agent/guard"
	"berth/internal/words"
)

// Guard is the status of berth-guard, the separate process that stops runs at their deadline even if berthd is down.
type Guard struct {
	Pid               int
	MissingProtection []string // hardening measures that the process lacks, and why
	Damaged           int      // number of stored deadlines that can't be read
	Error             string   // why the guard can't stop a run on time
}

// AskGuard returns a function that asks berth-guard for its status, for use as Options.Guard. runDir is berthd's
// run_dir setting.
func AskGuard(runDir string) func(context.Context) (Guard, error) {
	client := guard.NewClient(filepath.Join(runDir, "guard", "guard.sock"))
	return func(ctx context.Context) (Guard, error) {
		status, err := client.Status(ctx)
		if err != nil {
			return Guard{}, err
		}
		g := Guard{Pid: status.Pid, MissingProtection: status.Missing, Damaged: status.Damaged}

		// The guard has an entry for each run's deadline. If several entries have an error, the last one is reported.
		entries, err := client.List(ctx)
		if err != nil {
			return g, err
		}
		for i := range entries {
			if e := &entries[i]; e.Error != "" {
				g.Error = "run " + e.Run + ": " + e.Error
			}
		}
		return g, nil
	}
}

// guardLogFix is the suggested fix for problems that berth-guard's log explains.
const guardLogFix = "check journalctl -u berth-guard -e, or /run/berth/guard/guard.log without systemd"

// checkGuard checks that berth-guard is running and able to stop runs on time.
func (e *checker) checkGuard(ctx context.Context) {
	if e.skipUnlessRoot("guard") {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	g, err := e.Guard(ctx)
	switch {
	case err != nil && e.daemonPid() == 0: // berthd isn't running either
		e.warn("guard", "systemctl start berthd",
			"berth-guard isn't running, so run deadlines aren't enforced: %v", err)
	case err != nil:
		e.fail("guard", guardLogFix, "berth-guard isn't responding, so runs with a deadline can't start: %v", err)
	case g.Damaged > 0:
		e.warn("guard", "inspect and delete the files in the damaged/ directory next to berth-guard's socket",
			"berth-guard (pid %d) can't read %s, so the affected runs won't be stopped while berthd is down",
			g.Pid, words.Count(g.Damaged, "saved deadline"))
	case g.Error != "":
		e.warn("guard", guardLogFix, "berth-guard (pid %d) failed to stop a run on time: %s", g.Pid, g.Error)
	case len(g.MissingProtection) > 0:
		e.warn("guard", "start berthd with systemctl, which runs the guard as berth-guard.service",
			"berth-guard (pid %d) isn't fully hardened: %s", g.Pid, strings.Join(g.MissingProtection, "; "))
	default:
		e.ok("guard", "berth-guard (pid %d) is running and hardened", g.Pid)
	}
}
