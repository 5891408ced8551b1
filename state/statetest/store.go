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

// Store is a state and the length of the log that led to it. One goroutine at a time may
// propose; any goroutine may read.
type Store struct {
	*state.Store
	Index uint64 // of the last entry
	Term  uint64 // in which entries are written
}

// New returns an empty state.
func New() *Store { return &Store{Store: state.New(), Term: 1} }

// Admin is a cluster admin with this name.
func Admin(name string) state.Caller {
	return state.Caller{Role: model.RoleClusterAdmin, Principal: name}
}

// Node is the agent of a node.
func Node(id string) state.Caller { return state.Caller{Role: model.RoleNode, Principal: id} }

// Propose encodes a command as the next log entry and applies the entry. As with cluster.Cluster.Propose, the refusal of
// a command is the error too.
func (s *Store) Propose(cmd state.Command, by state.Caller, at time.Time) (state.Result, error) {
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

// MustPropose is Propose for a command that has to succeed.
func (s *Store) MustPropose(t testing.TB, cmd state.Command, by state.Caller, at time.Time) state.Result {
	t.Helper()
	res, err := s.Propose(cmd, by, at)
	if err != nil {
		t.Fatalf("%T: %v", cmd, err)
	}
	return res
}

// PlaceRun returns the command that places a run, as the scheduler does.
func PlaceRun(run string, at state.Suggestion) *state.PlaceRuns {
	return &state.PlaceRuns{Placements: []state.Placement{{Run: run, Suggestion: at}}}
}

// NewID returns an id for an object that the next entry creates. Like a UUIDv7 it is greater
// than earlier ids, but it is the same in each test run. The kind is a hexadecimal digit.
func (s *Store) NewID(kind rune) string {
	return fmt.Sprintf("01980000-0000-7000-800%c-%012d", kind, s.Index+1)
}

// AssignIDs sets the ids of the objects that a command creates, as the leader does.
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
		cmd.ID, cmd.Run = id('c'), id('d')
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
