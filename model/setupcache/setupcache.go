// Package setupcache describes the cached result of a berth.yaml setup: what the setup read, and what its image is
// called. The client, the server and berth-helper share it. guest/setup/DESIGN.md has the whole design.
package setupcache

import (
	"slices"
	"strings"

	"berth/model/process"
)

// Paths in a setup's container and image.
const (
	Dir        = "/opt/berth"
	ReportPath = Dir + "/report.json" // a Report
	// BuiltDir holds the files that the setup wrote to the project and data directories, under their absolute paths.
	BuiltDir = Dir + "/built"
)

const (
	// ImageVariable is set in the images of setups, and in images derived from them.
	ImageVariable = "BERTH_SETUP"
	// UserVariable passes the image's user to a setup, which starts as root. The format is UID,GID[,GROUP...].
	UserVariable = "BERTH_SETUP_USER"
	// PathVariable is the PATH that the user gave a setup, before expansion. The image has it if the setup changed PATH.
	PathVariable = "BERTH_SETUP_PATH"
)

// Command returns the command of a setup job. It runs rootScript as root, then script as the image's user. Either may
// be empty. patterns become Inputs.Patterns.
func Command(rootScript, script string, patterns []string) []string {
	return append([]string{process.HelperPath, "setup", rootScript, script}, patterns...)
}

// IsCommand reports whether args came from Command.
func IsCommand(args []string) bool {
	return len(args) >= 4 && args[0] == process.HelperPath && args[1] == "setup"
}

// Report is what a successful setup leaves at ReportPath.
type Report struct {
	Observation
	Env []string `json:"env"` // the variables it exported, as NAME=VALUE
}

// Observation says which uploads a setup's image is valid for.
type Observation struct {
	Inputs Inputs `json:"inputs" cbor:"1,keyasint" doc:"parts of the upload that the setup used"`
	Digest string `json:"digest" cbor:"2,keyasint" doc:"checksum of the inputs"`
	// An instance's volume would hide later versions of these, so such an instance needs a setup of its own.
	ChangedDirs []string `json:"changed_dirs,omitempty" cbor:"3,keyasint,omitempty" doc:"directories that the setup changed in the image and that other templates may use as their data directory"`
}

// MaxObservationSize limits Observation.Size, since observations are stored in the cluster's state.
const MaxObservationSize = 48 << 10

// Size returns the approximate encoded size in bytes.
func (o *Observation) Size() int {
	return sizeOf(slices.Concat(o.Inputs.paths(), o.Inputs.Patterns, o.ChangedDirs)) + len(o.Digest)
}

func sizeOf(texts []string) int { return len(strings.Join(texts, "  ")) }

// CachedSetup is the image of an earlier setup.
type CachedSetup struct {
	Image string `json:"image" doc:"image name"`
	Observation
}

// registry starts the names of setup images. It's never contacted.
const registry = "berth.setup/"

// ImageName names the image of a setup job. base is the slug of its base image. With an empty jobID, the result is a
// prefix of all such names.
func ImageName(base, jobID string) string {
	return registry + base + ":" + jobID
}

// IsImage reports whether an image name, without a scope, belongs to a setup.
func IsImage(name string) bool { return strings.HasPrefix(name, registry) }

// JobOf returns the job ID in an ImageName.
func JobOf(name string) string { return name[strings.LastIndex(name, ":")+1:] }
