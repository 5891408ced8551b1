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

// instanceFiles says where the files of an instance are: in its running container, or on its disk. The disk, also
// called volume, is a file on one node that keeps the instance's data between runs.
type instanceFiles struct {
	objectID string // id of the instance or volume whose owner may copy the files
	agent    model.NodeService
	run      *model.Run        // the active or last run; it has no ID if only its settings are known
	disk     *model.StoredDisk // nil: the container of the run is running
	// For a running container only:
	state  func() state.View
	reader string // the caller
}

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

// afterExit waits for the run to finish, and returns the same files on its volume. It returns nil if the run doesn't
// finish in time, or its volume is no longer there.
func (f *instanceFiles) afterExit(ctx context.Context, timeout time.Duration) *instanceFiles {
	const interval = 20 * time.Millisecond
	now := f.state()
	before := now.Volume(f.run.Volume)
	if before == nil || !retry.Poll(ctx, interval, timeout, func() bool {
		now = f.state()
		run := now.Run(f.run.ID)
		return run == nil || run.Phase.IsTerminal()
	}) {
		return nil
	}

	volume := now.Volume(f.run.Volume)
	if volume == nil || volume.Node != f.run.Node || volume.Owner != before.Owner || volume.Purging || volume.Incoming != nil {
		return nil
	}

	disk := now.StoredDisk(volume, f.run)
	if volume.Owner != f.reader {
		disk.Reader = f.reader
	}
	return &instanceFiles{objectID: f.objectID, agent: f.agent, run: f.run, disk: &disk}
}

// open returns the id to pass to the agent's CopyFrom, CopyTo and ListFiles. For a running container, this is the id of
// the run. Otherwise the agent starts a short-lived helper container with the disk.
func (f *instanceFiles) open(ctx context.Context) (id string, err error) {
	if f.disk == nil {
		return f.run.ID, nil
	}
	return f.agent.OpenDisk(ctx, *f.disk)
}

// findFiles finds the files of an instance, or of a volume with this id, that the caller may read.
func findFiles(ctx context.Context, v *api.View, in *filesInput) (*instanceFiles, error) {
	if !path.IsAbs(in.Path) || strings.ContainsRune(in.Path, 0) {
		return nil, model.InvalidField("path", "%q must be an absolute path", in.Path)
	}

	ref := in.ID
	if volume := visibleVolume(v, ref); volume != nil && volume.Detached {
		return findDetachedFiles(v, volume)
	} else if volume != nil {
		ref = volume.Instance
	}

	inst, err := v.FindOwnInstance(ref, in.Ref())
	if err != nil {
		return nil, err
	}
	if inst, err = waitForStop(ctx, v, inst); err != nil {
		return nil, err
	}
	if run, volume := v.Run(inst.Run), v.Volume(inst.Volume); run == nil || !run.Phase.IsActive() || volume != nil && volume.Incoming != nil {
		return findFilesOnDisk(v, inst)
	}

	run, agent, err := findContainer(v, inst)
	if err != nil {
		return nil, err
	}
	return runningFiles(v, inst.ID, agent, run), nil
}

// maxStopWait is longer than the usual grace period of a process.
const maxStopWait = 45 * time.Second

// maxExitWait is how long a node may take to report that a process has exited, since it first syncs the run's files.
const maxExitWait = 10 * time.Second

// waitForStop waits for a stopping instance with a disk, because the end of its container would interrupt a copy. If
// the container still runs after maxStopWait, waitForStop returns without an error, and the copy uses that container.
func waitForStop(ctx context.Context, v *api.View, inst *model.Instance) (*model.Instance, error) {
	waiting, cancel := context.WithTimeout(ctx, maxStopWait)
	defer cancel()
	for isStopping(v, inst) && v.Wait(waiting, state.TopicRuns) == nil {
		v.Refresh()
		var err error
		if inst, err = v.FindOwnInstance(inst.ID, ""); err != nil {
			return nil, err
		}
	}
	return inst, nil
}

func isStopping(v *api.View, inst *model.Instance) bool {
	run := v.Run(inst.Run)
	volume := v.Volume(inst.Volume)
	return run != nil && run.Phase.IsActive() && run.Desired == model.RunDesiredStopped && volume != nil && volume.OnDisk
}

