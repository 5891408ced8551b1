package gpuhistory

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"berth/gpu"
	"berth/internal/message"
	"berth/model"
	"berth/model/timeline"
	"berth/state"
	"berth/state/billing"
)

// An outage is a period in which a node or a GPU accepts no runs. The replicated state only knows the current
// condition, so the Store finds where outages start and end by comparing each view of the state with the ongoing
// outages in Store.ongoing. An outage identifies its GPUs by lane, which is a GPU's row in the timeline.

// noOutage is the Kind of the zero Outage, which stands for a node or GPU that accepts runs.
const noOutage timeline.OutageKind = ""

// observeOutages starts or updates the outages that the view shows, and ends all the others.
func (s *Store) observeOutages(view state.View, lanes laneCache, now time.Time) {
	// Start with all ongoing outages, and cross off those that the view still shows.
	ended := maps.Clone(s.ongoing)
	for n := range view.Nodes() {
		for _, o := range outagesOf(view, n, lanes.of(n.ID)) {
			if ongoing, ok := ended[o.key()]; ok {
				o.From = ongoing.From
			}
			delete(ended, o.key())
			s.add(record{Outage: &o})
		}
	}

	for key, o := range ended {
		// End the outage when the node or GPU recovered, if that's known, and otherwise at the time of the view.
		end := view.At()
		node := view.Node(key.node)
		device := lanes.of(key.node)[key.gpu]
		switch {
		case o.Kind == timeline.Down && node != nil:
			end = node.Since
		case o.Kind == timeline.Broken && device != nil && device.Since.After(o.From):
			end = device.Since
		}

		o.Until = later(o.From, earlier(end, now)).UTC()
		s.add(record{Outage: &o})
	}
}

// outagesOf returns a node's current outages. An outage of the whole node hides GPU outages of the same kind.
func outagesOf(view state.View, n *model.Node, lanes lanes) (outages []Outage) {
	add := func(o timeline.Outage, indexes ...int) {
		outage := Outage{Outage: o, Node: n.ID}
		outage.GPUs = indexes
		outage.From = o.From.UTC()
		for _, index := range indexes {
			price, _ := billing.FindGPUPrice(view, lanes[index]) // a GPU without a price adds nothing
			outage.Rate += price
		}
		outages = append(outages, outage)
	}

	nodeOutage := outageOfNode(view, n)
	indexes := slices.Sorted(maps.Keys(lanes))
	if nodeOutage.Kind != noOutage && len(lanes) > 0 {
		add(nodeOutage, indexes...)
	}

	for _, index := range indexes {
		if o := outageOfGPU(view, lanes[index]); o.Kind != noOutage && o.Kind != nodeOutage.Kind {
			add(o, index)
		}
	}
	return outages
}

// outageOfNode returns the node's current outage. Its Kind is noOutage if the node accepts runs.
func outageOfNode(view state.View, n *model.Node) timeline.Outage {
	switch {
	case !n.Reachable:
		return timeline.Outage{
			Kind:   timeline.Down,
			From:   n.Since,
			Cause:  "node unreachable",
			Advice: "Check that " + n.Name + " is powered on, connected to the network, and running berthd",
		}
	case !n.Ready:
		return timeline.Outage{
			Kind:   timeline.Down,
			From:   n.Since,
			Cause:  shortCause(n.Text, "node not ready"),
			Advice: n.Message,
		}
	case n.CordonReason != "":
		// berth cordoned the node itself because runs keep failing there, so this isn't maintenance.
		return timeline.Outage{Kind: timeline.Down, From: view.At(), Cause: gpu.RunsFailCause, Advice: n.CordonReason}
	case n.NoRuns:
		return timeline.Outage{
			Kind:   timeline.Maintenance,
			From:   view.At(),
			Cause:  "runs are disabled on this node",
			Advice: "A cluster admin can enable them: berth admin node set " + n.Name + " --runs on",
		}
	case n.Cordoned || n.Draining:
		return timeline.Outage{
			Kind:   timeline.Maintenance,
			From:   view.At(),
			Cause:  "node cordoned",
			Advice: "A cluster admin can end the maintenance: berth admin node uncordon " + n.Name,
		}
	}
	return timeline.Outage{}
}

// outageOfGPU returns the GPU's current outage. Its Kind is noOutage if the GPU or its MIG slices accept runs.
func outageOfGPU(view state.View, d *gpu.Device) timeline.Outage {
	problem := d.Problem()
	// Waiting for a health check is routine.
	if problem.Reason == "" || problem.Reason == gpu.ReasonChecking {
		return timeline.Outage{}
	}
	// A GPU in MIG mode is "unusable" as a whole, but its slices accept runs.
	if problem.Reason == gpu.ReasonUnusable && isSliced(view, d) {
		return timeline.Outage{}
	}

	o := timeline.Outage{
		Kind:    timeline.Broken,
		From:    cmp.Or(d.FaultySince, d.RunsFailSince, d.Since),
		Cause:   shortCause(problem.Text, "GPU fault"),
		Advice:  problem.Message,
		Command: problem.Command,
	}

	if problem.Reason == gpu.ReasonDrained {
		drain := d.Drains[0]
		o.From = drain.Since
		o.Cause = "drained by " + drain.Owner()
	}
	if problem.IsExpected() || problem.Reason == gpu.ReasonHeldByOther {
		o.Kind = timeline.Maintenance
	}
	return o
}

// isSliced reports whether d is partitioned into MIG slices.
func isSliced(view state.View, d *gpu.Device) bool {
	for other := range view.NodeDevices(d.Node) {
		if other.Parent == d.UUID {
			return true
		}
	}
	return false
}

// maxCause is the maximum length of an outage's cause, in bytes.
const maxCause = 100

// shortCause returns the brief form of text, or fallback if that's empty or longer than maxCause.
func shortCause(text message.Text, fallback string) string {
	if cause := text.Brief(); cause != "" && len(cause) <= maxCause {
		return cause
	}
	return fallback
}
