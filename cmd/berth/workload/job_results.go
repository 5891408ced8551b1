package workload

import (
	"cmp"
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/runtime/archive"
)

// A job writes its results to its volume. All of the job's attempts, or runs, normally share one volume, but a job can
// end up with several, for example after losing its node. berth job results downloads from all of them.

func jobResultsCommand(a *cli.App) *cobra.Command {
	var runID string
	var allFiles bool
	c := &cobra.Command{
		Use:   "results NAME [DIRECTORY]",
		Short: "Download a job's results",
		Long: `Download the files a job wrote to its working directory, or those it wrote to its --results
directory or $BERTH_RESULTS. They go to DIRECTORY (default: NAME-results).

It says how much it will download, and fails if any results are missing, after it has
downloaded the others.

This works for running and finished jobs, and for deleted jobs whose volume still exists.
Later uploads skip the downloaded files. If a result replaces a file, that one is kept as
FILE.~1~. If DIRECTORY has another job's results, they move to its subdirectory
previous.~1~ first. So do earlier downloads that the job no longer has.

Names that your tools act on, such as .git, .gitignore, berth.yaml, .vscode and .envrc,
get _ in front unless you add --all-files. With - as DIRECTORY, you get a tar archive with
the original names, so don't extract it in your project.

All attempts share one results directory. If the job got a new volume, e.g. after losing
its node, earlier results go to the subdirectory attempt-N (volume-ID if N is unknown).

For an array or gang, you get a numbered subdirectory per task or rank, plus jobs.csv with
each one's status, values and metrics. An array's results are deleted with the array. For
a deleted gang, specify a rank, e.g. train-0.`,
		Example: `  berth job results train
  berth job results train out/monday
  berth job results train - | tar tv`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			ctx := c.Context()
			ref := args[0]
			to := strings.ReplaceAll(strings.TrimSuffix(ref, "/"), "/", "-") + "-results"
			if len(args) > 1 {
				to = args[1]
			}

			// An error isn't fatal here, because a deleted job's results may still be on its volume.
			job, err := cl.Instances.Get(ctx, ref)
			isFound := err == nil
			if isFound && job.Kind != model.KindJob {
				return model.NotAJobError(job.Name)
			}
			if isFound && job.HasParts() && runID == "" { // an array or gang
				return fetchAllPartResults(ctx, a, cl, job, to, allFiles)
			}

			runs, err := findRunsWithResults(ctx, cl, ref, runID)
			if err != nil {
				return err
			}
			if isFound && runID != "" && !isRunOf(&runs[0], job) {
				return cli.Usagef("--run: %s isn't a run of %s", runID, job.Name)
			}
			if kind := runs[0].Kind; kind != "" && kind != model.KindJob { // a deleted instance
				return model.NotAJobError(runs[0].Volume)
			}

			noteResultsSize(ctx, a, cl, runs)
			if err := fetchResults(ctx, a, cl, ref, runs, to, allFiles); err != nil {
				return err
			}

			volume, err := cl.Volumes.Get(ctx, runs[0].Volume)
			if err != nil {
				return nil //nolint:nilerr // the notes are optional
			}
			noteLeftOut(a, []model.Volume{*volume})
			if to != "-" {
				noteResultsRetention(ctx, a, cl, volume)
				noteEarlierRetention(ctx, a, cl, runs[1:], "")
			}
			return nil
		}),
	}
	c.Flags().StringVar(&runID, "run", "",
		"download results only from the volume used by the run with this ID (see berth get NAME -o wide)")
	addAllFilesFlag(c, &allFiles)
	return c
}

// isRunOf reports whether a run belongs to a job, or to one of its tasks or ranks.
func isRunOf(run *model.Run, job *model.Instance) bool {
	return slices.Contains([]string{run.Instance, run.Group, run.Array}, job.ID)
}

// noteResultsSize tells the user how much a download of the runs' results will copy. Errors are left for the download
// itself to report.
func noteResultsSize(ctx context.Context, a *cli.App, cl *client.Client, runs []model.Run) {
	var total model.ResultsSize
	measured := false
	for i := range runs {
		size, err := cl.ResultsSize(ctx, runs[i].ID)
		if err != nil {
			total.IsAtLeast = total.IsAtLeast || model.CodeOf(err) != model.CodeNotFound
			continue
		}
		measured = true
		total.Bytes += size.Bytes
		total.IsAtLeast = total.IsAtLeast || size.IsAtLeast
	}

	switch {
	case !measured: // there's nothing to say
	case total.IsAtLeast:
		a.PrintNote("Downloading at least %s", words.Bytes(total.Bytes))
	default:
		a.PrintNote("Downloading %s", words.Bytes(total.Bytes))
	}
}

