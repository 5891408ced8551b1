package native

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"berth/api"
	"berth/gpu"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// These warnings are part of `berth status`. They cover:
//   - problems, which keep runs off a GPU;
//   - notices, such as a slow PCIe link, which don't keep runs off;
//   - drains, which take a GPU out of service on purpose;
//   - evictions, which stop runs on a broken GPU.

// warnAboutDevices adds one warning for each kind of problem among a node's GPUs, using the details of the first GPU
// that has it. A MIG slice (a partition of a GPU) isn't counted if its parent GPU has the same problem.
func warnAboutDevices(v *api.View, s *model.Overview, n *model.Node) {
	affected := map[string][]*gpu.Device{} // keyed by reason
	reasonOf := map[string]string{}        // keyed by GPU UUID
	var reasons []string                   // in order of first appearance
	for d := range v.NodeDevices(n.ID) {
		problem := d.MultiGPUProblem() // any problem, including one that only rules out multi-GPU runs
		isHealthy := problem == (gpu.Fault{})
		if isHealthy || problem.IsExpected() {
			continue
		}

		reasonOf[d.UUID] = problem.Reason
		if affected[problem.Reason] == nil {
			reasons = append(reasons, problem.Reason)
		}
		affected[problem.Reason] = append(affected[problem.Reason], d)
	}

	for _, reason := range reasons {
		parentHasIt := func(d *gpu.Device) bool { return reasonOf[d.Parent] == reason }
		gpus := slices.DeleteFunc(affected[reason], parentHasIt)
		first := gpus[0]

		var text message.Text
		if problem := first.MultiGPUProblem(); problem.Severity == gpu.SingleGPUOnly {
			text = problem.Prefix(" limited to single-GPU runs (%s): ", words.Reason(reason))
		} else {
			since := words.Time(cmp.Or(first.FaultySince, first.Since))
			text = first.Problem().Prefix(" unusable since %s (%s): ", since, words.Reason(reason))
		}

		about := model.StatusWarning{Severity: model.SeverityError, Code: "device_unusable", Reason: reason}
		warnAboutGPUs(v, s, about, n, gpus, text)
	}
}

// warnAboutNotices adds one warning for each kind of notice among a node's GPUs, using the first GPU's message.
func warnAboutNotices(v *api.View, s *model.Overview, n *model.Node) {
	affected := map[string][]*gpu.Device{} // keyed by reason
	var firstNotices []gpu.Notice          // the first notice for each reason
	for d := range v.NodeDevices(n.ID) {
		for _, notice := range d.Notices {
			if affected[notice.Reason] == nil {
				firstNotices = append(firstNotices, notice)
			}
			affected[notice.Reason] = append(affected[notice.Reason], d)
		}
	}

	for _, notice := range firstNotices {
		about := model.StatusWarning{Severity: model.SeverityWarning, Code: "device_notice", Reason: notice.Reason}
		warnAboutGPUs(v, s, about, n, affected[notice.Reason], notice.Prefix(": "))
	}
}

// warnAboutDrains adds warnings for a node's drained GPUs, including faulty ones. GPUs whose drains have the same
// description share a warning.
func warnAboutDrains(v *api.View, s *model.Overview, n *model.Node) {
	affected := map[string][]*gpu.Device{} // keyed by description
	for d := range v.NodeDevices(n.ID) {
		isSlice := d.Parent != ""
		if d.IsDrained() && !isSlice {
			description := d.DescribeDrains()
			affected[description] = append(affected[description], d)
		}
	}

	about := model.StatusWarning{Severity: model.SeverityWarning, Code: "device_drained"}
	for _, description := range slices.Sorted(maps.Keys(affected)) {
		warnAboutGPUs(v, s, about, n, affected[description], message.Plain(": "+description))
	}
}

// warnAboutGPUs adds a single warning about some of a node's GPUs. The message names the GPUs and continues with text.
func warnAboutGPUs(
	v *api.View, s *model.Overview, about model.StatusWarning, n *model.Node, gpus []*gpu.Device, text message.Text,
) {
	subject := v.DeviceName(gpus[0])
	about.Kind = "device"
	about.ID = gpus[0].UUID
	about.Name = subject
	about.Nodes = []string{n.Name}
	about.More = v.WithHardwareNames("berth admin device get " + gpus[0].UUID)
	text = text.Map(v.WithHardwareNames)

	// With several GPUs, suggest listing them all instead of a command that only covers the first.
	if others := len(gpus) - 1; others > 0 {
		subject = fmt.Sprintf("%s and %s", subject, words.Count(others, "other GPU"))
		about.More = "berth admin device ls --node " + n.Name
		text = text.UpToCommand()
		text.Command = about.More
	}
	warn(s, about, text.Prefix("%s", subject))
}

// warnAboutEvictions adds a warning if runs are still on broken GPUs because berth limits how fast it evicts them.
func warnAboutEvictions(v *api.View, s *model.Overview) {
	plan := v.PlanEvictions(v.Now(), func(run *model.Run) bool { return v.CanMove(v.View, run) })
	if plan.Waiting == 0 {
		return
	}

	about := model.StatusWarning{
		Severity: model.SeverityWarning,
		Code:     "evictions_wait",
		Kind:     "cluster",
		More:     "berth admin device ls",
	}
	warn(s, about, message.New("%s waiting to be evicted from faulty GPUs (next eviction at %s): %s",
		words.Count(plan.Waiting, "run"), words.Time(plan.Next), state.EvictionLimitMessage).
		Advise("If the GPUs are healthy, check the driver. To list GPUs: `%s`", about.More))
}

// warnAboutGuarantees adds a warning if the workspaces are guaranteed more GPUs in total than there are working GPUs on
// reachable nodes.
func warnAboutGuarantees(v *api.View, s *model.Overview) {
	var working int64
	for d := range v.Devices() {
		if !state.IsWholeGPU(d) || d.Problem().Severity.IsBroken() || d.IsDrained() {
			continue
		}
		if n := v.Node(d.Node); n.Reachable && !n.NoRuns {
			working++
		}
	}

	guaranteed := state.GuaranteedGPUs(v.View)
	if guaranteed <= working {
		return
	}

	about := model.StatusWarning{
		Severity: model.SeverityWarning,
		Code:     "guarantees_exceed_gpus",
		Kind:     "cluster",
		More:     "berth admin device ls",
	}
	warn(s, about, message.New("workspace guarantees (%s) exceed the number of healthy GPUs (%d)",
		words.Count(guaranteed, "GPU"), working).
		Advise("Even guaranteed runs may have to wait. To list GPUs: `%s`", about.More))
}
