package simrack

import (
	"path/filepath"
	"testing"
	"time"

	"berth/cluster/leader"
)

// berth status says why old history stays in the state while the directory of its export is missing.
func TestFailedExportOfHistory(t *testing.T) {
	history := leader.HistoryConfig{Retention: time.Second, AuditExport: filepath.Join(t.TempDir(), "missing", "audit.jsonl")}
	Run(t, Config{Servers: 1, History: history}, func(t *testing.T, r *Rack) {
		h := r.Hosts[0]
		createWorkspace(h, "old")
		time.Sleep(2 * history.Retention)
		createWorkspace(h, "new") // the latest audit record is never exported
		h.Stop()
		h.Start() // a new leader exports at once, otherwise within an hour
		h.Await(`"history_kept".*missing/audit.jsonl`, "status", "-o", "json")
	})
}