// findRunsWithResults returns the runs to download results from. If id is set, that's just the run with that ID.
// Otherwise, it's one run for each of the job's volumes, newest first: the last run that started on that volume.
//
// The API serves results by run ID, and a volume has the same ID as its first run. So a volume whose runs aren't
// listed is represented by a placeholder run with the volume's ID.
func findRunsWithResults(ctx context.Context, cl *client.Client, job, id string) ([]model.Run, error) {
	if id != "" {
		run, err := cl.Runs.Get(ctx, id)
		if err != nil {
			return nil, err
		}
		return []model.Run{*run}, nil
	}

	instance, volume, err := findJobAndVolume(ctx, cl, job)
	if err != nil {
		return nil, err
	}

	runs, err := cli.ListAll(ctx, cl.Runs, client.ListOptions{Instance: instance})
	if err != nil {
		return nil, err
	}

	// Drop the runs that never started.
	runs = slices.DeleteFunc(runs, func(r model.Run) bool {
		return r.Times.Starting.IsZero() && r.Times.Running.IsZero() && r.ExitCode == nil
	})

	if len(runs) == 0 && volume != "" { // the job was transferred to another user, or its runs were deleted
		runs = []model.Run{{ID: volume, Volume: volume}}
	}

	// Add placeholders for the job's other volumes.
	volumes, err := cli.ListAll(ctx, cl.Volumes, client.ListOptions{Instance: instance})
	if err != nil {
		return nil, err
	}
	for _, v := range slices.Backward(volumes) {
		hasRun := slices.ContainsFunc(runs, func(r model.Run) bool { return r.Volume == v.ID })
		if v.MayHaveData() && !v.Purging && !hasRun {
			runs = append(runs, model.Run{ID: v.ID, Volume: v.ID, Array: v.Array})
		}
	}

	if len(runs) == 0 {
		return nil, model.Errorf(model.CodeConflict, "no results: job %s hasn't started yet", job)
	}

	// Sort newest first, and keep only the newest run on each volume.
	slices.SortStableFunc(runs, func(a, b model.Run) int { return cmp.Compare(b.Attempt, a.Attempt) })
	return slices.CompactFunc(runs, func(a, b model.Run) bool { return a.Volume == b.Volume }), nil
}

// findJobAndVolume returns the IDs of a job and its volume. A deleted job is found through its volume, which has the
// same name.
func findJobAndVolume(ctx context.Context, cl *client.Client, job string) (instanceID, volumeID string, err error) {
	inst, err := cl.Instances.Get(ctx, job)
	if err == nil {
		return inst.ID, inst.Volume, nil
	}

	volume, volumeErr := cl.Volumes.Get(ctx, job)
	if volumeErr == nil {
		return volume.Instance, volume.ID, nil
	}
	if model.CodeOf(err) == model.CodeNotFound && model.CodeOf(volumeErr) == model.CodeConflict {
		return "", "", volumeErr // several deleted jobs had the name, and the error lists their volumes
	}
	return "", "", err
}

// fetchResults downloads a job's results to a directory, or to stdout if to is "-". runs must come from
// findRunsWithResults, so runs[0] is on the latest volume. If one volume can't be read, the others are still
// downloaded, and fetchResults then returns an error. The latest volume may have no results if an earlier one does.
func fetchResults(
	ctx context.Context, a *cli.App, cl *client.Client, job string, runs []model.Run, to string, allFiles bool,
) error {
	latestErr := fetchVolumeResults(ctx, a, cl, &runs[0], to, allFiles)

	// The results from each earlier volume go in their own subdirectory.
	var earlierErr error
	for _, run := range runs[1:] {
		subdir := model.ResultsDirName(run.Volume, run.Attempt)
		if to == "-" {
			earlierErr = message.Errorf("results are incomplete: the archive lacks an earlier volume (%s)", subdir).
				Advise("To include it, download to a directory: `berth job results %s`", job)
			break
		}

		// Record the subdirectory as part of the downloaded results, and then fill it.
		err := claimResultsDir(a, to, resultsSource(&runs[0]), func(list *archive.ResultList) error {
			list.AddNested(subdir)
			return nil
		})
		if err == nil {
			err = fetchVolumeResults(ctx, a, cl, &run, filepath.Join(to, subdir), allFiles)
		}

		switch {
		case err == nil:
			if model.CodeOf(latestErr) == model.CodeNotFound {
				latestErr = nil // the latest volume has no results, but this one does
			}
		case run.Array != "" && model.CodeOf(err) == model.CodeNotFound:
			// This is expected for a task in an array, whose volume is deleted if it's empty.
		default:
			earlierErr = message.Errorf("results are incomplete: can't download %s: %s", subdir, cli.ErrorText(err)).
				Advise("To download only the latest attempt's: `berth job results %s --run %s`", job, runs[0].ID)
		}
	}

	if earlierErr != nil && (latestErr == nil || model.CodeOf(latestErr) == model.CodeNotFound) {
		return earlierErr
	}
	return latestErr
}

