// Package setup runs the setup scripts from a project's berth.yaml, such as "pip install -e .", so that their result
// can be cached as a container image. The code runs inside the user's containers, as part of berth-helper.
//
// [Run] is the main process of a setup job. It runs the scripts on the upload, which is the project directory that the
// client sent. Then it records two things in the container's filesystem, which is later saved as the image:
//
//   - The inputs are the uploaded files that the scripts used. The image is reused as long as these don't change.
//   - The outputs are the files that the scripts wrote to the project or to the data directory, which is where the
//     container's volume is mounted.
//
// [Restore] runs when a later container starts from that image, and puts the outputs back in place.
//
// A setup normally runs on its base image, which is called a clean build. An incremental setup can instead run on the
// image of an earlier setup. That image is called the starting image, and such a run is an update.
//
// The scripts aren't trusted. Projects with the same setup command share a cache, so a hostile project that hid some
// of its inputs could get its image used for other projects. See DESIGN.md.
package setup

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"berth/guest/activate"
	"berth/model/setupcache"
	"berth/runtime/diagnose"
)

// startDirVariable is the environment variable that holds the container's working directory.
const startDirVariable = "BERTH_START_DIR"

// timestampTick is longer than one tick (at most 10 ms) of the coarse clock that the kernel uses for file timestamps.
const timestampTick = 20 * time.Millisecond

// build is one run of a project's setup scripts.
type build struct {
	layout

	rootScript string   // runs first, as root
	script     string   // runs second, as user
	patterns   []string // the extra inputs that berth.yaml lists

	// mode is the value of setupcache.ModeVariable. It's empty unless the setup is incremental.
	mode string

	// user is the image's user. If it's nil, script runs as the same user as this process.
	user *syscall.Credential

	// killLeftovers kills any processes that the scripts left running. Tests replace it with a no-op.
	killLeftovers func()
}

// isIncremental reports whether the setup is incremental. This run may be either a clean build or an update.
func (b *build) isIncremental() bool { return b.mode != "" }

// Run implements `berth-helper setup`, and returns its exit code. If a script fails, that is the script's exit code.
// The arguments are the ones passed to setupcache.Command. Run must be called as root and as PID 1, in the uploaded
// directory.
func Run(rootScript, script string, patterns []string) int {
	b := &build{
		layout:        newLayout("", os.Getenv(startDirVariable)),
		rootScript:    rootScript,
		script:        script,
		patterns:      patterns,
		mode:          os.Getenv(setupcache.ModeVariable),
		killLeftovers: killAll,
	}

	err := b.runAsJob()
	if scriptErr, ok := errors.AsType[*exec.ExitError](err); ok {
		status := scriptErr.Sys().(syscall.WaitStatus)
		return diagnose.ShellCode(unix.WaitStatus(status))
	}
	if err != nil {
		printNote("setup failed: %v", err)
		return 1
	}
	return 0
}

// runAsJob checks that this process is a setup job, protects the process from the scripts, and then calls run.
func (b *build) runAsJob() error {
	// A setup moves the working directory and kills every other process, so refuse to run anywhere else.
	hasDataDir := len(b.dataDir()) > 1 // neither "/" nor ".", which an unset working directory yields
	if os.Getpid() != 1 || !hasDataDir {
		return errors.New("not started as a setup job")
	}

	user, err := parseUser(os.Getenv(setupcache.UserVariable))
	if err != nil {
		return err
	}
	b.user = user

	// A hostile script could forge the report by writing to this process's memory. Making the process non-dumpable
	// blocks access through ptrace and /proc.
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return err
	}

	activate.KeepDefaultsUnderSudo()
	return b.run()
}

// run runs the scripts, saves their outputs, and writes the report that lists their inputs. If an incremental setup
// fails, run still does all that for the steps that have finished.
func (b *build) run() error {
	start, err := b.takeStartingImage() // empty in a clean build
	if err != nil {
		return fmt.Errorf("read the earlier setup's image: %w", err)
	}
	if err := b.moveUpload(); err != nil {
		return fmt.Errorf("copy the uploaded files: %w", err)
	}

	// Record the state of the files before the scripts run. The snapshots stay in memory, out of the scripts' reach.
	project, err := takeSnapshot(b.projectDir)
	if err != nil {
		return err
	}
	if err := checkStartingImage(start, project); err != nil {
		return b.startOver(err)
	}

	result, err := b.observeScripts(start, project)
	if err != nil {
		return err
	}
	if err := b.checkUpdate(start, result); err != nil {
		return b.startOver(err)
	}

	// next says whether later setups can use this one's image as their starting image.
	next := b.describeAsStartingImage(start, result.steps)
	if result.scriptErr == nil {
		return b.saveResult(start, result, next)
	}

	// The scripts failed, but the steps that did finish may be worth saving.
	if next.FinishedSteps > 0 {
		printNote("keeping what the setup has installed so far, to speed up the next try")
		if err := b.saveResult(start, result, next); err != nil {
			printNote("%v", err)
		}
	}
	return result.scriptErr
}

// startOver asks the server to discard this update, and to run the setup on its base image.
func (b *build) startOver(why error) error {
	printNote("%v, so the setup starts over with a clean build", why)
	return b.writeReport(setupcache.Report{StartOver: true}, &manifest{})
}

