package agent

// These are the points at which a test may crash the daemon, through Config.Crash, to check that the next daemon
// recovers. The go-ahead is the leader's permission to start a container.
const (
	crashAfterMount        = "after-mount" // the volume is created and mounted
	crashAfterAttach       = "after-attach"
	crashBeforeGoAhead     = "before-go-ahead"
	crashAfterGoAhead      = "after-go-ahead"
	crashBeforeCreate      = "before-create"
	crashAfterCreate       = "after-create"
	crashBeforeStart       = "before-start"
	crashAfterStart        = "after-start"
	crashAfterStartSaved   = "after-start-kept"     // the start time is on disk
	crashAfterProbe        = "after-probe"          // the container is ready, but the cluster doesn't know yet
	crashAfterRunning      = "after-running-report" // the cluster has recorded that the run is running
	crashBeforeTerm        = "before-term"
	crashAfterTerm         = "after-term"
	crashBeforeKill        = "before-kill"
	crashAfterKill         = "after-kill"
	crashAfterRestartSaved = "after-restart-saved"
	crashBeforeDelete      = "before-delete"
	crashAfterDelete       = "after-delete"
	crashBeforeDetach      = "before-detach"
	crashAfterDetach       = "after-detach"
	crashBeforeUnmount     = "before-unmount"
	crashAfterUnmount      = "after-unmount"
	crashBeforeRelease     = "before-release"
	crashAfterRelease      = "after-release" // the cluster has recorded that the run's GPUs are free

	// The guard is the separate process that stops runs at their deadlines.
	crashAfterDeadlineSet   = "after-guard"      // the guard has stored the deadline
	crashAfterDeadlineSaved = "after-guard-kept" // the deadline is in agent.json too
	crashBeforeExpiry       = "before-expiry"    // the deadline is reached
)

// CrashPoints returns the crash points that a run with a volume, a network and a probe passes as it starts and stops,
// in order.
func CrashPoints() []string {
	return []string{
		crashAfterMount, crashAfterAttach, crashBeforeGoAhead, crashAfterGoAhead,
		crashBeforeCreate, crashAfterCreate, crashBeforeStart, crashAfterStart, crashAfterStartSaved,
		crashAfterProbe, crashAfterRunning,
		crashBeforeTerm, crashAfterTerm, crashBeforeKill, crashAfterKill,
		crashBeforeDelete, crashAfterDelete, crashBeforeDetach, crashAfterDetach,
		crashBeforeUnmount, crashAfterUnmount, crashBeforeRelease, crashAfterRelease,
	}
}
