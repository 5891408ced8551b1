package model

import (
	"cmp"
	"io/fs"
	"path"
	"strings"
)

// An instance's data directory is where the user's files are kept on its volume. Uploads are unpacked there.

// DefaultDataDir is the data directory when the template doesn't set volume_path. It's used only for instances that
// have a working directory.
const DefaultDataDir = "/workspace"

// DataDir returns where the data directory is mounted in the container, or "" if it isn't mounted.
func (s *RunSpec) DataDir() string {
	if s.VolumePath == "" && s.WorkDir != "" {
		return DefaultDataDir
	}
	return s.VolumePath
}

// StartDir returns the base for relative paths in berth cp and berth ls. That's the working directory if one was
// chosen, and otherwise the data directory. It returns "" if there is no data directory.
func (s *RunSpec) StartDir() string { return cmp.Or(s.WorkDir, s.VolumePath) }

// SetWorkDir sets the working directory to dir, which is relative to the data directory. It does nothing if dir is
// empty.
func (s *RunSpec) SetWorkDir(dir string) error {
	if dir == "" {
		return nil
	}

	clean := path.Clean(dir)
	if path.IsAbs(clean) || clean == ".." || strings.HasPrefix(clean, "../") {
		return InvalidField("work_dir",
			"must be a relative path inside the data directory, e.g. train (got %.80q)", dir)
	}

	s.WorkDir = path.Join(cmp.Or(s.VolumePath, DefaultDataDir), clean)
	return validateName("work_dir", s.WorkDir, MaxText)
}

func (s *RunSpec) validateResultsDir() error {
	if s.ResultsDir == "" {
		return nil
	}

	dir := path.Clean(s.ResultsDir)
	if dir == "." || !fs.ValidPath(dir) || strings.ContainsAny(dir, `~$*?{},\`) {
		return InvalidField("results_dir",
			"must be one subdirectory of the working directory, without variables or patterns (got %.80q)",
			s.ResultsDir).
			Advise("Use a path like outputs, or have your program write to $BERTH_RESULTS")
	}
	return validateName("results_dir", s.ResultsDir, MaxName)
}

// validateResultsVolume checks that a job with a results directory has a volume to keep it on.
func (i *Instance) validateResultsVolume() error {
	if i.Kind == KindJob && i.Spec.ResultsDir != "" && !i.CanHaveResults() {
		return InvalidField("results_dir", "requires a volume, and the job has none").
			Advise("Use a template with a data directory, and a --storage above 0")
	}
	return nil
}
