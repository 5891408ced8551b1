package native

import (
	"cmp"
	"context"
	"path"
	"strings"
	"time"

	"berth/api"
	"berth/internal/retry"
	"berth/internal/words"
	"berth/model"
	"berth/model/process"
	"berth/state"
)

// instanceFiles locates an instance's files, which are either in its running container or on its volume. A volume is a
// disk image on one node that keeps the instance's data between runs.
type instanceFiles struct {
	// objectID is the ID of the instance or volume, whose owner is allowed to copy the files.
	objectID string
	agent    model.NodeService

	// run is the active or most recent run. It has no ID if only its settings are known.
	run *model.Run

	// disk is the volume to open, or nil if the files are read from the run's container.
	disk *model.StoredDisk

	// These are set only for a running container, so that afterExit can switch to the container's volume.
	state  func() state.View // returns the latest state
	reader string            // the calling user
}

// inContainer reports whether the files are read from a running container rather than from a volume.
func (f *instanceFiles) inContainer() bool { return f.disk == nil }

// runningFiles returns the files in a run's container.
func runningFiles(v *api.View, objectID string, agent model.NodeService, run *model.Run) *instanceFiles {
	return &instanceFiles{
		objectID: objectID,
		agent:    agent,
		run:      run,
		state:    v.Service.Cluster.View,
		reader:   v.Caller.User,
	}
}

// afterExit waits for the run to finish, and returns the same files on the run's volume. It returns nil if the run
// doesn't finish in time, or the volume is no longer available.
func (f *instanceFiles) afterExit(ctx context.Context, timeout time.Duration) *instanceFiles {
	const interval = 20 * time.Millisecond

	view := f.state()
	before := view.Volume(f.run.Volume)
	if before == nil {
		return nil
	}

	finished := retry.Poll(ctx, interval, timeout, func() bool {
		view = f.state()
		run := view.Run(f.run.ID)
		return run == nil || run.Phase.IsTerminal()
	})
	if !finished {
		return nil
	}

	// Give up if the volume is being deleted, or has been moved or transferred in the meantime.
	volume := view.Volume(f.run.Volume)
	if volume == nil || volume.Purging || volume.Incoming != nil {
		return nil
	}
	if volume.Node != f.run.Node || volume.Owner != before.Owner {
		return nil
	}

	disk := view.StoredDisk(volume, f.run)
	if volume.Owner != f.reader {
		disk.Reader = f.reader
	}
	return &instanceFiles{objectID: f.objectID, agent: f.agent, run: f.run, disk: &disk}
}

// open returns the ID to pass to the agent's CopyFrom, CopyTo and ListFiles. For a running container, that's the run's
// ID. Otherwise the agent starts a short-lived container with the volume mounted, and open returns that container's ID.
func (f *instanceFiles) open(ctx context.Context) (id string, err error) {
	if f.inContainer() {
		return f.run.ID, nil
	}
	return f.agent.OpenDisk(ctx, *f.disk)
}

// findFiles locates the files of the instance or volume that a request names. The caller must be allowed to read them.
func findFiles(ctx context.Context, v *api.View, in *filesInput) (*instanceFiles, error) {
	if !path.IsAbs(in.Path) || strings.ContainsRune(in.Path, 0) {
		return nil, model.InvalidField("path", "%q must be an absolute path", in.Path)
	}

	ref := in.ID
	if volume := visibleVolume(v, ref); volume != nil {
		if volume.Detached {
			return findDetachedFiles(v, volume)
		}
		ref = volume.Instance
	}

	inst, err := v.FindOwnInstance(ref, in.Ref())
	if err != nil {
		return nil, err
	}
	inst, err = waitForStop(ctx, v, inst)
	if err != nil {
		return nil, err
	}

	if run := v.Run(inst.Run); run == nil || !run.Phase.IsActive() {
		return findFilesOnDisk(v, inst)
	}
	if volume := v.Volume(inst.Volume); volume != nil && volume.Incoming != nil {
		return findFilesOnDisk(v, inst) // the run has no container until its volume has been moved or restored
	}

	run, agent, err := findContainer(v, inst)
	if err != nil {
		return nil, err
	}
	return runningFiles(v, inst.ID, agent, run), nil
}

