// Package setupcache describes the cached result of a setup.
//
// A setup is a job that runs the install scripts from a project's berth.yaml on the upload, which is the project
// directory that the client sent. The job's container is then saved as an image, and the image is reused for every
// upload in which the files that the scripts used are the same.
//
// This package defines how those files are recorded and how the images are named. The client, the server and
// berth-helper share it. guest/setup/DESIGN.md has the whole design.
package setupcache

import (
	"slices"
	"strings"

	"berth/model/process"
)

// Paths in a setup's container and image.
const (
	// Dir holds all the files that berth adds for a setup.
	Dir = "/opt/berth"

	// ReportPath is the file that holds the setup's Report, as JSON.
	ReportPath = Dir + "/report.json"

	// ProjectDir is where the setup sees the project. In its image, that's a symlink into BuiltDir, which a container
	// with an upload points at its working directory instead.
	ProjectDir = Dir + "/project"

	// BuiltDir holds the files that the setup wrote to the project directory and the container's volume. Each is stored
	// under its full original path.
	BuiltDir = Dir + "/built"
)

// Environment variables in a setup's container and image.
const (
	// ImageVariable marks an image that a setup built, or one derived from such an image.
	ImageVariable = "BERTH_SETUP"

	// UserVariable tells a setup job, which starts as root, who the image's user is. The format is UID,GID[,GROUP...].
	UserVariable = "BERTH_SETUP_USER"

	// PathVariable holds the PATH that the user requested for a setup job, before any variables in it were expanded.
	// It's stored in the image only if the setup changed PATH.
	PathVariable = "BERTH_SETUP_PATH"
)

// Command returns the command line for a setup job, which runs rootScript as root and then script as the image's user.
// Either script may be empty. patterns lists extra files that the setup depends on, and becomes Inputs.Patterns.
func Command(rootScript, script string, patterns []string) []string {
	return append([]string{process.HelperPath, "setup", rootScript, script}, patterns...)
}

// IsCommand reports whether args is a command line that Command returned.
func IsCommand(args []string) bool {
	return len(args) >= 4 && args[0] == process.HelperPath && args[1] == "setup"
}

// Report is what a setup leaves at ReportPath. A failed setup leaves one only if its image can be a starting image.
type Report struct {
	Observation

	// Env holds ImageVariable, followed by the variables that the setup exported, as NAME=VALUE.
	Env []string `json:"env"`

	// StartingImage is zero unless later setups can start from this one's image.
	StartingImage StartingImage `json:"starting_image,omitzero"`

	// StartOver is set if an update must be discarded, and the setup run on its base image.
	StartOver bool `json:"start_over,omitempty"`
}

// Observation records what a setup used while it ran. The setup's image is valid for any upload for which
// Inputs.Digest returns the same Digest.
type Observation struct {
	Inputs Inputs `json:"inputs" cbor:"1,keyasint" doc:"parts of the upload that the setup used"`
	Digest string `json:"digest" cbor:"2,keyasint" doc:"checksum of the inputs"`

	// ChangedDirs lists the directories that the setup changed in the image, and where other containers may mount their
	// volume. A long-lived volume mounted there would hide the changes that later setups make, so an instance with such
	// a volume doesn't use this image and runs its own setup.
	ChangedDirs []string `json:"changed_dirs,omitempty" cbor:"3,keyasint,omitempty" doc:"directories that the setup changed in the image and that other templates may use as their data directory"`
}

// MaxObservationSize is the limit for Observation.Size, in bytes. It's needed because observations are stored in the
// cluster's replicated state.
const MaxObservationSize = 48 << 10

// Size returns the approximate encoded size in bytes.
func (o *Observation) Size() int {
	return sizeOf(slices.Concat(o.Inputs.paths(), o.Inputs.Patterns, o.ChangedDirs)) + len(o.Digest)
}

// sizeOf estimates the encoded size of a list of strings, allowing two bytes of overhead between them.
func sizeOf(values []string) int { return len(strings.Join(values, "  ")) }

// CachedSetup is the image that an earlier setup built, along with what's needed to decide whether to reuse it.
type CachedSetup struct {
	Image  string `json:"image" doc:"image name"`
	Notice string `json:"notice,omitempty" doc:"what the user should know about the save, such as files that were left out"`
	Observation
}

// registry is the prefix of every setup image's name. It looks like a registry's address, but is never contacted.
const registry = "berth.setup/"

// ImageName returns the name of the image that a setup job builds. base is the name of the image that the job started
// from, as a slug. If jobID is empty, the result is the prefix shared by all setup images with that base.
func ImageName(base, jobID string) string {
	return registry + base + ":" + jobID
}

// IsImage reports whether name is the name of a setup image. The name must not include the scope prefix that says who
// owns the image.
func IsImage(name string) bool { return strings.HasPrefix(name, registry) }

// JobOf returns the ID of the job that built a setup image, given a name that ImageName returned.
func JobOf(name string) string { return name[strings.LastIndex(name, ":")+1:] }
