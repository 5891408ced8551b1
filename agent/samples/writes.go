package samples

import (
	"os"
	"time"
)

// writeState is the state of a run's files and log as of its latest measurement. Comparing two of them shows whether
// the run has written anything in between.
type writeState struct {
	fileBytes int64     // total bytes written to files, from runtime.Usage.Written
	logTime   time.Time // the log's modification time
	lastWrite time.Time // when a measurement last saw a write, or zero if none has
}

// noteWrites records whether a run has written to a file or to its log since its previous measurement.
func (m *Meter) noteWrites(run string, fileBytes int64) {
	// Use the log's modification time rather than its size, which shrinks when the log is rotated.
	current := writeState{fileBytes: fileBytes}
	if info, err := os.Stat(m.cfg.LogPath(run)); err == nil {
		current.logTime = info.ModTime()
	}

	if stored, measured := m.writes.Load(run); measured {
		earlier := stored.(writeState)
		current.lastWrite = earlier.lastWrite
		if current.fileBytes > earlier.fileBytes || !current.logTime.Equal(earlier.logTime) {
			current.lastWrite = time.Now()
		}
	}
	m.writes.Store(run, current)
}

// LastWrite returns when a running container was last seen writing to a file or its log, or the zero time if never.
func (m *Meter) LastWrite(run string) time.Time {
	stored, measured := m.writes.Load(run)
	if !measured {
		return time.Time{}
	}
	return stored.(writeState).lastWrite
}