// maxStopWait limits how long to wait for a run to stop. It's longer than a process's usual grace period.
const maxStopWait = 45 * time.Second

// maxExitWait is how long to wait for a node to report that a process has exited. The node syncs the run's files first.
const maxExitWait = 10 * time.Second

// waitForStop waits for an instance that's stopping and has a volume, because the container's exit would interrupt a
// copy. It returns the updated instance. Timing out after maxStopWait isn't an error: the copy then uses the container
// that's still running.
func waitForStop(ctx context.Context, v *api.View, inst *model.Instance) (*model.Instance, error) {
	ctx, cancel := context.WithTimeout(ctx, maxStopWait)
	defer cancel()

	for isStopping(v, inst) {
		if err := v.Wait(ctx, state.TopicRuns); err != nil {
			break
		}
		v.Refresh()

		var err error
		inst, err = v.FindOwnInstance(inst.ID, "" /* workspaceRef */)
		if err != nil {
			return nil, err
		}
	}
	return inst, nil
}

// isStopping reports whether an instance's run has been asked to stop and will leave its files on a volume.
func isStopping(v *api.View, inst *model.Instance) bool {
	run := v.Run(inst.Run)
	if run == nil || !run.Phase.IsActive() || run.Desired != model.RunDesiredStopped {
		return false
	}
	volume := v.Volume(inst.Volume)
	return volume != nil && volume.OnDisk
}

// findFilesOnDisk locates the files of an instance that has no container, though it may have a run waiting to start.
func findFilesOnDisk(v *api.View, inst *model.Instance) (*instanceFiles, error) {
	volume := v.Volume(inst.Volume)
	if volume != nil && (volume.MayHaveData() || volume.Incoming != nil) {
		last := lastRunOn(v, volume)
		if last == nil {
			last = &model.Run{Kind: inst.Kind, Spec: inst.Spec}
		}
		return findStoredFiles(v, volume, last)
	}

	// There are no files, so explain why.
	switch {
	case inst.FromBackup != "":
		return nil, model.Errorf(model.CodeConflict,
			"%s has no files until it's restored from its backup", inst.KindAndName()).
			Advise("To restore and start it: `berth start %s --wait`", inst.Name)
	case inst.JobArray != nil: // an array of jobs, where only the tasks have files
		return nil, inst.NoContainerError("berth ls %s:")
	case inst.Status == model.StatusPending:
		return nil, model.Errorf(model.CodeConflict, "%s is pending and has no files yet", inst.KindAndName()).
			Advise("To see why: `berth get %s`", inst.Name)
	case inst.Array != "": // a task in an array
		return nil, model.Errorf(model.CodeConflict, "only the results of %s are kept, not its other files", inst.Name).
			Advise("To download them: `berth job results %s`", inst.Name)
	}

	return nil, model.Errorf(model.CodeConflict,
		"%s has no files (status: %s)", inst.KindAndName(), strings.ToLower(string(inst.Status))).
		Advise("Files persist between runs only if the template has a data directory. To start the instance: `berth start %s`",
			inst.Name)
}

// startDirOf returns the directory that an instance's relative paths start from. It prefers the settings of the run
// that wrote the files. After a transfer, for example, an instance has no run of its own, so that's the volume's last
// run.
func startDirOf(v *api.View, inst *model.Instance) string {
	run := v.Run(inst.Run)
	if volume := v.Volume(inst.Volume); run == nil && volume != nil {
		run = lastRunOn(v, volume)
	}
	if run == nil {
		return inst.Spec.StartDir()
	}
	return run.Spec.StartDir()
}

