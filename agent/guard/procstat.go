package guard

import (
	"bytes"
	"fmt"
	"os"
	"strings"
)

// ProcessStat holds some of the fields in /proc/PID/stat, which proc(5) describes.
type ProcessStat struct {
	Parent, Session int
	// Start is when the process started, in clock ticks since boot. Together with the PID, it uniquely identifies a
	// process within one boot.
	Start                 uint64
	IsZombie, HasTerminal bool
}

// ReadStat reads /proc/PID/stat.
func ReadStat(pid int) (ProcessStat, error) {
	const state, parent, session, terminal, start = 0, 1, 3, 4, 19 // indexes of the fields after the name
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return ProcessStat{}, fmt.Errorf("process %d: %w", pid, err)
	}

	// The name is in parentheses, and may itself contain parentheses and spaces.
	fields := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
	if len(fields) <= start {
		return ProcessStat{}, fmt.Errorf("process %d: /proc/PID/stat has only %d fields", pid, len(fields))
	}

	stat := ProcessStat{IsZombie: strings.Contains("ZX", fields[state]), HasTerminal: fields[terminal] != "0"}
	_, err = fmt.Sscan(fields[parent]+" "+fields[session]+" "+fields[start], &stat.Parent, &stat.Session, &stat.Start)
	return stat, err
}

// ProcessStart returns when a process started, in clock ticks since boot.
func ProcessStart(pid int) (uint64, error) {
	stat, err := ReadStat(pid)
	return stat.Start, err
}
