package model

import "time"

// The start-up of a run is the time between its placement and the start of its process: the run holds its GPUs while it
// pulls the image, unpacks the upload and its inputs, or waits for its gang. A user can make each of these steps slow on purpose, so a
// long start-up is charged and limited.
const (
	// FreeStartupTime is the part of a start-up that isn't charged.
	FreeStartupTime = time.Minute
	// ExpectedStartupTime is the start-up with which the scheduler plans. The pull of a large image takes minutes.
	ExpectedStartupTime = 10 * time.Minute
	// startupTimePerMiB lets an image of any size arrive through a link of 2 MiB/s.
	startupTimePerMiB = 500 * time.Millisecond
	maxPulledMiB      = 1 << 20
)

// ReasonStartTooSlow is the stop reason of a run whose start-up has exceeded StartupLimit.
const ReasonStartTooSlow = "start_too_slow"

// StartupLimit returns the longest start-up of a run that has a max duration.
func (s *RunSpec) StartupLimit(pulledMiB int64) time.Duration {
	return ExpectedStartupTime + time.Duration(s.MaxDuration)*time.Second + TransferTime(pulledMiB)
}

// TransferTime returns the time that a start-up gets for an amount of an image or of inputs.
func TransferTime(mib int64) time.Duration {
	return time.Duration(min(max(mib, 0), maxPulledMiB)) * startupTimePerMiB
}
