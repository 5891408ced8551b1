package model

import (
	"cmp"
	"time"
)

// Lease is run time that has been paid for in advance, during which a run can continue without contacting the cluster.
// The leader grants the lease and each renewal. Every run that's assigned to a node has a lease, but only a lease with
// IsDeadline set stops the run when it expires. Other leases are internal to the cluster: they aren't sent to nodes or
// included in API responses.
type Lease struct {
	GrantNumber uint64        `json:"grant_number" cbor:"1,keyasint" doc:"incremented on each renewal"`
	GrantedMS   int64         `json:"granted_ms" cbor:"2,keyasint" doc:"lease duration, measured from the node heartbeat that renewed the lease"`
	End         BootTimestamp `json:"end" cbor:"3,keyasint" doc:"when the lease expires; the boot ID is empty until the lease is granted"`
	PaidUntil   time.Time     `json:"paid_until" cbor:"4,keyasint" doc:"expiration in cluster time, for display only"`
	IsDeadline  bool          `json:"is_deadline" cbor:"5,keyasint" doc:"whether the node stops the run when the lease expires"`
	IsShortened bool          `json:"is_shortened,omitempty" cbor:"6,keyasint,omitempty" doc:"whether this lease replaces one with a later end"`
}

// Lease durations.
const (
	DefaultLeaseDuration = time.Hour
	MinLeaseDuration     = time.Minute // unless the run asks for less

	// ExternalLease is the lease duration for an external run (a process outside the cluster that reports its costs),
	// counted from its start or latest renewal. An external run that was denied permission to start is deleted after
	// the same time.
	ExternalLease = 24 * time.Hour
)

// The offline limit is the longest lease for a job whose cost has been set aside in the budgets. Such a job can keep
// running for that long on an unreachable node, even if an admin turns on the kill switch that stops all runs.
const (
	DefaultOfflineLimit = 24 * time.Hour
	MaxOfflineLimit     = 30 * 24 * time.Hour
)

// OfflineLimit returns the cluster's offline limit, or the default if none is set.
func (c *Cluster) OfflineLimit() time.Duration {
	return cmp.Or(time.Duration(c.OfflineLimitSeconds)*time.Second, DefaultOfflineLimit)
}

// GraceStartMS returns when the run's process is sent SIGTERM, in milliseconds on the same boot clock as End. grace is
// the number of seconds between SIGTERM and the end of the lease. The grace period is capped at half of GrantedMS.
func (l *Lease) GraceStartMS(grace int64) int64 {
	return l.End.BoottimeMS - min(grace*1000, l.GrantedMS/2)
}

// BootTimestamp is a time on a node's boot clock (CLOCK_BOOTTIME). Leases are measured only on
// this clock, so they aren't affected if a server's clock is wrong.
type BootTimestamp struct {
	BootID     string `json:"boot_id" cbor:"1,keyasint"`
	BoottimeMS int64  `json:"boottime_ms" cbor:"2,keyasint" max:"capacity"`
}
