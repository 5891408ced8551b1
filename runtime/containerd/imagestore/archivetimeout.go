package imagestore

import (
	"fmt"
	"io"
	"time"

	"berth/internal/words"
)

// archiveTimeout is how long the sender of an archive may go without sending data. The import holds Store.importSlot
// the whole time, so a stalled sender blocks other imports.
const archiveTimeout = 2 * time.Minute

// withIdleTimeout wraps stream in a reader that fails if no data arrives for archiveTimeout. The caller must call
// stop when done. A blocked Read can't be interrupted, so a goroutine may linger until stream is closed.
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

			// Pass the data on before handling readErr, since Read can return both.
			if _, err := in.Write(buffer[:n]); err != nil {
				return // the timer fired, or the caller called stop
			}
			if err != nil {
				in.CloseWithError(err) // io.EOF marks the end of the archive
				return
			}
		}
	}()
	return out, func() { _ = out.Close() }
}
