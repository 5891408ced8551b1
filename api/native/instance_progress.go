package native

import (
	"fmt"
	"slices"
	"time"

	"berth/api"
	"berth/internal/words"
	"berth/model"
	"berth/model/oci"
	"berth/state"
)

// This file describes what a starting instance is waiting for: its image pull, or the other ranks of its gang (a job
// whose containers, called ranks, start together). Once a rank is ready, it pings the others to test the network. A
// rank counts as "missing" until it's ready and its pings get through.

// maxPullTime limits the total time that a request spends asking nodes for the progress of image pulls and volume
// moves. Without it, a hung node would delay a list once for each of its instances.
const maxPullTime = 2 * time.Second

// addPullProgress adds the progress of an instance's image pull. Progress comes from the node and isn't part of the
// state, so it can change without the instance's ModifyIndex changing.
func addPullProgress(v *api.View, inst *model.Instance) {
	run := inst.LatestRun
	if run == nil || run.Phase != model.PhasePulling {
		return
	}
	if p, pulling := askPullProgress(v, run.Node, run.ID); pulling {
		percent := pullPercent(p)
		run.PullPercent = &percent
		inst.Reason = model.ReasonPulling
		inst.Message = progressText(p)
	}
}

// askPullProgress asks a node how far a run's image pull has gotten. pulling is false if there's no pull, the node is
// unavailable, or the request has used up maxPullTime.
func askPullProgress(v *api.View, node, run string) (p oci.PullProgress, pulling bool) {
	if v.PullTime >= maxPullTime {
		return p, false
	}
	agent, err := v.Service.Cluster.Node(node)
	if err != nil {
		return p, false
	}

	start := time.Now()
	p, pulling = agent.Pulling(run)
	v.PullTime += time.Since(start)
	return p, pulling
}

// maxNamedRanks limits how many missing ranks a message names.
const maxNamedRanks = 3

// addMissingRanks replaces the message of a rank that's ready, so that it names the ranks that are still missing.
func addMissingRanks(v *api.View, inst *model.Instance) {
	run := v.Run(inst.Run)
	if run == nil {
		return
	}

	missing := state.MissingRanks(v.View, run)
	if len(missing) == 0 {
		return
	}

	inst.Reason = model.ReasonWaitingForGang
	stillPreparing := func(rank *model.Run) bool { return !isPinging(v, rank) }
	onlyPingsLeft := run.GangWait == model.GangAwaitsPings && !slices.ContainsFunc(missing, stillPreparing)
	if onlyPingsLeft {
		inst.Message = fmt.Sprintf("all %d ranks ready; checking connectivity", run.Size)
		return
	}

	inst.Message = fmt.Sprintf("%d of %d ranks ready", run.Size-len(missing), run.Size)
	for _, rank := range missing[:min(len(missing), maxNamedRanks)] {
		inst.Message += "; " + run.Ranks[rank.Rank].Name + " " + describeMissingRank(v, rank)
	}
	if unnamed := len(missing) - maxNamedRanks; unnamed > 0 {
		inst.Message += fmt.Sprintf(" (+%d more)", unnamed)
	}
}

// isPinging reports whether a missing rank is itself ready, and is only waiting for its pings to get through.
// state.MissingRanks lists the ranks that a ready rank is waiting for, and returns nothing for a rank that isn't ready.
// So a nonempty list means that rank is ready.
func isPinging(v *api.View, rank *model.Run) bool {
	return len(state.MissingRanks(v.View, rank)) > 0
}

// describeMissingRank explains why a rank isn't ready, as a phrase that follows its name.
func describeMissingRank(v *api.View, run *model.Run) string {
	node := v.Node(run.Node)
	volume := v.Volume(run.Volume)
	switch {
	case !node.Reachable:
		return "is on unreachable node " + node.Name
	case !node.Ready:
		return "is on node " + node.Name + ", which isn't ready"
	case isPinging(v, run):
		return "is checking connectivity"
	case volume != nil && volume.Incoming != nil:
		return fmt.Sprintf("is waiting for its volume (%d%%)", presentVolume(v, volume).Incoming.Percent())
	case run.Phase == model.PhaseAssigned:
		return "is waiting for node " + node.Name
	}

	if p, pulling := askPullProgress(v, run.Node, run.ID); pulling {
		return fmt.Sprintf("is pulling its image (%d%%)", pullPercent(p))
	}
	if run.Reason == model.ReasonPulling { // the reason stays until the container is created
		return "is creating its container"
	}
	return "isn't ready (" + words.Reason(run.Reason) + ")"
}

// pullPercent returns how much of an image has been downloaded, or 0 if its size isn't known yet.
func pullPercent(p oci.PullProgress) int {
	switch {
	case p.Unpacking:
		return 100
	case p.TotalBytes <= 0:
		return 0
	}
	return int(100 * min(p.DoneBytes, p.TotalBytes) / p.TotalBytes)
}

func progressText(p oci.PullProgress) string {
	switch {
	case p.Unpacking:
		return fmt.Sprintf("%d%% of %s (unpacking)", pullPercent(p), p.Reference)
	case p.TotalBytes <= 0:
		return fmt.Sprintf("%d%% of %s (size not known yet)", pullPercent(p), p.Reference)
	}

	done := min(p.DoneBytes, p.TotalBytes)
	return fmt.Sprintf("%d%% of %s (%s of %s, %d/%d layers)",
		pullPercent(p), p.Reference, words.Bytes(done), words.Bytes(p.TotalBytes), p.LayersDone, p.Layers)
}
