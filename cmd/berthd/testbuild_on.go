//go:build crashpoints

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// clockOffset returns how far wallClock runs ahead of the host's clock, as set by BERTH_CLOCK_AHEAD (for example, 90m
// or -87600h). With a positive offset, a single-node cluster behaves as if it had been down for that long, so tests
// don't have to wait for hours.
//
// To change the clock while berthd runs, set the variable to the absolute path of a file that contains the duration.
func clockOffset() time.Duration {
	text := os.Getenv("BERTH_CLOCK_AHEAD")
	if filepath.IsAbs(text) {
		content, _ := os.ReadFile(text) // a missing file means no offset
		text = strings.TrimSpace(string(content))
	}

	if text == "" {
		return 0
	}

	d, err := time.ParseDuration(text)
	if err != nil {
		panic(fmt.Sprintf("BERTH_CLOCK_AHEAD: %v", err))
	}
	return d
}

// crashPoint returns a function that kills the daemon with SIGKILL when it's called with the name in BERTH_CRASH_AT.
func crashPoint() func(string) {
	at := os.Getenv("BERTH_CRASH_AT")
	return func(point string) {
		if point == at {
			_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
			select {} // keep the caller from continuing before the signal arrives
		}
	}
}
