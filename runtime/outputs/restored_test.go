package outputs

import (
	"encoding/json"
	"os"
	"testing"
	"time"
)

func TestFilesFromTheSetupAreNotResults(t *testing.T) {
	v := newVolume(t)
	v.begin("")

	restoredAt := time.Now()
	for _, name := range []string{"uv.lock", "lab.egg-info/SOURCES.txt", "edited", "moved"} {
		v.write("data/p/" + name)
		v.must(os.Chtimes(v.path("data/p/"+name), restoredAt, restoredAt))
	}
	record, err := json.Marshal(restoration{RestoredAt: restoredAt})
	v.must(err)
	v.must(os.WriteFile(v.path(restoreRecord), record, 0o644))

	nextFileTime()
	v.write("data/p/edited", "data/p/model.pt")
	v.must(os.Rename(v.path("data/p/moved"), v.path("data/p/kept")))

	v.link()
	v.wantResults("edited kept model.pt")
}

// A job that changes the record's ctime, as chown -R does, must not hide its own files.
func TestChangedRestoreRecordHidesNothing(t *testing.T) {
	v := newVolume(t)
	v.begin("")

	record, err := json.Marshal(restoration{RestoredAt: time.Unix(1, 0)})
	v.must(err)
	v.write("data/p/model.pt")
	v.must(os.WriteFile(v.path(restoreRecord), record, 0o644))

	v.link()
	v.wantResults("model.pt")
}
