package agent

import "time"

// Stats counts the work of an agent since New.
type Stats struct {
	Starts         uint64 // started containers
	Adoptions      uint64 // running containers that the agent has found and taken over
	Ends           uint64 // reported ends of runs
	Kills          uint64 // SIGKILLs sent to cgroups
	Reaped         uint64 // removed containers without an assignment
	GoAheads       uint64 // answers of the leader to ClusterClient.GoAhead (may a run start?)
	Reports        uint64 // batches recorded by the cluster
	ReportFailures uint64 // failed batches, which were sent again
	Runs           int    // current number of runs, and of containers whose runs aren't known yet
	Orphans        int    // containers without an assignment, left running for an operator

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

// countPull records a completed pull. The run's phase can't tell whether there was one, because every run is in the
// phase pulling while it's being prepared.
func (a *Agent) countPull(took time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.stats.Pulls++
	a.stats.PullTime += took
}
