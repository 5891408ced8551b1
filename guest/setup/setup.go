// Package setup runs a berth.yaml setup in its container, observes which files it uses, and restores what it built in
// later containers. See DESIGN.md.
package setup

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"berth/model/setupcache"
	"berth/runtime/diagnose"
)

// layout has the paths that a setup uses. Tests move them.
type layout struct {
	project  string // the private copy of the upload; later, a link to the working directory
	built    string
	manifest string
	report   string
	workDir  string // the upload, directly in the data directory
}

func newLayout(root, workDir string) layout {
	return layout{
		project: root + setupcache.Dir + "/project", built: root + setupcache.BuiltDir,
		manifest: root + setupcache.Dir + "/built.json", report: root + setupcache.ReportPath, workDir: workDir,
	}
}

func (l layout) dataDir() string { return filepath.Dir(l.workDir) }

// build is one run of a setup.
type build struct {
	layout
	rootScript, script string
	patterns           []string
	user               *syscall.Credential // nil: this process's user
	killLeftovers      func()
}

// Run is `berth-helper setup`, with the arguments of setupcache.Command. It must run as root and PID 1, in the uploaded
// directory. It returns the exit code.
func Run(rootScript, script string, patterns []string) int {
	b := &build{layout: newLayout("", os.Getenv(startDirVariable)), rootScript: rootScript, script: script, patterns: patterns, killLeftovers: killAll}
	user, err := parseUser(os.Getenv(setupcache.UserVariable))
	if os.Getpid() != 1 || len(b.dataDir()) < 2 {
		err = errors.New("not started as a setup job")
	}
	if err == nil {
		// The scripts may be hostile, and must not reach this process's memory to forge the report.
		err = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0)
	}
	if err == nil {
		b.user = user
		err = b.run()
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return diagnose.ShellCode(unix.WaitStatus(exit.Sys().(syscall.WaitStatus)))
	} else if err != nil {
		note("setup failed: %v", err)
		return 1
	}
	return 0
}

func (b *build) run() error {
	if err := b.moveUpload(); err != nil {
		return fmt.Errorf("copy the uploaded files: %w", err)
	}
	project, err := takeSnapshot(b.project)
	if err != nil {
		return err
	}
	data, err := takeSnapshot(b.dataDir())
	if err != nil {
		return err
	}
	recordingErr, stopWatching, start := checkRecording(filepath.Dir(b.project)), project.watchOpens(), time.Now()
	time.Sleep(timestampTick)
	env, err := b.runScripts()
	b.killLeftovers()
	opened, watchErr := stopWatching()
	if err != nil {
		return err
	}

	inputs := project.usedInputs(opened)
	built, err := b.keepOutputs(project, data)
	if err != nil {
		return fmt.Errorf("save the files it built: %w", err)
	}
	inputs.Probed = slices.Concat(project.newPaths(built), setupcache.ProjectFiles(), mentionedPaths(b.rootScript+"\n"+b.script))
	inputs.Patterns = b.patterns
	if err := cmp.Or(recordingErr, watchErr); err != nil {
		note("can't tell which files the setup used (%v), so it reruns when any file changes", err)
		inputs = setupcache.Everything()
	}
	inputs = inputs.Compact()
	seen := setupcache.Observation{Inputs: inputs, Digest: inputs.Digest(project.tree()), ChangedDirs: b.changedDirs(start)}
	return b.writeReport(setupcache.Report{Observation: seen, Env: env}, built)
}

// moveUpload moves the upload to a path that's the same for every directory name and template, because environments and
// editable installs record absolute paths.
func (b *build) moveUpload() error {
	if err := os.Chdir("/"); err != nil {
		return err
	}
	if err := os.RemoveAll(b.project); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(b.project), 0o755); err != nil { // #nosec G301 -- for the image's user
		return err
	}
	if err := move(b.workDir, b.project); err != nil {
		return err
	}
	return os.Symlink(b.project, b.workDir)
}

func (b *build) writeReport(report setupcache.Report, built *manifest) error {
	// Through a link, a script could send this report to a place that isn't saved, and have its own read instead.
	dir := filepath.Dir(b.report)
	if real, err := filepath.EvalSymlinks(dir); err != nil || real != dir {
		return fmt.Errorf("%s must be a directory, not a symlink", dir)
	}
	if err := writeJSON(b.manifest, built); err != nil {
		return err
	}
	return writeJSON(b.report, report)
}

// killAll kills and reaps all other processes in the container.
func killAll() {
	for {
		_ = unix.Kill(-1, unix.SIGKILL) // ESRCH: there are none
		if _, err := unix.Wait4(-1, nil, 0, nil); errors.Is(err, unix.ECHILD) {
			return
		}
	}
}

// changedDirs implements setupcache.Observation.ChangedDirs.
func (b *build) changedDirs(since time.Time) []string {
	return slices.DeleteFunc([]string{os.Getenv("HOME"), "/workspace"}, func(dir string) bool {
		return dir == b.dataDir() || dir == "/" || !hasChanged(dir, since)
	})
}

func hasChanged(dir string, since time.Time) (changed bool) {
	_ = filepath.Walk(dir, func(name string, info fs.FileInfo, err error) error { // the function returns no error
		switch {
		case err != nil || name == dir+"/.conda/environments.txt":
		case info.IsDir() && name == dir+"/.cache":
			return filepath.SkipDir
		case !info.IsDir() && statOf(info).Ctim.Nano() > since.UnixNano():
			changed = true
			return filepath.SkipAll
		}
		return nil
	})
	return changed
}

func writeJSON(name string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return replace(name, func(temp string) error { return os.WriteFile(temp, text, 0o644) }) // #nosec G306 -- for the image's user
}

func readJSON(name string, value any) error {
	text, err := os.ReadFile(name) // #nosec G304 -- inside the user's container
	if err != nil {
		return err
	}
	return json.Unmarshal(text, value)
}

func note(format string, args ...any) { fmt.Fprintf(os.Stderr, "berth: "+format+"\n", args...) }
