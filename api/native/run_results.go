package native

import (
	"cmp"
	"context"
	"io"

	"github.com/danielgtaylor/huma/v2"

	"berth/api"
	"berth/model"
	"berth/model/redact"
	"berth/model/stream"
	"berth/runtime/archive"
	"berth/state"
)

type runResultsInput struct {
	ID string `path:"id"`
	api.RawConnection
}

func registerRunResults(r *api.Router) {
	api.AddRoute(r, "GET /runs/{id}/results", "get-run-results",
		"Download a run's results as a tar archive. Also works for finished runs and deleted instances",
		getRunResults, api.ReturnStream(api.BinaryType, api.Binary()))
}

func getRunResults(ctx context.Context, v *api.View, in *runResultsInput) (*huma.StreamResponse, error) {
	found, err := findResults(v, in.ID)
	if err != nil {
		return nil, err
	}

	send := func(ctx context.Context, resp *stream.Response) error { return found.write(ctx, resp) }
	return v.StreamOutput(ctx, &in.RawConnection, api.BinaryType, found.volume, send)
}

// results describes how to download a volume's $BERTH_RESULTS directory, which holds a job's output files. Besides the
// files that the user chose, it may have collected files, which berth took from the job's working directory by itself.
// Fewer callers can read those.
type results struct {
	volume  string       // the volume's ID
	write   outputWriter // writes the results that the caller can read, as a tar archive
	leftOut string       // names the outputs that berth couldn't add to the results, if any

	// open returns a writer for the unfiltered archive from the node or backup. It may include collected files even if
	// withCollected is false, so pass it to copyResults, which removes them.
	open func(withCollected bool) outputWriter

	// outdated is true if only an outdated backup is available. In that case, write sends the backup and then returns
	// an error.
	outdated bool
}

// These errors are for runs without a volume.
var (
	errNoFiles = model.Errorf(model.CodeNotFound,
		"no results: the run wrote nothing to $BERTH_RESULTS, or its results were deleted")
	errNoVolume = model.Errorf(model.CodeNotFound, "no results: the run has no volume, or its volume was deleted")
)

// findResultsRun returns the run with the given ID. A volume has the same ID as its first run, and can outlive it. If
// only the volume is left, findResultsRun returns a placeholder run that points to it.
func findResultsRun(v *api.View, id string) (*model.Run, error) {
	run, runErr := v.FindRun(id)
	if runErr == nil {
		return run, nil
	}

	volume := v.Volume(id)
	if volume == nil || !v.CanSee(volume.Workspace) {
		return nil, runErr
	}

	// Only a job's volume has results. The exception is a volume that was rediscovered after a cluster restore, which
	// can have a backup of its results but no job.
	hasResults := state.IsVolumeOfJob(v.View, volume) || v.SavedResults(volume) != nil
	if !hasResults {
		return nil, runErr
	}
	return &model.Run{Kind: model.KindJob, Volume: id}, nil
}

// findResults locates the $BERTH_RESULTS directory on a run's volume, which is shared by all attempts that used the
// volume. id is the run's ID, or the volume's if the run is gone. Permissions are checked against the volume rather
// than the instance, which may have been deleted.
func findResults(v *api.View, id string) (*results, error) {
	run, err := findResultsRun(v, id)
	if err != nil {
		return nil, err
	}

	volume := v.Volume(run.Volume)
	if run.Array != "" && (volume == nil || volume.IsErased()) {
		return nil, errNoFiles
	}
	if volume == nil {
		return nil, errNoVolume
	}
	if err := v.CheckReader(volume); err != nil {
		return nil, err
	}

	last := cmp.Or(lastRunOn(v, volume), run)
	found, err := chooseResults(v, volume, last)
	if err != nil {
		return nil, err
	}

	withCollected := v.CanReadCollected(volume)
	found.write = func(ctx context.Context, w io.Writer) error {
		_, err := copyResults(ctx, w, found.open(withCollected), withCollected)
		return err
	}
	if isOwner := v.CheckOwner(volume) == nil; !isOwner {
		found.write = withoutSecrets(v, volume, found.write)
	}
	if v.OutputsOf(volume).IsIncomplete {
		found.leftOut = leftOutOf(v, volume)
	}
	return found, nil
}

