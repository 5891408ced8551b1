package model

import (
	"cmp"
	"slices"

	"berth/model/process"
	"berth/model/setupcache"
)

// A setup job runs the setup commands of a berth.yaml, and its container is then saved as the project's image. An
// incremental setup can run on an earlier setup's image, called its starting image, instead of on the base image. Such
// a run is called an update. Its commands are counted in steps (see package setupcache).

// Reasons for a setup job whose commands have ended. If they succeeded, the job is deleted once its image is saved.
const (
	ReasonSavingImage = "saving_image"
	ReasonSaveFailed  = "save_failed"
)

// ReasonSetupFailed means that an instance failed before it started, because its setup ended without an image.
const ReasonSetupFailed = "setup_failed"

// MessageSavingImage is the message that goes with ReasonSavingImage. The API adds the progress.
const MessageSavingImage = "saving image"

// IncrementalSetup asks for a setup job to start from the image of an earlier one. See package setupcache.
type IncrementalSetup struct {
	Steps   []string `json:"steps" minItems:"1" maxItems:"200" doc:"a checksum of each step's commands"`
	Rebuild bool     `json:"rebuild,omitempty" doc:"start from the base image anyway"`
}

// SetupBuild holds the checksums by which a setup job's image is found again. The server computes them when the job is
// created, so a secret that changes afterward can't make the image pass for one that was built with the new value.
type SetupBuild struct {
	// Key is a checksum of everything that the setup depends on, except its files.
	Key string `json:"-" cbor:"1,keyasint,omitempty"`

	// Steps is empty unless the setup is incremental and has a cache. Each item is a checksum of the settings, the
	// cache's scope, and the commands up to that step.
	Steps []string `json:"-" cbor:"2,keyasint,omitempty"`

	// BaseImage and BaseDigest are set during an update, when the job's own image is its starting image.
	BaseImage  string `json:"base_image,omitempty" cbor:"3,keyasint,omitempty" doc:"the image that a clean build would start from"`
	BaseDigest string `json:"-" cbor:"4,keyasint,omitempty"`

	// FailureHandled is set once the leader has saved what a failed incremental setup left, or has given up on that.
	FailureHandled bool `json:"-" cbor:"5,keyasint,omitempty"`
}

// Validate checks the keys of a new setup job.
func (b *SetupBuild) Validate() error {
	if b.BaseImage != "" || b.BaseDigest != "" {
		return InvalidField("setup", "can't start as an update")
	}
	if len(b.Steps) > setupcache.MaxSteps {
		return InvalidField("incremental.steps", "too many steps (max %d)", setupcache.MaxSteps)
	}
	for _, checksum := range append([]string{b.Key}, b.Steps...) {
		if err := validateName("setup", checksum, MaxName); err != nil {
			return err
		}
	}
	return nil
}

// IsUpdate reports whether the job runs on a starting image.
func (b *SetupBuild) IsUpdate() bool { return b.BaseImage != "" }

// AddSetupMode tells a run whether it's an update, if its instance is an incremental setup. Call it whenever the run has
// copied the instance's variables.
func (r *Run) AddSetupMode(inst *Instance) {
	if len(inst.Setup.Steps) == 0 {
		return
	}

	mode := process.EnvVar{Name: setupcache.ModeVariable, Value: setupcache.ModeClean}
	if inst.Setup.IsUpdate() {
		mode.Value = setupcache.ModeUpdate
	}
	r.Spec.Env = append(slices.Clone(r.Spec.Env), mode)
}

// ScopedKey returns the key for an update's image. Such an image inherits files from its starting image, so unlike a
// clean build, it's only valid among the jobs that share starting images. The last step's checksum covers that scope.
// If the setup isn't incremental, ScopedKey returns Key.
func (b *SetupBuild) ScopedKey() string {
	if len(b.Steps) == 0 {
		return b.Key
	}
	return b.Key + "-" + b.Steps[len(b.Steps)-1]
}

// IsSetup reports whether the instance is a job that runs the setup of a berth.yaml.
func (i *Instance) IsSetup() bool {
	return i.Kind == KindJob && !i.HasParts() && !i.IsPart() && setupcache.IsCommand(i.Spec.Command)
}

// IsSavingImage reports whether the instance is a setup job that's waiting for the leader to save its image.
func (i *Instance) IsSavingImage() bool {
	// Nodes choose the reasons of runs, so the reason alone proves nothing.
	return i.Reason == ReasonSavingImage && i.Status == StatusPending && i.IsSetup()
}

// SetupImageName returns the name of the image that a setup job builds.
func (i *Instance) SetupImageName() string {
	return setupcache.ImageName(Slugify(cmp.Or(i.Setup.BaseImage, i.Spec.Image)), i.ID)
}

// PartialImageName returns the name for what a setup job has built if it fails. It differs from SetupImageName, so
// that the instances that wait for the job can never get it.
func (i *Instance) PartialImageName() string { return setupcache.ImageName("partial.build", i.ID) }

// AwaitedSetup returns the ID of the setup job that has yet to build the spec's image, or "" if there is none.
func (s *RunSpec) AwaitedSetup() string {
	alreadyBuilt := s.ImageDigest != ""
	if alreadyBuilt || !setupcache.IsImage(s.Image) {
		return ""
	}
	return setupcache.JobOf(s.Image)
}

// KeepsVolume reports whether an instance's volume can outlive its image. attached says whether the instance starts
// from an existing volume or backup.
func KeepsVolume(kind RunKind, attached bool) bool { return kind != KindJob || attached }

// ExpiredSetupError returns the error for a setup image that neither exists nor is being built.
func ExpiredSetupError() error {
	return Errorf(CodeConflict, "the setup image has expired or was removed").
		Advise("To rebuild it, use `berth run` or `berth up --recreate` in the project directory")
}
