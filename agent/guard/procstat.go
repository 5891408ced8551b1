package guard

import (
	"bytes"
	"fmt"
	"os"
	"strings"
)

// ProcessStat has some fields of /proc/PID/stat; see proc(5).
type ProcessStat struct {
	Parent, Session       int
	Start                 uint64 // in clock ticks since boot: pid and Start identify one process of this boot
	IsZombie, HasTerminal bool
}

// ReadStat reads /proc/PID/stat.
func ReadStat(pid int) (ProcessStat, error) {
	const state, parent, session, terminal, start = 0, 1, 3, 4, 19 // indexes of the fields after the name
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return ProcessStat{}, fmt.Errorf("process %d: %w", pid, err)
	}

	// The name may contain parentheses and spaces.
	fields := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
	if len(fields) <= start {
		return ProcessStat{}, fmt.Errorf("process %d: /proc/PID/stat has only %d fields", pid, len(fields))
	}

	stat := ProcessStat{IsZombie: strings.Contains("ZX", fields[state]), HasTerminal: fields[terminal] != "0"}
	_, err = fmt.Sscan(fields[parent]+" "+fields[session]+" "+fields[start], &stat.Parent, &stat.Session, &stat.Start)
	return stat, err
}

// ProcessStart returns ProcessStat.Start.
func ProcessStart(pid int) (uint64, error) {
	stat, err := ReadStat(pid)
	return stat.Start, err
}
