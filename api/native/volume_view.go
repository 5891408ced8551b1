package native

import (
	"context"
	"fmt"
	"time"

	"berth/api"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// presentVolume returns a copy of a volume with the status of its backups and the progress of any move or restore.
func presentVolume(v *api.View, volume *model.Volume) *model.Volume {
	shown := *volume
	if last := state.LastBackup(v.View, volume.ID); last != nil {
		shown.LastBackupAt = last.CreatedAt
		shown.IsBackupCurrent = !state.HasChangedSince(volume, last)
	}

	saved := v.SavedResults(volume)
	if saved != nil && !saved.IsOutdated && saved.Problem == "" && v.IsRestorable(saved) {
		shown.ResultsBackupAt = saved.CreatedAt
		shown.NotBackedUp = saved.LeftOut
		if saved.LeftOut != "" && !v.CanReadCollected(volume) {
			shown.NotBackedUp = unnamedFiles
		}
	}

	shown.LeftOut = leftOutOf(v, volume)
	shown.HasPrivateResults = v.OutputsOf(volume).HasCollected && !v.CanReadCollected(volume)

	shown.BackupFailure = state.BackupFailure(v.View, volume.Subject())
	if v.CanStoreBackups() {
		shown.BackupProblem = v.WhyBackupIsLate(volume, v.Now())
	}

	if volume.Incoming != nil {
		shown.Incoming = new(*volume.Incoming)
		shown.Incoming.ReceivedMiB = askReceivedMiB(v, volume.Incoming)
		shown.Reason = model.ReasonVolumeIncoming
		shown.Message = describeMove(v, &shown)
	}
	return &shown
}

// askReceivedMiB asks the receiving node how much of a move has arrived. It returns 0 if the node doesn't respond in
// time. One API request can wait at most maxPullTime for all such progress reports, and v.PullTime tracks how much of
// that time is used up.
func askReceivedMiB(v *api.View, move *model.Move) int64 {
	agent, err := v.Service.Cluster.Node(move.Node)
	if err != nil || v.PullTime >= maxPullTime {
		return 0
	}

	ctx, cancel := context.WithTimeout(v.Shutdown, maxPullTime-v.PullTime)
	defer cancel()

	start := time.Now()
	status, _ := agent.Disks().ReceiveStatus(ctx, move.File) // progress is optional, so an error just shows as 0
	v.PullTime += time.Since(start)
	return status.MiB
}

func describeMove(v *api.View, volume *model.Volume) string {
	action := "restoring volume on"
	if volume.IsMoving() {
		action = "moving volume from " + nodeName(v, volume.Node) + " to"
	}
	move := volume.Incoming
	return fmt.Sprintf("%s %s (%d%% of %s)", action, nodeName(v, move.Node), move.Percent(), words.Size(move.DataMiB))
}

// nodeName returns a node's name, or its ID if it has been removed.
func nodeName(v *api.View, id string) string {
	if n := v.Node(id); n != nil {
		return n.Name
	}
	return id
}

// addMoveProgress replaces the message of an instance whose run is waiting for its volume to be moved or restored.
func addMoveProgress(v *api.View, inst *model.Instance) {
	volume := v.Volume(inst.Volume)
	if volume == nil || volume.Incoming == nil {
		return
	}
	if inst.Status != model.StatusPending || inst.LatestRun == nil || inst.AwaitsDependencies() {
		return
	}

	shown := presentVolume(v, volume)
	inst.Reason = shown.Reason
	inst.Message = shown.Message
	inst.LatestRun.PullPercent = new(shown.Incoming.Percent())
}

// describeNodeVolumes returns the volumes that still have data on a draining node.
func describeNodeVolumes(v *api.View, n *model.Node) (volumes []model.NodeVolume) {
	for volume := range v.NodeVolumes(n.ID) {
		if !volume.OnDisk || volume.Purging || !v.CanSee(volume.Workspace) {
			continue
		}

		shown := model.NodeVolume{ID: volume.ID, Name: volume.Name, Owner: volume.Owner, DataMiB: volume.PromisedMiB()}
		if volume.IsMoving() {
			shown.Message = presentVolume(v, volume).Message
		} else if n.DrainsVolumes {
			shown.Message = v.WhyVolumeStays(volume)
			shown.IsStuck = shown.Message != "" && !mayShrinkSoon(v, volume)
		}
		volumes = append(volumes, shown)
	}
	return volumes
}

// mayShrinkSoon reports whether a volume is counted at its full size only because its node hasn't measured the actual
// usage yet. The node does that shortly after the volume's run finishes.
func mayShrinkSoon(v *api.View, volume *model.Volume) bool {
	if measured := volume.IdleMiB != 0; measured {
		return false
	}
	last := lastRunOn(v, volume)
	return last != nil && (last.Phase.IsActive() || v.Now().Sub(last.EndReportedAt()) < time.Minute)
}

// countBackups tallies the backup status of the volumes that the caller can see.
func countBackups(v *api.View, s *model.Overview) {
	for volume := range v.BackedUpVolumes() {
		if v.CanSee(volume.Workspace) {
			v.CountBackup(&s.Backups, volume)
		}
	}
}

// warnAboutBackups adds a single warning for all of a workspace's late backups that concern the caller. If w has an
// empty ID, the warning is about the backups of cluster-wide images instead.
func warnAboutBackups(v *api.View, s *model.Overview, w *model.Workspace, allLate []*state.Risk) {
	names := map[string]bool{}
	var example string
	for _, risk := range allLate {
		if risk.Workspace != w.ID {
			continue
		}
		concernsCaller := risk.Owner == v.Caller.User || v.IsClusterAdmin() || v.CanManage(w.ID)
		if !concernsCaller {
			continue
		}

		names[risk.String()] = true
		if example == "" {
			example = risk.String() + ": " + risk.Problem
		}
	}
	if len(names) == 0 {
		return
	}

	about := model.StatusWarning{
		Severity: model.SeverityWarning,
		Code:     "backup_late",
		Kind:     "workspace",
		ID:       w.ID,
		Name:     w.Slug,
		More:     "berth volume ls -A",
	}

	count := words.Count(len(names), "overdue backup")
	if len(allLate) == state.MaxLateBackups { // the list may have been cut off
		count = "at least " + count
	}

	place := "workspace " + w.Slug
	if w.ID == "" {
		about.Kind = "cluster"
		about.More = "berth image ls"
		place = "the cluster"
	}
	warn(s, about, message.New("%s has %s (e.g. %s)", place, count, example))
}
