// Package guard enforces run deadlines, even while berthd is paused, dead or restarting. The guard is a small separate
// process (`berth-helper guard`) that knows only about cgroups and deadlines. It sends SIGTERM to a container's first
// process, and later SIGKILL to its cgroups. Deadlines are persisted before they're acknowledged, so they survive a
// restart.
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

// Errors of Client, for errors.Is.
var (
	// ErrEarlier: the guard holds a later deadline, which only Stop may replace.
	ErrEarlier = errors.New("a later deadline is already set")
	// ErrOtherBoot: the deadline is on the clock of another boot.
	ErrOtherBoot = errors.New("deadline is from a different boot")
	// ErrEnded: the deadline of the run was already reached.
	ErrEnded = errors.New("deadline already passed")
	// ErrInvalid: the request or the deadline is invalid.
	ErrInvalid = errors.New("invalid")
	// ErrUnavailable: the guard doesn't answer. The deadline may or may not be
	// stored.
	ErrUnavailable = errors.New("berth-guard isn't responding")
	// ErrBusy: a guard with entries can't quit.
	ErrBusy = errors.New("berth-guard still has active deadlines")
	// ErrLocked: another guard uses the directory.
	ErrLocked = errors.New("directory is locked by another berth-guard")
)

// Deadline has the times at which the processes of a run end, on the clock of this
// boot.
type Deadline struct {
	Run    string `json:"run"` // 1 to 128 of A-Z a-z 0-9 . _ -, not beginning with a dot
	BootID string `json:"boot_id"`
	// Term is the time at which Pid gets Signal (0: never). Kill is the time at which all
	// processes get SIGKILL. Both are in ms.
	Term int64 `json:"term_ms,omitempty"`
	Kill int64 `json:"kill_ms"`

	Pid     int    `json:"pid,omitempty"`     // first process of the container, in the host's pid namespace
	Started uint64 `json:"started,omitempty"` // ProcessStart of Pid, so that a reused pid is never signalled; 0: not checked

	Signal int `json:"signal,omitempty"` // sent at Term; 0: SIGTERM

	// Cgroups are the absolute directories of the run's cgroups, from CgroupsOf.
	Cgroups []string `json:"cgroups"`

	// Notice is the path of the file that tells the container why it is stopped; empty: none. The guard writes
	// NoticeText to the file before SIGTERM.
	Notice     string `json:"notice,omitempty"`
	NoticeText string `json:"notice_text,omitempty"`
}

// Entry is a stored deadline and its outcome. Times are ms on the boot clock; 0:
// not yet.
type Entry struct {
	Deadline
	Termed  int64 `json:"termed_ms,omitempty"`  // SIGTERM was sent, or there was no process
	Killed  int64 `json:"killed_ms,omitempty"`  // first SIGKILL
	Emptied int64 `json:"emptied_ms,omitempty"` // last process gone after Killed
	// Error is the last unresolved error.
	Error string `json:"error,omitempty"`
}

// Status describes the guard's process.
type Status struct {
	Pid     int    `json:"pid"`
	BootID  string `json:"boot_id"`
	Since   int64  `json:"since_ms"` // start of the guard, ms on the boot clock
	Entries int    `json:"entries"`
	Protection
	Damaged   int    `json:"damaged,omitempty"`    // number of unreadable entries, which are kept in the directory "damaged"
	LastError string `json:"last_error,omitempty"` // latest error, resolved or not
}

// Protection tells how the guard's process is protected from problems of the host.
type Protection struct {
	Locked bool   `json:"locked"`           // memory is never swapped out (mlockall)
	OOM    bool   `json:"oom"`              // exempt from the OOM killer
	Cgroup string `json:"cgroup,omitempty"` // own cgroup; empty: shared with the parent process
	// Missing lists the protections that failed, with the reason.
	Missing []string `json:"lacks,omitempty"`
}

// Limits that keep the guard's locked memory small.
const (
	maxEntries = 1024
	maxRun     = 128
	maxCgroups = 32
	maxSignal  = 64       // SIGRTMAX
	maxPath    = 4096     // PATH_MAX of Linux
	MaxNotice  = 4 << 10  // bytes of Deadline.NoticeText
	maxLine    = 64 << 10 // of a request
)

var runName = regexp.MustCompile(`^[A-Za-z0-9_-][A-Za-z0-9._-]*$`)

func isRunName(run string) bool { return len(run) <= maxRun && runName.MatchString(run) }

// Check returns an ErrInvalid that names the broken rule.
func (d *Deadline) Check() error {
	switch {
	case !isRunName(d.Run):
		return fmt.Errorf("%w: run ID %.200q must be 1-%d characters from [A-Za-z0-9._-] and can't start with a dot", ErrInvalid, d.Run, maxRun)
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
		return fmt.Errorf("%w: run %s: notice is too large (%d bytes, max %d)", ErrInvalid, d.Run, len(d.NoticeText), MaxNotice)
	}

	for _, dir := range d.Cgroups {
		if !isCleanPath(dir) {
			return fmt.Errorf("%w: run %s: cgroup path %.200q must be absolute", ErrInvalid, d.Run, dir)
		}
	}
	return nil
}

func isCleanPath(path string) bool {
	return len(path) < maxPath && filepath.IsAbs(path) && filepath.Clean(path) == path && path != "/" && !strings.ContainsRune(path, 0)
}