// findDetachedFiles locates the files on a volume without an instance, such as one opened from a backup.
func findDetachedFiles(v *api.View, volume *model.Volume) (*instanceFiles, error) {
	if err := v.CheckOwner(volume); err != nil {
		return nil, err
	}
	return findStoredFiles(v, volume, lastKnownRun(v, volume))
}

// unknownDataDir is where a volume's data directory appears if its original path is no longer known.
const unknownDataDir = "/workspace"

// lastKnownRun reconstructs the last run on a detached volume from whatever is left: the run itself, the instance, or
// a backup. It never returns nil.
func lastKnownRun(v *api.View, volume *model.Volume) *model.Run {
	// For a temporary volume that was opened from a backup, use the original volume instead, if it still exists.
	backup := v.Backup(volume.ShowsBackup)
	if backup != nil {
		volume = cmp.Or(v.Volume(backup.Subject.ID), volume)
	}

	var run model.Run
	if last := lastRunOn(v, volume); last != nil {
		run = *last
	} else if inst := v.Instance(volume.Instance); inst != nil {
		run.Kind = inst.Kind
		run.Spec = inst.Spec
	} else if backup == nil {
		backup = state.LastBackup(v.View, volume.ID) // only a backup is left to say how the volume was used
	}

	// A backup records the image and the data directory that its files were used with, and takes precedence.
	if backup != nil && backup.Origin.VolumePath != "" {
		run.Kind = backup.Origin.Kind
		run.Spec.Image = backup.Origin.Image
		run.Spec.ImageDigest = backup.Origin.ImageDigest
		run.Spec.VolumePath = backup.Origin.VolumePath
	}

	run.Spec.VolumePath = cmp.Or(run.Spec.VolumePath, unknownDataDir)
	return &run
}

// lastRunOn returns the most recent run that used a volume, or nil if there is none. It works even if the volume's
// instance has been deleted.
func lastRunOn(v *api.View, volume *model.Volume) (last *model.Run) {
	for run := range v.RunsOn(volume) {
		last = run
	}
	return last
}

// findStoredFiles locates the files on a volume that no run is using. last is the most recent run that used it.
func findStoredFiles(v *api.View, volume *model.Volume, last *model.Run) (*instanceFiles, error) {
	switch {
	case volume.IsLost():
		return nil, model.Errorf(model.CodeConflict,
			"the volume for %s was lost: %s%s", volume.Name, volume.Message, offerBackup(v, volume))
	case volume.Incoming != nil:
		return nil, model.Errorf(model.CodeConflict,
			"can't open files in %s: %s", volume.Name, presentVolume(v, volume).Message).
			Advise("Try again when the transfer finishes")
	case volume.Purging:
		return nil, model.Errorf(model.CodeConflict, "the volume for %s is being deleted", volume.Name)
	}

	agent, err := v.Service.Cluster.Node(volume.Node)
	if err != nil {
		if offer := offerBackup(v, volume); offer != "" {
			return nil, model.Errorf(model.CodeOf(err), "%s%s", model.ErrorOf(err).Message, offer)
		}
		return nil, err
	}

	disk := v.StoredDisk(volume, last)
	return &instanceFiles{objectID: volume.ID, agent: agent, run: last, disk: &disk}, nil
}

// offerBackup returns advice to append to an error about an unavailable volume, or an empty string if the volume has no
// backup.
func offerBackup(v *api.View, volume *model.Volume) string {
	var download string
	if v.SavedResults(volume) != nil {
		download = ". To download the backed-up results: berth job results " + volume.Name
	}

	backup := state.LastBackup(v.View, volume.ID)
	if backup == nil {
		return download
	}

	browse := "browse the backup from " + words.Time(backup.CreatedAt) + ": berth ls " + volume.ID + "@latest"
	if download != "" {
		return download + " (or " + browse + ")"
	}
	if state.IsVolumeOfJob(v, volume) {
		browse += ":" + process.ResultsPath
	}
	return ". To " + browse
}
