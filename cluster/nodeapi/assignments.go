package nodeapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// Two kinds of view appear in this file. A state.View is a read-only copy of the whole cluster's state. A
// model.AssignmentView is the response built from it for one node. It has an assignment for each of the node's runs
// (what the node needs to start or stop the run's container), and instructions for the node's other work.

// Assignments returns the runs and other work assigned to the node. If after is the epoch of the previous response, it
// waits for a change and returns only what changed. For any other epoch, it returns everything immediately.
//
// An epoch is a position in the cluster's history. It consists of the incarnation, which increases with each restore
// from a backup, and the log index.
func (s *Server) Assignments(ctx context.Context, after gpu.Epoch) (model.AssignmentView, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	// Changes alone will do only if the node has the last response that was sent, which s.sent and s.runs describe.
	complete := s.runs == nil || after != s.sent.At
	for {
		view := s.cluster.View()
		if view.Cluster() != nil {
			newIncarnation := view.Epoch().Incarnation != after.Incarnation
			out, runs, err := s.buildView(ctx, view, complete || newIncarnation)
			if err != nil {
				return model.AssignmentView{}, err
			}

			if s.hasChanges(&out) {
				s.runs = runs
				s.sent = out
				s.sent.Upsert = nil // assignments hold secrets, so don't keep them around
				s.sent.Removed = nil
				out.SentAt = time.Now()
				return out, nil
			}
		}

		// TopicWorkspaces wakes us in a new cluster, whose first log entry creates the default workspace.
		err := view.Wait(ctx,
			state.TopicRuns, state.TopicInstances, state.TopicMeters, state.TopicWorkspaces, state.TopicVolumes,
			state.TopicBackups, state.TopicObsoleteFiles, state.TopicCacheClears, state.TopicReaps, state.TopicDevices,
			state.TopicAuthorizedKeys, state.TopicNodes, state.TopicCluster, state.TopicImageNames)
		if err != nil {
			return model.AssignmentView{}, fmt.Errorf("wait for assignments: %w", err)
		}
	}
}

// hasChanges reports whether v tells the node anything new.
func (s *Server) hasChanges(v *model.AssignmentView) bool {
	if v.Snapshot || len(v.Upsert) > 0 || len(v.Removed) > 0 {
		return true
	}
	return !reflect.DeepEqual(v.NodeInstructions, s.sent.NodeInstructions)
}

// buildView returns all of the node's assignments if complete is set, and otherwise only the changes since the last
// response. The second result always lists every run on the node.
//
// If a run's assignment can't be built or is too large, buildView marks that run as failed and leaves it out.
func (s *Server) buildView(
	ctx context.Context, view state.View, complete bool,
) (model.AssignmentView, sentRuns, error) {
	out := model.AssignmentView{
		Cluster:          view.Cluster().ID,
		At:               view.Epoch(),
		Snapshot:         complete,
		NodeInstructions: view.NodeInstructions(s.node),
	}
	out.ClusterVersion = view.Cluster().Version

	if complete || s.lastView.Changed(state.TopicCacheClears) {
		s.generations = view.CacheGenerations()
	}
	out.Caches.Generations = s.generations
	s.lastView = &view

	runs := sentRuns{}
	for run := range view.NodeRuns(s.node) {
		// Skip runs that haven't changed since they were last sent. sentRuns maps a run's ID to its owner's SSH keys,
		// because a change to those doesn't show in lastChange.
		keys := ownerKeys(view, run)
		sentKeys, sent := s.runs[run.ID]
		sameKeys := sent && sentKeys == keys
		if !complete && sameKeys && lastChange(view, run) <= s.sent.At.Index {
			runs[run.ID] = keys
			continue
		}

		a, err := s.assignment(view, run)
		if err != nil {
			if reportErr := s.failRun(ctx, run, err); reportErr != nil {
				return out, nil, reportErr
			}
			continue
		}

		runs[run.ID] = keys
		out.Upsert = append(out.Upsert, a)
	}

	if err := s.limitSize(ctx, &out, runs); err != nil {
		return out, nil, err
	}

	// Tell the node which of the previously sent runs are gone.
	if !complete {
		for _, id := range slices.Sorted(maps.Keys(s.runs)) {
			if _, present := runs[id]; !present {
				out.Removed = append(out.Removed, id)
			}
		}
	}
	return out, runs, nil
}

