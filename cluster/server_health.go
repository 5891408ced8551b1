package cluster

import (
	"time"

	"github.com/hashicorp/raft"

	"berth/cluster/autopilot"
	"berth/cluster/digest"
	"berth/state"
)

const (
	serverTimeout = 2 * time.Second // for a request of the leader to another server
	maxSilence    = 2 * serverTimeout
	maxLag        = 1000 // largest number of missing log entries of a healthy server
)

// serverReport is a server's description of itself for the leader.
type serverReport struct {
	Version     string          `json:"version"` // of the binary
	RaftID      raft.ServerID   `json:"raft_id"`
	Supports    uint64          `json:"supports"` // newest version of the state
	Term        uint64          `json:"term"`
	LastIndex   uint64          `json:"last_index"` // of the log
	Applied     uint64          `json:"applied"`
	Now         time.Time       `json:"now"`
	Certificate time.Time       `json:"certificate"` // end of validity
	Digests     []digest.Digest `json:"digests,omitempty"`
}

// serverHealth is the leader's knowledge of a server in the present term.
type serverHealth struct {
	report       serverReport
	clockOffset  time.Duration // to the leader's clock
	lastContact  time.Time
	healthySince time.Time // zero: the server isn't healthy
	divergedAt   uint64    // index at which the server had a wrong state and stopped; each report resets it to 0
}

// update records a new report of the server. lastIndex and term are the leader's.
func (h *serverHealth) update(r serverReport, lastIndex, term uint64, now time.Time) {
	healthy := r.LastIndex+maxLag >= lastIndex && r.Term == term
	if !healthy {
		h.healthySince = time.Time{}
	} else if h.healthySince.IsZero() || now.Sub(h.lastContact) > maxSilence || r.RaftID != h.report.RaftID {
		h.healthySince = now
	}
	h.report = r
	h.lastContact = now
	h.divergedAt = 0
}

// describe sets the fields of s that depend on the server's health. HealthyFor is at least 1 ns for a healthy
// server, because 0 means that the server isn't healthy.
func (h *serverHealth) describe(s *autopilot.Server, lastIndex uint64, now time.Time) {
	s.DivergedAt = h.divergedAt
	s.ClockOffset = h.clockOffset
	if silence := now.Sub(h.lastContact); silence > maxSilence {
		s.SilentFor = silence
		return
	}
	if !h.healthySince.IsZero() {
		s.HealthyFor = now.Sub(h.healthySince) + 1
	}
	s.MissingEntries = lastIndex - min(h.report.LastIndex, lastIndex)
}

func (c *Cluster) report() serverReport {
	r := serverReport{
		Version:   c.cfg.Version,
		RaftID:    c.raftID,
		Supports:  state.Version,
		Term:      c.raft.CurrentTerm(),
		LastIndex: c.raft.LastIndex(),
		Applied:   c.View().Index(),
		Now:       c.cfg.Now(),
		Digests:   c.fsm.digests.Latest(),
	}

	if i := c.network.identity.Load(); i != nil {
		r.Certificate = i.NotAfter()
	}
	return r
}
