package native

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"berth/api"
	"berth/internal/words"
	"berth/model"
	"berth/model/message"
	"berth/state"
)

// presentVolume adds the last backup of a volume, and the progress of its move or restore.
func presentVolume(v *api.View, volume *model.Volume) *model.Volume {
	shown := *volume
	if c := state.LastBackup(v.View, volume.ID); c != nil {
		shown.LastBackupAt, shown.IsBackupCurrent = c.CreatedAt, !state.HasChangedSince(volume, c)
	}
	if c := v.SavedResults(volume); c != nil && !c.IsOutdated && !c.IsDamaged {
		shown.ResultsBackupAt = c.CreatedAt
	}
	if v.CanStoreBackups() {
		shown.BackupProblem = v.WhyBackupIsLate(volume, v.Now())
	}
	if volume.Arrival != nil {
		shown.Arrival = new(*volume.Arrival)
		shown.Arrival.ReceivedMiB = askReceivedMiB(v, volume.Arrival)
		shown.Reason, shown.Message = model.ReasonVolumeArriving, describeArrival(v, &shown)
	}
	return &shown
}

// askReceivedMiB returns 0 if the receiving node doesn't answer in time.
func askReceivedMiB(v *api.View, a *model.Arrival) int64 {
	agent, err := v.Service.Cluster.Node(a.Node)
	if err != nil || v.PullTime >= maxPullTime {
		return 0
	}
	ctx, cancel := context.WithTimeout(v.Shutdown, maxPullTime-v.PullTime)
	defer cancel()
	start := time.Now()
	status, _ := agent.Disks().ReceiveStatus(ctx, a.File)
	v.PullTime += time.Since(start)
	return status.MiB
}

func describeArrival(v *api.View, volume *model.Volume) string {
	a, action := volume.Arrival, "is restored on"
	if volume.IsMoving() {
		action = "moves from node " + nodeName(v, volume.Node) + " to"
	}
	return fmt.Sprintf("its volume %s node %s, %d %% of %s", action, nodeName(v, a.Node), a.Percent(), words.Size(a.DataMiB))
}

func nodeName(v *api.View, id string) string { return cmp.Or(v.Node(id), &model.Node{Name: id}).Name }

// addArrivalProgress replaces the message of an instance whose run waits for the move or the restore of its volume.
func addArrivalProgress(v *api.View, inst *model.Instance) {
	volume := v.Volume(inst.Volume)
	if volume != nil && volume.Arrival != nil && inst.Status == model.StatusPending && inst.LatestRun != nil && !inst.AwaitsDependencies() {
		shown := presentVolume(v, volume)
		inst.Reason, inst.Message, inst.LatestRun.PullPercent = shown.Reason, shown.Message, new(shown.Arrival.Percent())
	}
}

// describeNodeVolumes returns the volumes with files that are still on a drained node.
func describeNodeVolumes(v *api.View, n *model.Node) (all []model.NodeVolume) {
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
		all = append(all, shown)
	}
	return all
}

// mayShrinkSoon reports whether a volume counts with its full size only until its run has ended and its node has measured it.
func mayShrinkSoon(v *api.View, volume *model.Volume) bool {
	if volume.IdleMiB != 0 {
		return false
	}
	last := lastRunOn(v, volume)
	return last != nil && (last.Phase.IsActive() || v.Now().Sub(last.Times.Ended) < time.Minute)
}

// countCopies counts the volumes that the caller may see by their backups.
func countCopies(v *api.View, s *model.Overview) {
	for volume := range v.BackedUpVolumes() {
		if v.CanSee(volume.Workspace) {
			v.CountBackup(&s.Backups, volume)
		}
	}
}

// warnAboutBackups adds one warning for all late backups in a workspace that concern the caller.
func warnAboutBackups(v *api.View, s *model.Overview, w *model.Workspace, allLate []*model.Volume) {
	late := slices.Collect(api.Filter(slices.Values(allLate), func(volume *model.Volume) bool {
		return volume.Workspace == w.ID && (volume.Owner == v.Caller.User || v.CanManage(w.ID))
	}))
	if len(late) > 0 {
		about := model.StatusWarning{Severity: model.SeverityWarning, Code: "backup_late", Kind: "workspace", ID: w.ID, Name: w.Slug, More: "berth volume ls -A"}
		count := words.Count(len(late), "volume")
		if len(allLate) >= state.MaxLateResults {
			count = "at least " + count
		}
		warn(s, about, message.New("workspace %s has %s without a recent backup; that of instance %s: %s",
			w.Slug, count, late[0].Name, v.WhyBackupIsLate(late[0], v.Now())))
	}
	warnOfLateOutputs(v, s, w)
}

// warnOfLateOutputs adds one warning for all logs and results in a workspace that can't be backed up and concern the caller.
func warnOfLateOutputs(v *api.View, s *model.Overview, w *model.Workspace) {
	jobs, example := map[string]bool{}, ""
	for c := range v.LateOutputBackups() {
		source := state.FindOutputSource(v.View, c.Output, v.Now())
		if source != nil && source.Workspace == w.ID && (source.Owner == v.Caller.User || v.CanManage(w.ID)) {
			jobs[source.Job], example = true, cmp.Or(example, "job "+source.Job+": "+c.Failure.Message)
		}
	}
	if len(jobs) > 0 {
		about := model.StatusWarning{Severity: model.SeverityWarning, Code: "backup_late", Kind: "workspace", ID: w.ID, Name: w.Slug, More: "berth job ls"}
		warn(s, about, message.New("workspace %s has %s whose log or results can't be backed up; %s", w.Slug, words.Count(len(jobs), "job"), example))
	}
}