// maxViewBytes limits the JSON size of the assignments in one view. Nodes read at most 64 MiB of a response.
const maxViewBytes = 48 << 20

// limitSize fails the runs with the largest assignments until the view fits in maxViewBytes. Otherwise, one user's
// oversized commands, secrets or SSH keys would keep the node from reading any assignments.
func (s *Server) limitSize(ctx context.Context, out *model.AssignmentView, runs sentRuns) error {
	sizes := map[string]int{} // encoded size by run ID, for the runs that can still be failed
	total := 0
	for i := range out.Upsert {
		a := &out.Upsert[i]
		single := model.AssignmentView{Upsert: out.Upsert[i : i+1]}
		encoded, err := json.Marshal(toWire(single))
		if err != nil {
			return fmt.Errorf("encode assignment for run %s: %w", a.Run, err)
		}

		total += len(encoded)
		// A finished run counts toward the total, but it's too late to fail it.
		if !a.Phase.IsTerminal() {
			sizes[a.Run] = len(encoded)
		}
	}

	for total > maxViewBytes && len(sizes) > 0 {
		largest := slices.MaxFunc(out.Upsert, func(a, b model.Assignment) int {
			return cmp.Compare(sizes[a.Run], sizes[b.Run])
		})

		message := fmt.Sprintf("command, environment, secrets and SSH keys are too large (%s): the total for all runs on this node exceeds the limit. "+
			"Move large data into files",
			words.Bytes(sizes[largest.Run]))
		report := model.RunReport{
			Run:     largest.Run,
			Epoch:   largest.Epoch,
			Reason:  "assignment_too_large",
			Message: message,
		}
		if err := s.reportFailure(ctx, report); err != nil {
			return err
		}

		total -= sizes[largest.Run]
		delete(sizes, largest.Run)
		delete(runs, largest.Run)
		out.Upsert = slices.DeleteFunc(out.Upsert, func(a model.Assignment) bool { return a.Run == largest.Run })
	}
	return nil
}

// ownerKeys returns the SSH keys of the user who owns the run's instance, or nil if there are none.
func ownerKeys(view state.View, run *model.Run) *model.AuthorizedKeys {
	if inst := view.Instance(run.Instance); inst != nil {
		return view.AuthorizedKeys(inst.Workspace, inst.Owner)
	}
	return nil
}

// lastChange returns the index of the last log entry that changed the run's assignment.
func lastChange(view state.View, run *model.Run) uint64 {
	index := max(run.ModifyIndex, view.LeaseIndex(run.ID))
	if inst := view.Instance(run.Instance); inst != nil {
		index = max(index, inst.ModifyIndex)
	}
	if len(run.PublishedPorts()) > 0 {
		index = max(index, view.Cluster().ModifyIndex) // the ports close if the cluster requires a login
	}
	return index
}

// failRun fails a run whose secrets are missing or unreadable, with a message that tells its owner why.
func (s *Server) failRun(ctx context.Context, run *model.Run, why error) error {
	reason := "secret_unreadable"
	message := why.Error()
	if missing, ok := errors.AsType[*model.Error](why); ok {
		reason = "secret_missing"
		message = missing.Message
	} else {
		s.log.Error("failed to decrypt run secrets", "run", run.ID, "error", why)
	}
	return s.reportFailure(ctx, model.RunReport{Run: run.ID, Epoch: run.Epoch, Reason: reason, Message: message})
}

// reportFailure reports, on the node's behalf, that a run has failed.
func (s *Server) reportFailure(ctx context.Context, r model.RunReport) error {
	node := s.cluster.View().Node(s.node)
	if node == nil {
		return fmt.Errorf("run %s: %s", r.Run, r.Message)
	}

	r.Phase = model.PhaseFailed
	return s.Report(ctx, model.Report{Node: s.node, Stamp: node.Stamp, Runs: []model.RunReport{r}})
}