// scriptResult is what a run of the scripts did.
type scriptResult struct {
	// project and data are the two directories as they were before the scripts ran.
	project, data *snapshot

	scriptErr error
	steps     *progress
	origins   origins
	packages  packages
	env       []string // the variables to store in the image

	// inputs holds the files that the scripts used. It's incomplete if trackingErr is set.
	inputs      setupcache.Inputs
	trackingErr error
}

// observeScripts runs the scripts, and records what they did. The failure of a script is part of the result.
func (b *build) observeScripts(start *startingImage, project *snapshot) (*scriptResult, error) {
	data, err := takeSnapshot(b.dataDir())
	if err != nil {
		return nil, err
	}
	result := &scriptResult{project: project, data: data}

	if err := b.linkEnvironments(start); err != nil {
		return nil, fmt.Errorf("reuse the earlier setup's environment: %w", err)
	}
	if err := b.createStepsDir(); err != nil {
		return nil, err
	}
	defer os.RemoveAll(b.stepsDir) //nolint:errcheck // harmless if it stays

	// Start tracking reads. If that doesn't work, the setup still runs.
	result.trackingErr = checkReadTracking(filepath.Dir(b.projectDir))
	stopWatching := project.watchOpens()

	// Let the clock advance, so that whatever the scripts change gets a later timestamp than those recorded so far.
	started := time.Now()
	time.Sleep(timestampTick)

	// Kill background processes before looking at the results. Otherwise one of them could read a file after the
	// inputs have been collected, or overwrite the report.
	result.env, result.scriptErr = b.runScripts()
	b.killLeftovers()
	opened, watchErr := stopWatching()
	if result.trackingErr == nil {
		result.trackingErr = watchErr
	}

	// Collect the inputs right away, because all later steps read or move the project's files.
	result.inputs = project.usedInputs(opened)
	result.inputs.Probed = project.namesThatMatter(b.rootScript+"\n"+b.script, setupcache.Inputs{
		Read:   slices.Concat(result.inputs.Read, start.Inputs.Read),
		Listed: slices.Concat(result.inputs.Listed, start.Inputs.Listed),
	})
	result.steps = b.readProgress(started, result.scriptErr == nil)
	if b.isIncremental() {
		result.origins = project.readOrigins()
		result.packages = b.readPackages(b.pythonPrefixes(start, result.env), b.readInstructions(result))
	}
	return result, nil
}

// saveResult moves the scripts' outputs into the image, and writes the report. next says whether later setups can start
// from the image.
func (b *build) saveResult(start *startingImage, result *scriptResult, next setupcache.StartingImage) error {
	built, err := b.saveOutputs(b.linkedEnvironments(start), result.project, result.data)
	if err != nil {
		return fmt.Errorf("save the files it built: %w", err)
	}
	if isStartingImage := next.FinishedSteps > 0; isStartingImage {
		built.baseline = b.measureBaseline(start, result)
	}

	// An update depends on its starting image's inputs too, because a tool may skip what it has already installed.
	inputs := setupcache.Inputs{
		Read:     slices.Concat(result.inputs.Read, start.Inputs.Read),
		Listed:   slices.Concat(result.inputs.Listed, start.Inputs.Listed),
		Patterns: b.patterns,
	}

	// Checking whether a path exists leaves no trace, so add the paths that the scripts are likely to have checked.
	inputs.Probed = slices.Concat(
		result.project.createdPaths(built),
		setupcache.ProjectFiles(),
		result.inputs.Probed,
		start.Inputs.Probed,
	)

	// A missed input would let a stale image be reused. When in doubt, depend on the whole upload.
	if err := result.trackingErr; err != nil {
		printNote("can't tell which files the setup used (%v), so it reruns when any file changes", err)
		inputs = setupcache.Everything()
	}
	inputs = inputs.Compact()

	changedDirs := slices.Concat(b.changedDirs(result.steps.started), start.ChangedDirs)
	slices.Sort(changedDirs)

	observation := setupcache.Observation{
		Inputs:      inputs,
		Digest:      inputs.Digest(result.project.tree()),
		ChangedDirs: slices.Compact(changedDirs),
	}
	return b.writeReport(setupcache.Report{Observation: observation, Env: result.env, StartingImage: next}, built)
}

// moveUpload moves the upload to the fixed project path, and leaves a symlink in its place. Virtual environments and
// editable installs record absolute paths, so the path must not depend on what the user's directory is called or where
// the volume is mounted.
func (b *build) moveUpload() error {
	// This process started in the directory that's about to move.
	if err := os.Chdir("/"); err != nil {
		return err
	}

	// If the base image came from another setup, it already has something at the project path.
	if err := os.RemoveAll(b.projectDir); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(b.projectDir), 0o755); err != nil { // #nosec G301 -- for the image's user
		return err
	}

	if err := move(b.workDir, b.projectDir); err != nil {
		return err
	}
	return os.Symlink(b.projectDir, b.workDir)
}

// killAll kills and reaps all other processes in the container. The caller must be PID 1, which inherits every orphan,
// so that having no children means that no other process is left.
func killAll() {
	for {
		_ = unix.Kill(-1, unix.SIGKILL) // fails with ESRCH if there is nothing to kill

		_, err := unix.Wait4(-1, nil, 0, nil)
		if errors.Is(err, unix.ECHILD) {
			return
		}
	}
}

// printNote prints a message for the user to the container's log.
func printNote(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "berth: "+format+"\n", args...)
}
