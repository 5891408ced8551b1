// Package gate holds back new features until the cluster version supports them. The cluster version identifies the data
// formats that every node can read, even mid-upgrade. Fields are marked with the since tag; commands, rows and
// constants implement Versioned. See state/DESIGN.md for the rules.
package gate

import "fmt"

// Version is the newest cluster version that this binary supports. Increment it for the first format change after a
// version has been recorded (docs/internals/formats.md).
const Version = 2

// NewerDataError means that data is intact, but this binary is too old to read it.
type NewerDataError struct {
	// Data describes the data, such as "the snapshot".
	Data string
	// Release is the berthd release that wrote the data, or empty if it's unknown.
	Release string
	// Version is the data's cluster version, or 0 if it's unknown.
	Version uint64
	// Cause says what this binary didn't understand. It's used only if Version is 0.
	Cause error
}

func (e *NewerDataError) Error() string {
	writer := "a newer berthd"
	wanted := "the same berthd version as the other servers"
	if e.Release != "" {
		writer = "berthd " + e.Release
		wanted = "berthd " + e.Release + " or later"
	}

	detail := fmt.Sprintf("cluster version %d", e.Version)
	if e.Version == 0 {
		detail = fmt.Sprintf("intact but in an unknown format: %v", e.Cause)
	}

	return fmt.Sprintf("%s was written by %s (%s), but this berthd only supports up to cluster version %d. Install %s",
		e.Data, writer, detail, Version, wanted)
}
