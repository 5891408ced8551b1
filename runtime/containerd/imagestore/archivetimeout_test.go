package imagestore

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// An import ends when the sender of the archive sends nothing more, for example because the program was
// suspended with Ctrl-Z. A slow sender isn't interrupted. The time is simulated.
func TestSilentSender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stream, sender := io.Pipe()
		defer sender.Close()
		archive, stop := withIdleTimeout(stream)
		defer stop()
		go func() {
			for range 3 {
				time.Sleep(archiveTimeout - 1)
				_, _ = sender.Write([]byte("part"))
			}
		}()
		content, err := io.ReadAll(archive)
		if string(content) != "partpartpart" || err == nil || !strings.Contains(err.Error(), "no data received for 2m") {
			t.Errorf("%q, %v", content, err)
		}
	})
}
