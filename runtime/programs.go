package runtime

import (
	"os"
	"path/filepath"
)

// packageDir is the directory in which berth's Linux package installs its internal programs.
const packageDir = "/usr/lib/berth"

// ProgramDir returns the directory of the containerd, shim and runc that belong to this installation: the directory
// "runtime" beside the running program, or packageDir. The result is "" if neither exists; then PATH decides.
func ProgramDir() string {
	dirs := []string{packageDir}
	if self, err := os.Executable(); err == nil {
		dirs = []string{filepath.Join(filepath.Dir(self), "runtime"), packageDir}
	}
	for _, dir := range dirs {
		if _, err := os.Stat(filepath.Join(dir, "containerd")); err == nil {
			return dir
		}
	}
	return ""
}
