package output

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestLogShowsAByteCountRarely(t *testing.T) {
	var log strings.Builder
	var now time.Time
	progress := &Progress{w: &log, now: func() time.Time { return now }}

	for second := range 20 {
		progress.Show(fmt.Sprintf("saving image (%d MiB written)", second))
		now = now.Add(time.Second)
	}
	progress.Show("starting")

	if want := "saving image (0 MiB written)\nsaving image (15 MiB written)\nstarting\n"; log.String() != want {
		t.Errorf("got %q, want %q", log.String(), want)
	}
}
