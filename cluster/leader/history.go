package leader

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"berth/internal/durablefile"
	"berth/internal/message"
	"berth/model"
	"berth/state"
)

const (
	maxRunsPerEntry   = 500
	maxAuditsPerEntry = 4 * maxRunsPerEntry // a run has a few audit records
	// maxAudits is the largest number of audit records in the state. A record takes about half a KiB.
	maxAudits = 500_000
	// checkInterval is the longest pause between two calls of RunOnce.
	checkInterval = time.Hour
	// exportRetry is the pause after a failed export.
	exportRetry = 10 * time.Minute
)

// HistoryConfig says how long the state has ended runs and audit records, and where
// they are exported to before their deletion. An empty path: no export.
type HistoryConfig struct {
	Retention    time.Duration
	LedgerExport string // file for the ledger entries of deleted runs, as JSON lines
	AuditExport  string // file for deleted audit records, as JSON lines
}

// history deletes old runs and audit records from the state. While the export fails, nothing is deleted.
type history struct {
	HistoryConfig
	log       *slog.Logger
	exportErr atomic.Pointer[error] // of the last export in this term; nil: the export worked
	changed   chan HistoryConfig    // has the latest configuration that Run hasn't read yet
}

// Run works until ctx ends, which is no error.
func (h *history) Run(ctx context.Context, cluster proposer) error {
	defer h.exportErr.Store(nil) // from now on the next leader reports its exports
	return repeat(ctx, func() error {
		select {
		case h.HistoryConfig = <-h.changed: // while this server didn't lead
		default:
		}

		next, err := h.RunOnce(ctx, cluster)
		if err != nil {
			return err
		}

		select {
		case h.HistoryConfig = <-h.changed:
		case <-time.After(next):
		case <-ctx.Done():
		}
		return nil
	})
}

// RunOnce exports and deletes what is older than the retention or exceeds a limit, and returns the time
// until the next call. The export is on the disk before the deletion is proposed: after
// a crash in between, the same rows are exported again.
func (h *history) RunOnce(ctx context.Context, cluster proposer) (next time.Duration, err error) {
	view := cluster.View()
	now := cluster.Now()
	next = min((model.DayOf(now) + 1).Start().Sub(now), checkInterval)
	runs, before := h.expiredRuns(view, now)
	excess := excessRuns(view, before)
	audits := expiredAudits(view, before, maxAudits)
	if len(runs)+len(excess)+len(audits) == 0 {
		h.exportErr.Store(nil)
		return next, nil
	}

	var rows []*model.LedgerEntry
	for _, run := range slices.Concat(runs, excess) {
		rows = slices.AppendSeq(rows, view.Costs(view.At()).RunLedger(run))
	}

	if err := errors.Join(appendRows("history.export", h.LedgerExport, rows), appendRows("history.audit_export", h.AuditExport, audits)); err != nil {
		h.exportErr.Store(&err)
		h.log.Error("failed to export history; pruning is paused until an export succeeds",
			"runs", len(runs)+len(excess), "audit_records", len(audits), "error", err)
		return exportRetry, nil
	}

	h.exportErr.Store(nil)
	fold := &state.FoldHistory{Before: before.UnixMicro(), Runs: runs, Excess: excess}
	if len(audits) > 0 {
		fold.Audits = audits[len(audits)-1].Number
	}
	if err := cluster.Propose(ctx, fold); err != nil {
		return 0, fmt.Errorf("prune runs that finished before %s: %w", before.Format(time.RFC3339), err)
	}

	h.log.Info("pruned old history", "runs", len(runs), "excess_runs", len(excess), "rows", len(rows), "audit_records", len(audits), "before", before)
	if len(runs) == maxRunsPerEntry || len(excess) == maxRunsPerEntry || len(audits) == maxAuditsPerEntry {
		next = 0
	}
	return next, nil
}

// expiredRuns returns the runs that the next entry deletes, and the time before which
// all of them ended. If the time of the latest log entry is earlier than now, the retention counts back from that time.
// Otherwise the state could refuse to delete runs that are already exported.
func (h *history) expiredRuns(view state.View, now time.Time) (runs []string, before time.Time) {
	if at := view.At(); at.Before(now) {
		now = at
	}
	before = now.Add(-h.Retention).Truncate(time.Microsecond)
	for r := range view.FoldableRuns(before) {
		if runs = append(runs, r.ID); len(runs) == maxRunsPerEntry {
			break
		}
	}
	return runs, before
}

// excessRuns returns the runs that the next entry deletes before the retention is over, because their workspace or user
// has too many runs in the state (see View.ExcessRuns).
func excessRuns(view state.View, before time.Time) (excess []string) {
	for r := range view.ExcessRuns() {
		if r.Times.Ended.Before(before) {
			continue // one of expiredRuns
		}
		if excess = append(excess, r.ID); len(excess) == maxRunsPerEntry {
			break
		}
	}
	return excess
}

// expiredAudits returns the audit records that the next entry deletes: the records from before a time, and the oldest
// records if the state has more than maxRecords. The state keeps the latest record, whatever its age.
func expiredAudits(view state.View, before time.Time, maxRecords uint64) (expired []*model.AuditRecord) {
	excess := uint64(0) // records up to this number exceed maxRecords
	for last := range view.AuditsBefore(math.MaxUint64) {
		excess = max(last.Number, maxRecords) - maxRecords
		break
	}

	// A record is added only when the next record is seen, so the latest record is never added.
	var previous *model.AuditRecord
	for r := range view.Audits(0) {
		if previous != nil {
			expired = append(expired, previous)
		}
		previous = r
		kept := !r.At.Before(before) && r.Number > excess
		if kept || len(expired) == maxAuditsPerEntry {
			break
		}
	}
	return expired
}

// appendRows appends rows as JSON lines to the file that a configuration key names.
func appendRows[T any](key, path string, rows []T) error {
	if path == "" || len(rows) == 0 {
		return nil
	}

	var text bytes.Buffer
	lines := json.NewEncoder(&text)
	for _, row := range rows {
		if err := lines.Encode(row); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}

	if err := appendLines(path, text.Bytes()); err != nil {
		return message.Errorf("%s: %w", key, err).Advise("Check that the directory exists and the disk isn't full")
	}
	return nil
}

// appendLines returns once the lines are on the disk. After an error the file has its
// old length. An unfinished line, left by a crash, gets a line break and stays.
func appendLines(path string, text []byte) (err error) {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600) // #nosec G304 -- the operator names the file
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()

	size, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}

	last := []byte{'\n'}
	if size > 0 {
		if _, err := file.ReadAt(last, size-1); err != nil {
			return err
		}
	}

	if last[0] != '\n' {
		text = slices.Insert(text, 0, '\n')
	}

	_, err = file.Write(text)
	if err == nil {
		err = file.Sync()
	}
	if err != nil {
		return errors.Join(err, file.Truncate(size))
	}
	return durablefile.SyncFolder(filepath.Dir(path))
}