// copyResults writes the results from a node or a backup to w. Unless withCollected is set, it leaves out the files that
// berth collected by itself, and reports whether there were any.
func copyResults(ctx context.Context, w io.Writer, from outputWriter, withCollected bool) (withheld bool, err error) {
	withheld, err = archive.CopyResults(w, func(w io.Writer) error { return from(ctx, w) }, withCollected)
	if withheld && model.CodeOf(err) == model.CodeInvalid { // the message may name a collected file
		return true, model.Errorf(model.CodeInvalid, "some of the job's files can't be read")
	}
	return withheld, err
}

// leftOutOf names the files on a volume that berth left out of the job's results, or returns "" if there's nothing to
// report. A caller who can't read collected files isn't told the names.
func leftOutOf(v *api.View, volume *model.Volume) string {
	outputs := v.OutputsOf(volume)
	switch {
	case v.CanReadCollected(volume):
		return outputs.LeftOut
	case outputs.IsIncomplete:
		return "some of the job's files"
	default:
		return ""
	}
}

// withoutSecrets wraps write so that it hides the secrets of the volume's owner. If those can't be determined, the
// returned writer fails without sending anything.
func withoutSecrets(v *api.View, volume *model.Volume, write outputWriter) outputWriter {
	values, err := privateValuesOn(v, volume)
	if err != nil {
		return func(context.Context, io.Writer) error { return err }
	}
	if run := lastRunOn(v, volume); run != nil && run.Spec.API != "" {
		values[model.RunTokenKey] = model.AllRunTokens(v.Service.Cluster, run.ID)
	}

	return func(ctx context.Context, w io.Writer) error {
		var secrets []string
		for _, named := range values {
			secrets = append(secrets, named...)
		}
		return redact.Archive(w, secrets, func(w io.Writer) error { return write(ctx, w) })
	}
}

// chooseResults decides whether to read a volume's results from its node or from their backup. last is the most recent
// run on the volume.
func chooseResults(v *api.View, volume *model.Volume, last *model.Run) (*results, error) {
	// nodeErr is fatal only if the backup can't be used instead. fromNode must not be called unless nodeErr is nil.
	files, nodeErr := findResultsOnNode(v, volume, last)
	if nodeErr == nil && files.disk != nil && volume.Owner != v.Caller.User {
		files.disk.Reader = v.Caller.User // count the download toward the caller's limits instead of the owner's
	}
	fromNode := func(withCollected bool) outputWriter {
		name := model.DeclaredResults
		if withCollected {
			name = model.AllResults
		}
		return func(ctx context.Context, w io.Writer) error { return files.writeArchive(ctx, name, w) }
	}

	// Use only the node if there's no backup, or if the backup is outdated and the volume is still available.
	saved := v.SavedResults(volume)
	node := v.Node(volume.Node)
	volumeAvailable := node != nil && node.Reachable && !volume.IsLost()
	if saved == nil || (saved.IsOutdated && volumeAvailable) {
		if nodeErr != nil {
			return nil, nodeErr
		}
		return &results{volume: volume.ID, open: fromNode}, nil
	}

	// Otherwise, try the node first if possible, and fall back to the backup.
	open := func(withCollected bool) outputWriter {
		if nodeErr != nil {
			return savedResults(v, saved)
		}
		return withFallback(v, node, fromNode(withCollected), savedResults(v, saved))
	}
	return &results{volume: volume.ID, open: open, outdated: saved.IsOutdated}, nil
}

// findResultsOnNode locates a volume's files on its node. They're read through the container if last, the volume's most
// recent run, is still running, and otherwise from the volume itself.
func findResultsOnNode(v *api.View, volume *model.Volume, last *model.Run) (*instanceFiles, error) {
	if !last.Phase.IsActive() || volume.Incoming != nil {
		return findStoredFiles(v, volume, last) // fails if a move or restore (Incoming) is in progress
	}
	// The run has claimed the volume, but its container hasn't started yet.
	if last.Phase.CanBecome(model.PhaseRunning) {
		return nil, model.Errorf(model.CodeConflict,
			"the results volume is in use by attempt %d, which is %s", last.Attempt, last.Phase).
			Advise("Try again once it's running")
	}

	agent, err := v.Service.Cluster.Node(last.Node)
	if err != nil {
		return nil, err
	}
	return runningFiles(v, volume.ID, agent, last), nil
}