// resultsSource returns the ID that identifies a run's results, which is the ID of the volume that all attempts share.
// If the volume isn't known, it falls back to the run's ID, since a volume has the same ID as its first run.
func resultsSource(run *model.Run) string {
	return cmp.Or(run.Volume, run.ID)
}

// fetchVolumeResults downloads the results on one run's volume to a directory, or to stdout if to is "-".
func fetchVolumeResults(
	ctx context.Context, a *cli.App, cl *client.Client, run *model.Run, to string, allFiles bool,
) error {
	download := func(w io.Writer) error { return cl.Results(ctx, run.ID, w) }
	if to == "-" {
		return archive.WithResultList(a.Stdout, download)
	}

	// If the directory exists, unpack into it as "." rather than by name from its parent. Unlike the name, that also
	// works if the directory is "..", a drive root, or spelled with different case on disk.
	cleaned := filepath.Clean(to)
	dir, name := filepath.Split(cleaned)
	if info, err := os.Lstat(a.Env.Path(cleaned)); err == nil && info.IsDir() {
		dir = to
		name = "."
	}

	options := downloadOptions{allFiles: allFiles, isResult: true, source: resultsSource(run)}
	return unpackHere(a, cmp.Or(dir, "."), name, options, download)
}

// noteLeftOut tells the user about files that the job wrote but that aren't results, because the user chose others. It
// modifies volumes.
func noteLeftOut(a *cli.App, volumes []model.Volume) {
	const maxNamed = 5

	incomplete := slices.DeleteFunc(volumes, func(v model.Volume) bool { return v.LeftOut == "" })
	if len(incomplete) == 0 {
		return
	}
	for _, v := range incomplete[:min(len(incomplete), maxNamed)] {
		a.PrintNote("Not in the results of %s: %s", v.Name, v.LeftOut)
	}
	if more := len(incomplete) - maxNamed; more > 0 {
		a.PrintNote("The results of %d more also lack files", more)
	}
	a.PrintNote("To download other files: berth cp %s:PATH DIRECTORY", incomplete[0].Name)
}

// noteResultsRetention tells the user how long the results on a volume are kept.
func noteResultsRetention(ctx context.Context, a *cli.App, cl *client.Client, volume *model.Volume) {
	text := volumeRetentionText(volume)

	// If the volume is deleted along with its job, the job's retention is what matters. That's the case while it's
	// attached to the job, and after that for as long as volume.Job names the job.
	job, err := cl.Instances.Get(ctx, cmp.Or(volume.Array, volume.Instance))
	keptWithJob := !volume.Purging && (!volume.Detached || volume.Job != "")
	if err == nil && keptWithJob {
		text = cmp.Or(jobRetentionText(job), text)
	}
	a.PrintNote("Results are kept %s", text)
}

// noteEarlierRetention tells the user how long the results of earlier runs are kept, if their volumes don't expire with
// the job. parent is the subdirectory that has the directories of those runs.
func noteEarlierRetention(ctx context.Context, a *cli.App, cl *client.Client, earlier []model.Run, parent string) {
	for _, run := range earlier {
		volume, err := cl.Volumes.Get(ctx, run.Volume)
		if err != nil || volume.Purging || volume.Policy == model.PolicyWithJob {
			continue
		}
		dir := filepath.Join(parent, model.ResultsDirName(run.Volume, run.Attempt))
		a.PrintNote("Results in %s are kept %s", dir, volumeRetentionText(volume))
	}
}
