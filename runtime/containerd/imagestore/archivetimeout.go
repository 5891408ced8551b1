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
	pipeReader, pipeWriter := io.Pipe()
	go func() {
		buffer := make([]byte, 256<<10)
		for {
			timer := time.AfterFunc(archiveTimeout, func() {
				pipeWriter.CloseWithError(fmt.Errorf("no data received for %s", words.Duration(archiveTimeout)))
			})
			n, readErr := stream.Read(buffer)
			timer.Stop()

			// Pass the data on before handling readErr, since Read can return both.
			if _, err := pipeWriter.Write(buffer[:n]); err != nil {
				return // the timer fired, or the caller called stop
			}
			if readErr != nil {
				pipeWriter.CloseWithError(readErr) // io.EOF marks the end of the archive
				return
			}
		}
	}()
	return pipeReader, func() { _ = pipeReader.Close() }
}
