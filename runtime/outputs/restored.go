package outputs

import (
	"encoding/json"
	"io/fs"
	"time"

	"berth/runtime"
	"berth/runtime/tenantfiles"
)

// If a job's image comes from a setup, its container starts by copying the files that the setup built to the volume
// (see guest/setup). That's after Begin, so the copies look new, but they aren't the job's work.

// restoreRecord is the JSON file that a container writes once it has restored a setup's files.
const restoreRecord = runtime.DiskData + "/.berth-setup.json"

// restoration describes the restore of a setup's files. The zero value matches no file.
type restoration struct {
	// RestoredAt is the modification time of every restored file, to the nanosecond.
	RestoredAt time.Time

	endedAt time.Time // when the record last changed
}

// readRestoration reads the restore record on the volume. If that's missing or invalid, the setup's files count as the
// job's, which loses nothing.
func (v *volume) readRestoration() restoration {
	info, err := v.root.Lstat(restoreRecord)
	if err != nil {
		return restoration{}
	}
	data, err := tenantfiles.ReadFile(v.dir, restoreRecord, maxRecordBytes)
	if err != nil {
		return restoration{}
	}

	r := restoration{endedAt: changedAt(info)}
	if err := json.Unmarshal(data, &r); err != nil {
		return restoration{}
	}
	return r
}

// wrote reports whether a file is still as it was restored. Writing to it changes its modification time. A file that
// the job has moved, or copied with cp -p, keeps that time but has a later ctime.
func (r restoration) wrote(info fs.FileInfo) bool {
	return info.ModTime().Equal(r.RestoredAt) && !changedAt(info).After(r.endedAt)
}
