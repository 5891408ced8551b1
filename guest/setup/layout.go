package setup

import (
	"path/filepath"

	"berth/model/setupcache"
)

// layout holds the absolute paths that are used to run a setup and to restore its outputs.
type layout struct {
	// rootDir is the top of the container's filesystem.
	rootDir string

	// projectDir is the fixed path at which the setup scripts see the uploaded project. In containers that start from
	// the setup's image, it's a symlink to workDir.
	projectDir string

	// builtDir is the directory in the image that stores the files that the scripts built. Each is stored under its
	// full original path, so /workspace/a.so is at builtDir + "/workspace/a.so".
	builtDir string

	// manifestPath is the JSON file that lists what the scripts built, changed or deleted.
	manifestPath string

	// reportPath is the JSON file that holds the setupcache.Report, which the server reads when it saves the image.
	reportPath string

	// stepsDir records which steps have finished while the scripts run.
	stepsDir string

	// workDir is the container's working directory, where the project was uploaded.
	workDir string
}

// newLayout returns the layout for a container. root is a prefix for every path but workDir, and is empty except in
// tests.
func newLayout(root, workDir string) layout {
	return layout{
		rootDir:      filepath.Join("/", root),
		stepsDir:     root + setupcache.Dir + "/steps",
		projectDir:   root + setupcache.ProjectDir,
		builtDir:     root + setupcache.BuiltDir,
		manifestPath: root + setupcache.Dir + "/built.json",
		reportPath:   root + setupcache.ReportPath,
		workDir:      workDir,
	}
}

// dataDir returns the directory where the container's volume is mounted. A project is always uploaded to a direct
// subdirectory of it.
func (l layout) dataDir() string { return filepath.Dir(l.workDir) }
