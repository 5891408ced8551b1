// Package diagnose explains why a script or binary won't run, when the kernel or shell says only "no such file" or
// "exec format error". Explain reads the container's files, so only berth-helper calls it, from inside the container.
package diagnose

import (
	"slices"
	"strings"
)

// maxSuspects is the maximum number of files that Explain reads.
const maxSuspects = 32

// use says how a command uses a file.
type use int

const (
	executed        use = iota // run by the kernel
	executedByShell            // run by the kernel, or by the calling shell if the script has no #! line
	readByShell                // as in "sh FILE" or "source FILE"
)

// suspect is a script or program that a command runs, and that may have caused it to fail.
type suspect struct {
	name string // as written in the command
	dir  string // the shell's working directory after any cd, either absolute or relative to where the command started
	use  use
}

// Explain checks the scripts and programs of a command that exited with code. It returns a message that says what's
// wrong and how to fix it, or "" if it finds nothing. The calling process must have the same working directory and PATH
// as the command.
func Explain(command []string, code int) string {
	for _, s := range suspectsOf(command, code) {
		if sentence := s.check(); sentence != "" {
			return sentence
		}
	}
	return ""
}

// HasSuspects reports whether Explain would read any file.
func HasSuspects(command []string, code int) bool { return len(suspectsOf(command, code)) > 0 }

// suspectsOf returns the files in command that may have caused the exit code.
func suspectsOf(command []string, code int) []suspect {
	found := slices.DeleteFunc(filesOf(command, "" /* dir */, executed), func(s suspect) bool {
		return !s.couldCause(code)
	})

	// The command may be an entrypoint that failed to start its first argument. exitRuncFailed doesn't count here: runc
	// starts only the entrypoint itself, and many programs exit with the same code, such as Python after sys.exit(-1).
	looksLikeEntrypoint := len(command) > 1 && strings.Contains(command[1], "/") && !IsShell(command[0])
	if looksLikeEntrypoint && (code == ExitCannotRun || code == ExitNotFound) {
		found = append(found, suspect{name: command[1], use: executedByShell})
	}
	return found[:min(len(found), maxSuspects)]
}

// couldCause reports whether a defect in the file could have made the command exit with code.
func (s suspect) couldCause(code int) bool {
	if s.use == readByShell {
		return true // shells keep going after errors, so any exit code is possible
	}
	if code == ExitCannotRun || code == ExitNotFound || code == exitRuncFailed {
		return true // some program couldn't be started
	}

	ordinaryError := code > 0 && code < ExitCannotRun // as opposed to success or a signal
	namedByPath := strings.Contains(s.name, "/")      // as opposed to a program that's looked up in PATH
	return ordinaryError && namedByPath
}