// findFilesOnDisk finds the files of an instance without an active run. The instance may wait for its next run.
func findFilesOnDisk(v *api.View, inst *model.Instance) (*instanceFiles, error) {
	switch volume := v.Volume(inst.Volume); {
	case volume != nil && (volume.MayHaveData() || volume.Incoming != nil):
		return findStoredFiles(v, volume, cmp.Or(lastRunOn(v, volume), &model.Run{Kind: inst.Kind, Spec: inst.Spec}))
	case inst.FromBackup != "":
		return nil, model.Errorf(model.CodeConflict, "instance %s has no files until it's restored from its backup", inst.Name).
			Advise("To restore and start it: `berth start %s --wait`", inst.Name)
	case inst.JobArray != nil:
		return nil, inst.NoContainerError("berth ls %s:")
	case inst.Status == model.StatusPending:
		return nil, model.Errorf(model.CodeConflict, "instance %s is pending and has no files yet", inst.Name).
			Advise("To see why: `berth get %s`", inst.Name)
	case inst.Array != "":
		return nil, model.Errorf(model.CodeConflict, "only the results of %s are kept, not its other files", inst.Name).
			Advise("To download them: `berth job results %s`", inst.Name)
	}

	return nil, model.Errorf(model.CodeConflict,
		"instance %s has no files (status: %s)", inst.Name, strings.ToLower(string(inst.Status))).
		Advise("Files persist between runs only if the template has a data directory. To start the instance: `berth start %s`", inst.Name)
}

// startDirOf returns the base directory for an instance's relative paths. An instance can have files but no run of its
// own, e.g. after a transfer.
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

// findDetachedFiles finds the files of a volume without an instance, such as a volume that shows a backup.
func findDetachedFiles(v *api.View, volume *model.Volume) (*instanceFiles, error) {
	if err := v.CheckOwner(volume); err != nil {
		return nil, err
	}
	return findStoredFiles(v, volume, runOfDetached(v, volume))
}

// unknownDataDir is where the data directory of a volume is shown if its path isn't known anymore.
const unknownDataDir = "/workspace"

// runOfDetached returns what is known about the last run on a detached volume.
func runOfDetached(v *api.View, volume *model.Volume) *model.Run {
	c := v.Backup(volume.ShowsBackup)
	run := model.Run{}
	if c != nil {
		volume = cmp.Or(v.Volume(c.Subject.ID), volume)
	}

	if last := lastRunOn(v, volume); last != nil {
		run = *last
	} else if inst := v.Instance(volume.Instance); inst != nil {
		run.Kind = inst.Kind
		run.Spec = inst.Spec
	} else if c == nil {
		c = state.LastBackup(v.View, volume.ID)
	}

	if c != nil && c.Origin.VolumePath != "" {
		run.Kind = c.Origin.Kind
		run.Spec.Image = c.Origin.Image
		run.Spec.ImageDigest = c.Origin.ImageDigest
		run.Spec.VolumePath = c.Origin.VolumePath
	}

	run.Spec.VolumePath = cmp.Or(run.Spec.VolumePath, unknownDataDir)
	return &run
}

// lastRunOn returns the latest run that has used a volume, or nil. The instance of the volume may be
// deleted.
func lastRunOn(v *api.View, volume *model.Volume) (last *model.Run) {
	for run := range v.RunsOn(volume) {
		last = run
	}
	return last
}

// findStoredFiles returns the files on a volume that no run uses. last is the latest run that has used the volume.
func findStoredFiles(v *api.View, volume *model.Volume, last *model.Run) (*instanceFiles, error) {
	switch {
	case volume.IsLost():
		return nil, model.Errorf(model.CodeConflict, "the volume for %s was lost: %s%s", volume.Name, volume.Message, offerBackup(v, volume))
	case volume.Incoming != nil:
		return nil, model.Errorf(model.CodeConflict, "can't open files in %s: %s", volume.Name, presentVolume(v, volume).Message).
			Advise("Try again when the transfer finishes")
	case volume.Purging:
		return nil, model.Errorf(model.CodeConflict, "the volume for %s is being deleted", volume.Name)
	}

	agent, err := v.Service.Cluster.Node(volume.Node)
	if offer := offerBackup(v, volume); err != nil && offer != "" {
		return nil, model.Errorf(model.CodeOf(err), "%s%s", model.ErrorOf(err).Message, offer)
	} else if err != nil {
		return nil, err
	}

	disk := v.StoredDisk(volume, last)
	return &instanceFiles{objectID: volume.ID, agent: agent, run: last, disk: &disk}, nil
}

// offerBackup returns the end of an error about a volume that is out of reach; empty: the volume has no backup.
func offerBackup(v *api.View, volume *model.Volume) (offer string) {
	if v.SavedResults(volume) != nil {
		offer = ". To download the backed-up results: berth job results " + volume.Name
	}

	if c := state.LastBackup(v.View, volume.ID); c != nil {
		browse := "browse the backup from " + words.Time(c.CreatedAt) + ": berth ls " + volume.ID + "@latest"
		if offer == "" && state.IsVolumeOfJob(v, volume) {
			browse += ":" + process.ResultsPath
		}
		if offer != "" {
			return offer + " (or " + browse + ")"
		}
		offer = ". To " + browse
	}
	return offer
}
