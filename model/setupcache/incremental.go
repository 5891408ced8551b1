package setupcache

import (
	"fmt"
	"strings"
)

// An incremental setup is one whose commands are safe to run again on their own result. So instead of the base image,
// it can start from a starting image, which an earlier setup with the same first commands has built. Such a run is
// called an update.
//
// A setup has up to two scripts: the root script, which runs first and as the root user, and the user's script. Its
// progress is counted in steps. The whole root script is one step, and each top-level command of the user's script is
// another.

// ModeVariable tells an incremental setup job which kind of run it is. Other setups don't have it.
const ModeVariable = "BERTH_SETUP_MODE"

// Values of ModeVariable.
const (
	ModeClean  = "clean"
	ModeUpdate = "update"
)

// MaxSteps limits the steps of an incremental setup, which are stored in the cluster's replicated state.
const MaxSteps = 200

// StartingImage says how far the setup that built a starting image got.
type StartingImage struct {
	FinishedSteps int `json:"finished_steps"`

	// HasLeftovers is set if the next step installed some files before it failed.
	HasLeftovers bool `json:"has_leftovers,omitempty"`
}

// SharedSteps returns how many of the setup's steps a later setup must have in order to start from the image. A failed
// step's leftovers are only right for a setup that still has that step.
func (s StartingImage) SharedSteps() int {
	if s.HasLeftovers {
		return s.FinishedSteps + 1
	}
	return s.FinishedSteps
}

// checkpointCommand is the shell function that berth-helper provides for Checkpoint.
const checkpointCommand = "berth_checkpoint "

// Checkpoint returns the shell code that goes between two steps of the user's script, to record that the given number
// of steps have finished. It doesn't change $? or trigger set -e.
func Checkpoint(steps int) string { return fmt.Sprintf("%s%d && :; ", checkpointCommand, steps) }

// CountSteps returns the number of steps in a setup's two scripts, either of which may be empty. script is the user's
// script, and must already have its checkpoints. They separate its steps, so it has one more step than checkpoints.
func CountSteps(rootScript, script string) int {
	steps := 0
	if rootScript != "" {
		steps++
	}
	if script != "" {
		steps += strings.Count(script, checkpointCommand) + 1
	}
	return steps
}

// WithoutSetupVariables returns the environment that a setup's image had before the setup added to it.
//
// When a setup's container is saved as an image, the setup's variables (Report.Env) are appended to those of the image
// that it started from. The first one is always ImageVariable, so its last occurrence marks where they begin.
func WithoutSetupVariables(imageEnv []string) []string {
	for i := len(imageEnv) - 1; i >= 0; i-- {
		if strings.HasPrefix(imageEnv[i], ImageVariable+"=") {
			return imageEnv[:i:i]
		}
	}
	return imageEnv
}
