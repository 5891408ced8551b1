package model

import "berth/model/setupcache"

// Reasons for a setup job whose commands have succeeded. Once its image is saved, the job is deleted.
const (
	ReasonSavingImage = "saving_image"
	ReasonSaveFailed  = "save_failed"
)

// MessageSavingImage is the message that goes with ReasonSavingImage. The API adds the progress.
const MessageSavingImage = "saving image"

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
	return setupcache.ImageName(Slugify(i.Spec.Image), i.ID)
}

// AwaitedSetup returns the ID of the setup job that has yet to build the spec's image, or "" if there is none.
func (s *RunSpec) AwaitedSetup() string {
	if s.ImageDigest != "" || !setupcache.IsImage(s.Image) {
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
