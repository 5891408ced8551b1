package model

import (
	"cmp"
	"io/fs"
	"path"
	"strings"
)

// The data directory of an instance is the directory of its volume for the user's files. Uploads are unpacked there.

// DefaultDataDir is the data directory of an instance that has a working directory, but no volume_path from its template.
const DefaultDataDir = "/workspace"

// DataDir returns the path in the container at which the data directory of the disk is mounted; empty: it
// isn't mounted.
func (s *RunSpec) DataDir() string {
	if s.VolumePath == "" && s.WorkDir != "" {
		return DefaultDataDir
	}
	return s.VolumePath
}

// StartDir returns the directory in which relative paths of berth cp and berth ls begin: the chosen working
// directory, which is in the data directory, or else the data directory. The result is empty without a data directory.
func (s *RunSpec) StartDir() string { return cmp.Or(s.WorkDir, s.VolumePath) }

// SetWorkDir sets the working directory to dir, which is relative to the data directory. An empty dir changes
// nothing.
func (s *RunSpec) SetWorkDir(dir string) error {
	if dir == "" {
		return nil
	}
	clean := path.Clean(dir)
	if path.IsAbs(clean) || clean == ".." || strings.HasPrefix(clean, "../") {
		return InvalidField("work_dir", "must be a relative path inside the data directory, e.g. train (got %.80q)", dir)
	}
	s.WorkDir = path.Join(cmp.Or(s.VolumePath, DefaultDataDir), clean)
	return validateName("work_dir", s.WorkDir, MaxText)
}

func (s *RunSpec) validateResultsDir() error {
	switch dir := path.Clean(s.ResultsDir); {
	case s.ResultsDir == "":
	case dir == "." || !fs.ValidPath(dir) || strings.ContainsAny(dir, `~$*?{},\`):
		return InvalidField("results_dir", "must be one subdirectory of the working directory, without variables or patterns (got %.80q)", s.ResultsDir).
			Advise("Use a path like outputs, or have your program write to $BERTH_RESULTS")
	case s.Init != nil && !*s.Init:
		return InvalidField("results_dir", "requires berth's init").Advise("Have your program write to $BERTH_RESULTS instead")
	}
	return validateName("results_dir", s.ResultsDir, MaxName)
}
