package samples

import (
	"os"
	"time"
)

// writes is what the latest measurement of a run has seen of its files and its log.
type writes struct {
	fileBytes int64     // runtime.Usage.Written
	logTime   time.Time // modification time of the log
	at        time.Time // of the latest measurement that saw a write; zero if there was none
}

// noteWrites records whether a run has written to a file or to its log since its previous measurement.
func (m *Meter) noteWrites(run string, fileBytes int64) {
	// The size of a log says nothing, because it shrinks when the log is rotated.
	current := writes{fileBytes: fileBytes}
	if info, err := os.Stat(m.cfg.LogPath(run)); err == nil {
		current.logTime = info.ModTime()
	}

	if stored, measured := m.writes.Load(run); measured {
		earlier := stored.(writes)
		current.at = earlier.at
		if current.fileBytes > earlier.fileBytes || !current.logTime.Equal(earlier.logTime) {
			current.at = time.Now()
		}
	}
	m.writes.Store(run, current)
}

// LastWrite returns when a running container was last seen to write to a file or to its log, or the zero time.
func (m *Meter) LastWrite(run string) time.Time {
	stored, measured := m.writes.Load(run)
	if !measured {
		return time.Time{}
	}
	return stored.(writes).at
}
