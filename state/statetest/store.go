// Package statetest provides a cluster state without Raft for tests. Commands are applied immediately, as on a
// single-server cluster.
package statetest

import (
	"cmp"
	"fmt"
	"testing"
	"time"

	"berth/model"
	"berth/state"
)

// Store is a state, together with the position of the last log entry applied to it. Only one goroutine at a time can
// propose commands, but any number can read.
type Store struct {
	*state.Store
	Index uint64 // index of the last entry
	Term  uint64 // the Raft term that new entries are written in
}

// New returns an empty state.
func New() *Store { return &Store{Store: state.New(), Term: 1} }

// Admin returns the caller for a cluster admin with the given name.
func Admin(name string) state.Caller {
	return state.Caller{Role: model.RoleClusterAdmin, Principal: name}
}

// Node returns the caller for a node's agent.
func Node(id string) state.Caller { return state.Caller{Role: model.RoleNode, Principal: id} }

// Propose encodes a command as the next log entry and applies it. Like cluster.Cluster.Propose, it returns a rejection
// both in the result and as the error. A new cluster gets the newest cluster version, unless the command names one.
func (s *Store) Propose(cmd state.Command, by state.Caller, at time.Time) (state.Result, error) {
	if first, ok := cmd.(*state.InitCluster); ok && first.Version == 0 {
		first.Version = state.Version
	}

	cmd, by, err := s.View().FitToVersion(cmd, by)
	if err != nil {
		return state.Result{}, err
	}

	entry, err := state.Encode(cmd, by, at)
	if err != nil {
		return state.Result{}, err
	}

	s.Index++
	res, err := s.ApplyInTerm(s.Index, s.Term, entry)
	if res.Err != nil {
		return res, res.Err
	}
	return res, err
}

// MustPropose is like Propose, but fails the test if the command doesn't succeed.
func (s *Store) MustPropose(t testing.TB, cmd state.Command, by state.Caller, at time.Time) state.Result {
	t.Helper()
	res, err := s.Propose(cmd, by, at)
	if err != nil {
		t.Fatalf("%T: %v", cmd, err)
	}
	return res
}

// PlaceRun returns the command that the scheduler would propose to place a run.
func PlaceRun(run string, at state.Suggestion) *state.PlaceRuns {
	return &state.PlaceRuns{Placements: []state.Placement{{Run: run, Suggestion: at}}}
}

// NewID returns an ID for an object that the next entry creates. Like a UUIDv7, it sorts after earlier IDs of its kind,
// but it's the same every time the test runs. kind is a hexadecimal digit that tells apart the IDs of different kinds
// of objects.
func (s *Store) NewID(kind rune) string {
	return fmt.Sprintf("01980000-0000-7000-800%c-%012d", kind, s.Index+1)
}

// AssignIDs fills in the IDs of the objects that cmd creates, as the leader would. The letters passed to NewID are
// arbitrary, but differ between objects that the same command creates.
func (s *Store) AssignIDs(cmd state.Command) {
	id := s.NewID
	switch cmd := cmd.(type) {
	case *state.CreateWorkspace:
		cmd.ID = id('b')
	case *state.CreateProject:
		cmd.ID = id('e')
	case *state.CreateReservation:
		cmd.ID = id('a')
	case *state.AddAuthorizedKey:
		cmd.ID = id('f')
	case *state.AddTarget:
		cmd.ID = id('f')
	case *state.CreateInstance:
		cmd.ID = id('c')
		cmd.Run = id('d')
		for rank, run := range cmd.Ranks {
			cmd.Ranks[rank] = cmp.Or(run, model.RankRef(cmd.Run, rank))
		}
	case *state.TransferInstance:
		cmd.NewID = id('c')
	case *state.StartInstance:
		cmd.Run = id('d')
	case *state.StartExternal:
		cmd.Run = id('d')
	case *state.StartStep:
		cmd.ID = id('f')
	case *state.RestartInstance:
		cmd.Run = id('d')
	}
}
