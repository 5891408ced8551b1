package native

import (
	"cmp"
	"context"
	"io"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"berth/api"
	"berth/backupstore"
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
	api.AddRoute(r, "GET /runs/{id}/results/size", "get-run-results-size",
		"Get the size of a download of a run's results", getRunResultsSize, api.ReturnsContents)
}

type runResultsSizeInput struct {
	ID string `path:"id"`
}

func getRunResultsSize(
	ctx context.Context, v *api.View, in *runResultsSizeInput,
) (*api.Response[model.ResultsSize], error) {
	found, err := findResults(v, in.ID)
	if err != nil {
		return nil, err
	}
	size, err := found.measure(ctx, v.CanReadCollected(v.Volume(found.volume)))
	if err != nil {
		return nil, err
	}
	return &api.Response[model.ResultsSize]{Body: size}, nil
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
	volume string // the volume's ID

	// write writes the results that the caller can read, as a tar archive. If any are missing, it writes the others and
	// then returns an error.
	write outputWriter

	// measure returns the size of the results.
	measure func(ctx context.Context, withCollected bool) (model.ResultsSize, error)

	// open returns a writer for the unfiltered archive from the node or backup. It may include collected files even if
	// withCollected is false, so pass it to copyResults, which removes them.
	open func(withCollected bool) outputWriter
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

	var secrets []string
	if v.CheckOwner(volume) != nil {
		secrets, err = v.SecretsInResults(volume)
		if err != nil {
			return nil, err
		}
	}

	last := cmp.Or(lastRunOn(v, volume), run)
	found, err := chooseResults(v, volume, last)
	if err != nil {
		return nil, err
	}

	withCollected := v.CanReadCollected(volume)
	found.write = func(ctx context.Context, w io.Writer) error {
		withheld, err := copyResults(ctx, w, found.open(withCollected), withCollected)
		if err != nil {
			return err
		}

		outputs := v.OutputsOf(volume)
		switch {
		case withheld:
			return privateResultsError(v, volume)
		case outputs.Shortfall != "" && !outputs.HasCollected: // the next case can name collected files
			return model.Errorf(model.CodeConflict, "results are incomplete: %s", outputs.Shortfall).
				Advise("To download the rest: `berth cp %s:PATH DIRECTORY`", volume.Name)
		case outputs.IsIncomplete && !outputs.HasAllChosen:
			return model.Errorf(model.CodeConflict, "results are incomplete: missing %s", leftOutOf(v, volume)).
				Advise("To download the rest: `berth cp %s:PATH DIRECTORY`", volume.Name)
		}
		return nil
	}
	found.write = withoutSecrets(secrets, found.write)
	return found, nil
}

// privateResultsError says that a volume has collected files that their owner hasn't shared.
func privateResultsError(v *api.View, volume *model.Volume) error {
	jobName := volume.Name
	if job := v.Instance(volume.Job); job != nil {
		jobName = job.Name
	}
	return model.Errorf(model.CodeDenied, "results are incomplete: the files from the job's working directory are private").
		Advise("To share them, ask %s to run: berth set %s --access results=members", volume.Owner, jobName)
}

// copyResults writes the results from a node or a backup to w. Unless withCollected is set, it leaves out the files that
// berth collected by itself, and reports whether there were any. If the archive says that it lacks some of the wanted
// files, copyResults writes the others and then returns an error.
func copyResults(ctx context.Context, w io.Writer, from outputWriter, withCollected bool) (withheld bool, err error) {
	mark, err := archive.CopyResults(w, func(w io.Writer) error { return from(ctx, w) }, withCollected)
	withheld = mark != nil && !withCollected
	if withheld && model.CodeOf(err) == model.CodeInvalid { // the message may name a collected file
		return true, model.Errorf(model.CodeInvalid, "some of the job's files can't be read")
	}
	if err != nil || withheld || mark == nil || mark.Missing == "" {
		return withheld, err
	}

	if mark.IsBackup {
		return false, partialBackupError(mark)
	}
	return false, model.Errorf(model.CodeConflict, "results are incomplete: too many files to search in %s", mark.Missing).
		Advise("To download them: `berth cp JOB:PATH DIRECTORY`")
}

// unnamedFiles stands for files whose names the caller may not see.
const unnamedFiles = "some of the job's files"

// leftOutOf names the files on a volume that berth left out of the job's results, or returns "" if there's nothing to
// report. A caller who can't read collected files isn't told the names.
func leftOutOf(v *api.View, volume *model.Volume) string {
	outputs := v.OutputsOf(volume)
	switch {
	case v.CanReadCollected(volume):
		return outputs.LeftOut
	case outputs.IsIncomplete:
		return unnamedFiles
	default:
		return ""
	}
}

// withoutSecrets wraps write so that it hides the given values.
func withoutSecrets(secrets []string, write outputWriter) outputWriter {
	return func(ctx context.Context, w io.Writer) error {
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
	pathOf := func(withCollected bool) string {
		if withCollected {
			return model.AllResults
		}
		return model.DeclaredResults
	}
	fromNode := func(withCollected bool) outputWriter {
		return func(ctx context.Context, w io.Writer) error { return files.writeArchive(ctx, pathOf(withCollected), w) }
	}
	measureOnNode := func(ctx context.Context, withCollected bool) (model.ResultsSize, error) {
		id, err := files.open(ctx) // waits for a run that has just ended to release the volume
		if err != nil {
			return model.ResultsSize{}, err
		}

		ctx, cancel := context.WithTimeout(ctx, measureTimeout)
		defer cancel()
		return files.agent.MeasureResults(ctx, id, pathOf(withCollected))
	}

	// Use only the node if there's no backup, or if the backup is outdated and the volume is still available.
	saved := v.SavedResults(volume)
	node := v.Node(volume.Node)
	volumeAvailable := node != nil && node.Reachable && !volume.IsLost()
	if saved == nil || (saved.IsOutdated && volumeAvailable) {
		if nodeErr != nil {
			return nil, nodeErr
		}
		return &results{volume: volume.ID, open: fromNode, measure: measureOnNode}, nil
	}

	// Otherwise, try the node first if possible, and fall back to the backup.
	open := func(withCollected bool) outputWriter {
		if nodeErr != nil {
			return savedResults(v, saved)
		}
		return withFallback(v, node, fromNode(withCollected), savedResults(v, saved))
	}
	measure := func(ctx context.Context, withCollected bool) (size model.ResultsSize, err error) {
		if nodeErr == nil && volumeAvailable {
			return measureOnNode(ctx, withCollected)
		}
		if saved.IsCollected && !withCollected {
			return model.ResultsSize{IsAtLeast: true}, nil // only the size of the whole archive is known
		}
		err = readSavedOutput(ctx, v, saved, func(output *backupstore.Output) error {
			size.Bytes = output.Bytes
			return nil
		})
		return size, err
	}
	return &results{volume: volume.ID, open: open, measure: measure}, nil
}

// measureTimeout limits the wait for a node to add up a job's results. It may have to start a container first.
const measureTimeout = time.Minute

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
