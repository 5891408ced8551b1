package cluster

import (
	"time"

	"github.com/hashicorp/raft"

	"berth/cluster/autopilot"
	"berth/cluster/digest"
	"berth/state"
)

const (
	// serverTimeout limits a request from the leader to another server.
	serverTimeout = 2 * time.Second

	// maxSilence is how long a server can go without responding before it's considered silent.
	maxSilence = 2 * serverTimeout

	// maxLag is how many log entries a server can be behind and still be healthy.
	maxLag = 1000
)

// serverReport is the status that a server reports each time the leader polls it.
type serverReport struct {
	Version     string          `json:"version"` // the berthd version
	RaftID      raft.ServerID   `json:"raft_id"`
	Supports    uint64          `json:"supports"` // the newest state version that the server supports
	Term        uint64          `json:"term"`
	LastIndex   uint64          `json:"last_index"` // the index of the last entry in the log
	Applied     uint64          `json:"applied"`    // the index that the server's state has reached
	Now         time.Time       `json:"now"`
	Certificate time.Time       `json:"certificate"`       // when the server's certificate expires
	Digests     []digest.Digest `json:"digests,omitempty"` // recent checksums of the server's state
}

// serverHealth is what the leader has learned about a server during the current term.
type serverHealth struct {
	report       serverReport
	clockOffset  time.Duration // how far the server's clock is ahead of the leader's
	lastContact  time.Time
	healthySince time.Time // zero if the server is unhealthy

	// divergedAt is the log index at which the server's state was found to differ from the majority's, which made the
	// server stop. It's 0 if that hasn't happened, or if the server has sent a report since.
	divergedAt uint64
}

// update records a new report from the server. lastIndex and term are the leader's.
func (h *serverHealth) update(r serverReport, lastIndex, term uint64, now time.Time) {
	healthy := r.LastIndex+maxLag >= lastIndex && r.Term == term
	wasSilent := now.Sub(h.lastContact) > maxSilence
	rejoined := r.RaftID != h.report.RaftID // a server gets a new Raft ID when it loses its log
	switch {
	case !healthy:
		h.healthySince = time.Time{}
	case h.healthySince.IsZero() || wasSilent || rejoined:
		h.healthySince = now
	}

	h.report = r
	h.lastContact = now
	h.divergedAt = 0
}

// describe fills in the fields of s that depend on the server's health. lastIndex is the leader's.
func (h *serverHealth) describe(s *autopilot.Server, lastIndex uint64, now time.Time) {
	s.DivergedAt = h.divergedAt
	s.ClockOffset = h.clockOffset
	if silence := now.Sub(h.lastContact); silence > maxSilence {
		s.SilentFor = silence
		return
	}

	if !h.healthySince.IsZero() {
		s.HealthyFor = now.Sub(h.healthySince) + time.Nanosecond // zero would mean unhealthy
	}
	s.MissingEntries = lastIndex - min(h.report.LastIndex, lastIndex)
}

// report returns this server's own status.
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

	if identity := c.network.identity.Load(); identity != nil {
		r.Certificate = identity.NotAfter()
	}
	return r
}
