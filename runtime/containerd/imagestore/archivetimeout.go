package imagestore

import (
	"fmt"
	"io"
	"time"

	"berth/internal/words"
)

// archiveTimeout is how long the sender of an archive may pause. The import holds Store.importSlot meanwhile, so other
// imports wait.
const archiveTimeout = 2 * time.Minute

// withIdleTimeout returns a reader of stream that fails when the sender pauses for archiveTimeout. The caller must
// call stop at the end. A blocked Read can't be interrupted, so a goroutine may stay until stream is closed.
func withIdleTimeout(stream io.Reader) (archive io.Reader, stop func()) {
	out, in := io.Pipe()
	go func() {
		buffer := make([]byte, 256<<10)
		for {
			timer := time.AfterFunc(archiveTimeout, func() {
				in.CloseWithError(fmt.Errorf("no data received for %s", words.Duration(archiveTimeout)))
			})

			n, err := stream.Read(buffer)
			timer.Stop()
			_, failed := in.Write(buffer[:n])
			if failed != nil {
				return
			}
			if err != nil {
				in.CloseWithError(err) // io.EOF ends the archive
				return
			}
		}
	}()
	return out, func() { _ = out.Close() }
}
