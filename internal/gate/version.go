// Package gate holds back new features until the cluster version supports them. The cluster version identifies the data
// formats that every node can read, even mid-upgrade. Fields are marked with the since tag; commands, rows and
// constants implement Versioned. See state/DESIGN.md for the rules.
package gate

import "fmt"

// Version is the newest cluster version that this binary supports. It rises by one with the first change of a format
// after a release.
const Version = 1

// NewerDataError says that data isn't damaged, but that this binary is too old for the data.
type NewerDataError struct {
	Data    string // such as "the snapshot"
	Release string // of the berthd that has written the data; empty: unknown
	Version uint64 // cluster version of the data; 0: unknown
	Cause   error  // what this binary doesn't know, if Version is 0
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
