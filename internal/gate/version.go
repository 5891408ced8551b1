// Package gate keeps what is new in a cluster version away from a cluster that has an older version. The cluster version
// is the number of the data formats that all nodes can read, also during an upgrade. Fields are marked by the tag since,
// and commands, rows and constants by the interface Versioned. state/DESIGN.md has the rules.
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
	writer, wanted := "a newer berthd", "the same berthd version as the other servers"
	if e.Release != "" {
		writer, wanted = "berthd "+e.Release, "berthd "+e.Release+" or later"
	}
	detail := fmt.Sprintf("cluster version %d", e.Version)
	if e.Version == 0 {
		detail = fmt.Sprintf("not corrupt: %v", e.Cause)
	}
	return fmt.Sprintf("%s was written by %s (%s), but this berthd only supports up to cluster version %d. Install %s",
		e.Data, writer, detail, Version, wanted)
}
