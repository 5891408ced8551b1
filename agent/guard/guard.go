// Package guard enforces run deadlines, even while berthd is paused, dead or restarting. A run is one execution of a
// workload's container. The guard is a small separate process (`berth-helper guard`) that knows only about cgroups and
// deadlines. It sends SIGTERM to a container's first process, and later SIGKILL to its cgroups. Deadlines are persisted
// before they're acknowledged, so they survive a restart.
//
// Server implements the process, and Client its protocol. CgroupsOf and ProcessStart return the values a Deadline
// needs. All times are milliseconds on CLOCK_BOOTTIME, which includes suspended time and can't be set. Deadlines from
// another boot are ignored.
package guard

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
)

// Errors that Client and Server return. Test for them with errors.Is.
var (
	// ErrEarlier means that the deadline is earlier than the run's current one. Only Stop can shorten a deadline.
	ErrEarlier = errors.New("a later deadline is already set")
	// ErrOtherBoot means that the deadline's times refer to a different boot's clock.
	ErrOtherBoot = errors.New("deadline is from a different boot")
	// ErrEnded means that the run's deadline has already passed.
	ErrEnded = errors.New("deadline already passed")
	// ErrInvalid means that the request or its deadline is malformed.
	ErrInvalid = errors.New("invalid")
	// ErrUnavailable means that the guard didn't respond. It may or may not have stored the deadline.
	ErrUnavailable = errors.New("berth-guard isn't responding")
	// ErrBusy means that the guard can't quit, because it still has stored deadlines.
	ErrBusy = errors.New("berth-guard still has active deadlines")
	// ErrLocked means that another guard is using the directory.
	ErrLocked = errors.New("directory is locked by another berth-guard")
)

// Deadline says when and how to stop a run's processes. Its times are in milliseconds on the boot clock.
type Deadline struct {
	// Run is the run's ID. It must be 1 to 128 characters from [A-Za-z0-9._-], and can't start with a dot.
	Run    string `json:"run"`
	BootID string `json:"boot_id"`
	// Term is when Signal is sent to Pid, or 0 to send nothing before Kill.
	Term int64 `json:"term_ms,omitempty"`
	// Kill is when SIGKILL is sent to all the run's processes.
	Kill int64 `json:"kill_ms"`

	// Pid is the container's first process, in the host's PID namespace.
	Pid int `json:"pid,omitempty"`
	// Started is the result of ProcessStart for Pid. It keeps the guard from signaling another process that has
	// reused the PID. If it's 0, that check is skipped.
	Started uint64 `json:"started,omitempty"`

	// Signal is the signal to send at Term. The default is SIGTERM.
	Signal int `json:"signal,omitempty"`

	// Cgroups lists the absolute paths of the run's cgroups, as returned by CgroupsOf.
	Cgroups []string `json:"cgroups"`

	// Notice is the path of a file that tells the container why it's being stopped. If it's set, the guard writes
	// NoticeText there before sending Signal.
	Notice     string `json:"notice,omitempty"`
	NoticeText string `json:"notice_text,omitempty"`
}

// Entry is a stored deadline and its outcome. Its times are in milliseconds on the boot clock, and are 0 for events
// that haven't happened yet.
type Entry struct {
	Deadline
	Termed  int64 `json:"termed_ms,omitempty"`  // when SIGTERM was sent, or skipped because there was no process
	Killed  int64 `json:"killed_ms,omitempty"`  // when the first SIGKILL was sent
	Emptied int64 `json:"emptied_ms,omitempty"` // when all processes were found to be gone, after Killed
	// Error is the last unresolved error.
	Error string `json:"error,omitempty"`
}

// Status describes the guard process.
type Status struct {
	Pid     int    `json:"pid"`
	BootID  string `json:"boot_id"`
	Since   int64  `json:"since_ms"` // when the guard started, in milliseconds on the boot clock
	Entries int    `json:"entries"`
	Protection
	// Damaged is the number of unreadable entries, which are kept in the "damaged" directory.
	Damaged int `json:"damaged,omitempty"`
	// LastError is the most recent error, even if it has since been resolved.
	LastError string `json:"last_error,omitempty"`
}

// Protection says how the guard process is protected from trouble on the host.
type Protection struct {
	// Locked is true if the guard's memory is locked (mlockall), so that it's never swapped out.
	Locked bool `json:"locked"`
	// OOM is true if the guard is exempt from the OOM killer.
	OOM bool `json:"oom"`
	// Cgroup is the guard's own cgroup, or empty if it shares one with its parent process.
	Cgroup string `json:"cgroup,omitempty"`
	// Missing lists the protections that failed, with the reason.
	Missing []string `json:"lacks,omitempty"`
}

// Limits that keep the guard's locked memory small.
const (
	maxEntries = 1024
	maxRun     = 128 // bytes in a run ID
	maxCgroups = 32
	maxSignal  = 64       // SIGRTMAX
	maxPath    = 4096     // PATH_MAX on Linux
	MaxNotice  = 4 << 10  // bytes in Deadline.NoticeText
	maxLine    = 64 << 10 // bytes in a request
)

var runName = regexp.MustCompile(`^[A-Za-z0-9_-][A-Za-z0-9._-]*$`)

func isRunName(run string) bool { return len(run) <= maxRun && runName.MatchString(run) }

// Check validates d. Its error wraps ErrInvalid and says what's wrong.
func (d *Deadline) Check() error {
	switch {
	case !isRunName(d.Run):
		return fmt.Errorf("%w: run ID %.200q must be 1-%d characters from [A-Za-z0-9._-] and can't start with a dot",
			ErrInvalid, d.Run, maxRun)
	case d.BootID == "":
		return fmt.Errorf("%w: run %s: missing boot ID", ErrInvalid, d.Run)
	case d.Kill <= 0 || d.Term < 0 || d.Term > d.Kill:
		return fmt.Errorf("%w: run %s: SIGKILL time must be positive, and SIGTERM time must be between 0 and the SIGKILL time (got SIGTERM %d, SIGKILL %d)",
			ErrInvalid, d.Run, d.Term, d.Kill)
	case d.Pid < 0 || d.Pid == 1:
		return fmt.Errorf("%w: run %s: PID %d can't belong to a container", ErrInvalid, d.Run, d.Pid)
	case d.Signal < 0 || d.Signal > maxSignal:
		return fmt.Errorf("%w: run %s: signal %d is out of range", ErrInvalid, d.Run, d.Signal)
	case len(d.Cgroups) == 0 || len(d.Cgroups) > maxCgroups:
		return fmt.Errorf("%w: run %s: got %d cgroups, expected 1-%d", ErrInvalid, d.Run, len(d.Cgroups), maxCgroups)
	case d.Notice != "" && !isCleanPath(d.Notice):
		return fmt.Errorf("%w: run %s: notice path %.200q must be absolute", ErrInvalid, d.Run, d.Notice)
	case len(d.NoticeText) > MaxNotice:
		return fmt.Errorf("%w: run %s: notice is too large (%d bytes, max %d)",
			ErrInvalid, d.Run, len(d.NoticeText), MaxNotice)
	}

	for _, dir := range d.Cgroups {
		if !isCleanPath(dir) {
			return fmt.Errorf("%w: run %s: cgroup path %.200q must be absolute", ErrInvalid, d.Run, dir)
		}
	}
	return nil
}

// isCleanPath reports whether path is a valid absolute path in canonical form, other than the root directory.
func isCleanPath(path string) bool {
	if len(path) >= maxPath || strings.ContainsRune(path, 0) {
		return false
	}
	return filepath.IsAbs(path) && filepath.Clean(path) == path && path != "/"
}
