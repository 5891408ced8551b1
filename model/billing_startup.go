package model

import "time"

// A run's startup is the time from when it's assigned to a node until its process starts. The run already holds its
// GPUs while it pulls its image, or unpacks its uploaded files and inputs. A user could slow down these steps on
// purpose, so their time is both charged and limited, also for the other containers in the job. Any other wait is free.
const (
	// FreeStartupTime is how much of a startup isn't charged.
	FreeStartupTime = time.Minute
	// ExpectedStartupTime is the startup time that the scheduler plans for. Pulling a large image takes minutes.
	ExpectedStartupTime = 10 * time.Minute
	// startupTimePerMiB allows enough time to pull an image over a 2 MiB/s link.
	startupTimePerMiB = 500 * time.Millisecond
	// maxPulledMiB caps the size for which TransferTime allows extra time.
	maxPulledMiB = 1 << 20
)

// ReasonStartTooSlow is the stop reason for a run whose startup exceeded StartupLimit.
const ReasonStartTooSlow = "start_too_slow"

// StartupLimit returns the longest startup allowed for a run that has pulled pulledMiB of data. It only applies to
// runs that have a MaxDuration.
func (s *RunSpec) StartupLimit(pulledMiB int64) time.Duration {
	return ExpectedStartupTime + time.Duration(s.MaxDuration)*time.Second + TransferTime(pulledMiB)
}

// TransferTime returns the extra startup time allowed for fetching mib of image or input data.
func TransferTime(mib int64) time.Duration {
	mib = min(max(mib, 0), maxPulledMiB)
	return time.Duration(mib) * startupTimePerMiB
}
