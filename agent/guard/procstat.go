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
	Start               uint64
	Zombie, HasTerminal bool
}

// Indexes of fields in /proc/PID/stat, counting from the first one after the process name.
const (
	stateField    = 0
	parentField   = 1
	sessionField  = 3
	terminalField = 4
	startField    = 19
)

// ReadStat reads /proc/PID/stat.
func ReadStat(pid int) (ProcessStat, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return ProcessStat{}, fmt.Errorf("process %d: %w", pid, err)
	}

	// The name is in parentheses, and may itself contain parentheses and spaces.
	afterName := text[bytes.LastIndexByte(text, ')')+1:]
	fields := strings.Fields(string(afterName))
	if len(fields) <= startField {
		return ProcessStat{}, fmt.Errorf("process %d: /proc/PID/stat has only %d fields", pid, len(fields))
	}

	stat := ProcessStat{
		Zombie:      strings.Contains("ZX", fields[stateField]), // Z is a zombie, and X is dead
		HasTerminal: fields[terminalField] != "0",
	}
	numbers := fields[parentField] + " " + fields[sessionField] + " " + fields[startField]
	_, err = fmt.Sscan(numbers, &stat.Parent, &stat.Session, &stat.Start)
	return stat, err
}

// ProcessStart returns when a process started, in clock ticks since boot.
func ProcessStart(pid int) (uint64, error) {
	stat, err := ReadStat(pid)
	return stat.Start, err
}
