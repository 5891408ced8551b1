package state

import (
	"fmt"
	"slices"
	"strings"

	"berth/model"
)

var sampleUpload = &model.Upload{ID: model.UploaderID("w0", "w0", "root") + strings.Repeat("0", 64), Size: 1, Node: "n1"}

// upload returns an upload if the line has the flag upload.
func (l *line) upload() *model.Upload {
	if l.has("upload") {
		return sampleUpload
	}
	return nil
}

// volumesReplacedOpenly: a placement replaces only a volume that was created for a job, only for a restart, and only if
// a node of the job or of its gang has a problem. An event says so, and the old volume isn't deleted. Each new volume of
// a job gets the job's upload. serviceMovedSafely has the rules for a service.
func volumesReplacedOpenly(before, after View, cmd Command) error {
	if _, ok := cmd.(*PlaceRuns); !ok {
		return nil
	}
	for was := range before.PendingRuns() {
		run, inst := after.Run(was.ID), before.Instance(was.Instance)
		if run.Volume == "" || run.Volume == inst.Volume {
			continue
		}
		if inst.Code != nil && inst.Code.ID != "" && run.Spec.Upload == nil {
			return fmt.Errorf("run %s has a new volume without the upload of its job", run.ID)
		}
		old, left := before.Volume(inst.Volume), after.Volume(inst.Volume)
		if old == nil {
			continue
		}
		told := slices.ContainsFunc(events.Last(after.txn).Events, func(e model.Event) bool { return e.Type == "run.volume_replaced" && e.Run == run.ID })
		if inst.Spec.IsService() && told {
			if err := serviceMovedSafely(before, after, run, old); err != nil {
				return err
			}
			continue
		}
		switch {
		case inst.Kind != model.KindJob || old.CreatedAt.Before(inst.CreatedAt) && before.ClockResets() == 0 || !was.CountedForMonth:
			return fmt.Errorf("run %s has replaced volume %s, which may have a person's work: %+v", run.ID, old.ID, old)
		case !slices.ContainsFunc(gangRanks(before, inst), func(m *model.Instance) bool { return hasTroubledVolume(before, m) }):
			return fmt.Errorf("run %s has replaced volume %s, although its node works", run.ID, old.ID)
		case !told || run.ReplacedVolume != old.ID:
			return fmt.Errorf("run %s has replaced volume %s silently", run.ID, old.ID)
		case after.Node(old.Node) != nil && (left == nil || left.Purging):
			return fmt.Errorf("run %s has replaced volume %s, which isn't kept: %+v", run.ID, old.ID, left)
		}
	}
	return nil
}

// hasTroubledVolume reports whether the node with the volume of an instance has a problem that may move the instance.
func hasTroubledVolume(v View, inst *model.Instance) bool {
	volume := v.Volume(inst.Volume)
	if volume == nil {
		return false
	}
	n := v.Node(volume.Node)
	if n == nil || !n.FencedAt.IsZero() {
		return true
	}
	troubled := volume.IsLost() || n.Cordoned || n.Draining || !isNodeAllowed(v, n, v.Workspace(inst.Workspace).Pools, v.Run(inst.Run).Resources.NodeSelector) ||
		(!n.Reachable || !n.Ready) && (v.ClockResets() > 0 || v.At().Sub(n.Since).Seconds() >= float64(inst.FailoverAfter))
	for d := range v.NodeDevices(n.ID) {
		troubled = troubled || d.Problem().Severity.IsBroken() || d.IsDrained()
	}
	return troubled && inst.FailoverAfter > 0
}
