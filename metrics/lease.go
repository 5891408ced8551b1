package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"berth/model"
	"berth/state"
)

// A lease is run time that has been paid for in advance. A run with a hard lease is stopped unless the leader renews
// the lease. A soft lease never stops its run.
var (
	runsLeased = gauge("runs_leased",
		"Number of active runs that have a lease, by whether the lease is hard or soft. Leader only.", "hard")
	leasesOverdue = gauge("leases_overdue",
		"Number of hard leases that are overdue for renewal. Leader only.")
	leaseMinRemaining = gauge("lease_min_remaining_seconds",
		"Seconds until the first overdue lease expires. Absent if no leases are overdue. Leader only.")
	runWarnings = gauge("run_warnings",
		"Number of active runs that will be stopped soon, by reason. Leader only.", "reason")
)

func sendLeases(ch chan<- prometheus.Metric, costs state.Costs) {
	leases := costs.LeaseGauges()
	runsLeased.send(ch, float64(leases.Hard), "true")
	runsLeased.send(ch, float64(leases.Soft), "false")

	leasesOverdue.send(ch, float64(leases.Overdue))
	if leases.Overdue > 0 {
		leaseMinRemaining.send(ch, leases.OverdueLeft.Seconds())
	}

	for reason, n := range leases.Warnings {
		runWarnings.send(ch, float64(n), reasonCode(reason))
	}
}

// isLeaseEnd reports whether a run ended because its lease ran out.
func isLeaseEnd(phase model.Phase, reason string) bool {
	if reason == model.ReasonLeaseExpired {
		return true
	}

	// A node may stop the run before the lease's deadline. The reason is then the error code of the budget that
	// couldn't pay for a renewal.
	return model.Code(reason).IsAboutBudget() && phase == model.PhaseStopped
}
