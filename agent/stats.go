package agent

import "time"

// Stats counts what an agent has done since it was created.
type Stats struct {
	Starts         uint64 // containers started
	Adoptions      uint64 // running containers found and taken over
	Ends           uint64 // runs reported as finished
	Kills          uint64 // SIGKILLs sent to cgroups
	Reaped         uint64 // containers removed that the cluster hadn't assigned to this node
	GoAheads       uint64 // answers from the leader to requests for permission to start
	Reports        uint64 // report batches recorded by the cluster
	ReportFailures uint64 // report batches that failed and were resent
	Runs           int    // current number of runs, including containers whose runs aren't known yet
	Orphans        int    // current number of containers left running that the cluster hasn't assigned to this node

	Pulls    uint64        // completed pulls of images that runs were waiting for
	PullTime time.Duration // total duration of those pulls
}

// Stats returns the current counters.
func (a *Agent) Stats() Stats {
	a.mu.Lock()
	defer a.mu.Unlock()
	stats := a.stats
	stats.Runs = max(len(a.runners), len(a.containers))
	stats.Orphans = len(a.orphans)
	return stats
}

// count adds 1 to a field of a.stats.
func (a *Agent) count(counter *uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	*counter++
}

// countPull records a completed image pull. Counting the runs that reach the pulling phase wouldn't work, because every
// run passes through that phase while it's being prepared, even if the node already has its image.
func (a *Agent) countPull(took time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.stats.Pulls++
	a.stats.PullTime += took
}
