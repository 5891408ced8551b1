package model

import (
	"cmp"
	"time"
)

// Lease is the time that a run may live without contact to the cluster, and that is paid for.
// Each placed run has a lease, but only a lease with IsDeadline ends the run. Other leases are
// only known to the cluster: neither nodes nor answers of the API contain them.
type Lease struct {
	GrantNumber uint64        `json:"grant_number" cbor:"1,keyasint" doc:"incremented on each renewal"`
	GrantedMS   int64         `json:"granted_ms" cbor:"2,keyasint" doc:"lease duration, measured from the node heartbeat that renewed the lease"`
	End         BootTimestamp `json:"end" cbor:"3,keyasint" doc:"when the lease expires; the boot ID is empty until the lease is granted"`
	PaidUntil   time.Time     `json:"paid_until" cbor:"4,keyasint" doc:"expiration in cluster time, for display only"`
	IsDeadline  bool          `json:"is_deadline" cbor:"5,keyasint" doc:"whether the node stops the run when the lease expires"`
	IsShortened bool          `json:"is_shortened,omitempty" cbor:"6,keyasint,omitempty" doc:"whether this lease replaces one with a later end"`
}

// Durations of leases.
const (
	DefaultLeaseDuration = time.Hour
	MinLeaseDuration     = time.Minute // shorter only if the run asks for less
	// ExternalLease is for external runs: programs outside of the cluster that count for its limits. An external run
	// whose start was denied is deleted after the same time.
	ExternalLease = 24 * time.Hour // from the start, and from each renewal
)

// The offline limit caps the lease of a job whose cost is committed in the budgets. It's therefore also the longest
// that such a job can outlive a kill switch on an unreachable node.
const (
	DefaultOfflineLimit = 24 * time.Hour
	MaxOfflineLimit     = 30 * 24 * time.Hour
)

// OfflineLimit returns the cluster's offline limit, or the default if none is set.
func (c *Cluster) OfflineLimit() time.Duration {
	return cmp.Or(time.Duration(c.OfflineLimitSeconds)*time.Second, DefaultOfflineLimit)
}

// GraceStartMS returns the time at which the process gets SIGTERM, in milliseconds of the boot clock of End. grace is the
// time between SIGTERM and the end of the lease, in seconds. It is cut to half of the granted time.
func (l *Lease) GraceStartMS(grace int64) int64 {
	return l.End.BoottimeMS - min(grace*1000, l.GrantedMS/2)
}

// BootTimestamp is a time on the boot clock (CLOCK_BOOTTIME) of a node. Leases are measured on
// this clock only, so a wrong clock of a server has no effect.
type BootTimestamp struct {
	BootID     string `json:"boot_id" cbor:"1,keyasint"`
	BoottimeMS int64  `json:"boottime_ms" cbor:"2,keyasint" max:"capacity"`
}
