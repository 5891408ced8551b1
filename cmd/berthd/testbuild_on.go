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

// clockOffset returns how far wallClock is ahead of this host's clock: BERTH_CLOCK_AHEAD, such as 90m or -87600h. The
// cluster then behaves as if its only host had been down for that time, so that tests don't wait for hours. To set the
// clock while berthd runs, the variable can be the absolute path of a file with the duration. Only test builds can do this.
func clockOffset() time.Duration {
	text := os.Getenv("BERTH_CLOCK_AHEAD")
	if filepath.IsAbs(text) {
		content, _ := os.ReadFile(text) // no file, no offset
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

// crashPoint returns a function that ends the daemon like kill -9 at the point that BERTH_CRASH_AT names. Only test
// builds have this function.
func crashPoint() func(string) {
	at := os.Getenv("BERTH_CRASH_AT")
	return func(point string) {
		if point == at {
			_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
			select {} // the caller must not go on until the signal arrives
		}
	}
}
