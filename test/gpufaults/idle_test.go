package gpufaults

import (
	"strings"
	"testing"
	"time"
)

// The stub's GPUs are idle, so only what the containers write can keep them running.
func TestInstanceThatWritesFilesIsInUse(t *testing.T) {
	c := newCluster(t, 1)
	for name, write := range map[string]string{
		"logs":   "date; date >&2; date >>server.log",
		"writes": "date | dd of=step conv=notrunc",
	} {
		c.berth("up", name, "--template", "demo", "--gpus", "1", "--idle-timeout", "5m",
			"--", "sh", "-ec", "while sleep 2; do "+write+"; done")
	}

	waitFor := func(name, text string) {
		t.Helper()
		c.eventually(text, func() string {
			time.Sleep(time.Second) // each look starts a process
			if out := c.berth("get", name); !strings.Contains(out, text) {
				return out
			}
			return text
		})
	}
	waitFor("writes", "won't be stopped while it keeps writing files")
	waitFor("logs", "To keep it running")
	waitFor("writes", "won't be stopped while it keeps writing files")
}
