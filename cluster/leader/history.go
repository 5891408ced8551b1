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
	// maxRunsPerEntry and maxAuditsPerEntry limit how much one Raft log entry deletes.
	maxRunsPerEntry   = 500
	maxAuditsPerEntry = 4 * maxRunsPerEntry // each run has a few audit records
	// maxAudits is the most audit records that the state keeps. Each takes about 0.5 KiB.
	maxAudits = 500_000
	// checkInterval is the longest wait between calls to RunOnce.
	checkInterval = time.Hour
	// exportRetry is how long to wait after a failed export.
	exportRetry = 10 * time.Minute
)

// HistoryConfig says how long the state keeps finished runs and audit records, and where to export them before
// they're deleted. An empty path disables that export.
type HistoryConfig struct {
	Retention    time.Duration
	LedgerExport string // file for the ledger entries of deleted runs, as JSON lines
	AuditExport  string // file for deleted audit records, as JSON lines
}

// history is the leader's loop that prunes finished runs and old audit records from the replicated state. It first
// exports them to files (for a run, its entries in the billing ledger). It deletes nothing while exports are failing,
// because the export is the only copy that remains.
type history struct {
	HistoryConfig
	log *slog.Logger
	// exportErr is the error from the last export in this term, or nil if it succeeded.
	exportErr atomic.Pointer[error]
	// changed holds the latest configuration until Run picks it up.
	changed chan HistoryConfig
}

// Run prunes history until ctx is done, and then returns nil.
func (h *history) Run(ctx context.Context, cluster proposer) error {
	defer h.exportErr.Store(nil) // reporting export errors is now up to the next leader

	return repeat(ctx, func() error {
		// The configuration may have changed while this server wasn't the leader.
		select {
		case h.HistoryConfig = <-h.changed:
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

// RunOnce exports and then deletes whatever is past the retention period or over a limit. It returns the time until
// it should be called again.
//
// The export reaches the disk before the deletion is proposed, so a crash in between loses nothing. The same rows are
// just exported again.
func (h *history) RunOnce(ctx context.Context, cluster proposer) (next time.Duration, err error) {
	view := cluster.View()
	now := cluster.Now()
	midnight := (model.DayOf(now) + 1).Start()
	next = min(midnight.Sub(now), checkInterval)

	runs, cutoff := h.expiredRuns(view, now)
	excess := excessRuns(view, cutoff)
	audits := expiredAudits(view, cutoff, maxAudits)
	if len(runs)+len(excess)+len(audits) == 0 {
		h.exportErr.Store(nil)
		return next, nil
	}

	var rows []*model.LedgerEntry
	for _, run := range slices.Concat(runs, excess) {
		ledger := view.Costs(view.At()).RunLedger(run)
		rows = slices.AppendSeq(rows, ledger)
	}

	// Try both exports, so that the error covers both files.
	ledgerErr := appendRows("history.export", h.LedgerExport, rows)
	auditErr := appendRows("history.audit_export", h.AuditExport, audits)
	if err := errors.Join(ledgerErr, auditErr); err != nil {
		h.exportErr.Store(&err)
		h.log.Error("failed to export history; pruning is paused until an export succeeds",
			"runs", len(runs)+len(excess), "audit_records", len(audits), "error", err)
		return exportRetry, nil
	}
	h.exportErr.Store(nil)

	// FoldHistory deletes the details, but keeps their totals.
	fold := &state.FoldHistory{Before: cutoff.UnixMicro(), Runs: runs, Excess: excess}
	if len(audits) > 0 {
		fold.Audits = audits[len(audits)-1].Number // the last record to delete
	}
	if err := cluster.Propose(ctx, fold); err != nil {
		return 0, fmt.Errorf("prune runs that finished before %s: %w", cutoff.Format(time.RFC3339), err)
	}

	h.log.Info("pruned old history",
		"runs", len(runs), "excess_runs", len(excess), "rows", len(rows), "audit_records", len(audits),
		"before", cutoff)
	if len(runs) == maxRunsPerEntry || len(excess) == maxRunsPerEntry || len(audits) == maxAuditsPerEntry {
		next = 0 // the entry was full, so there may be more to delete
	}
	return next, nil
}

// expiredRuns returns the next batch of runs that are past the retention period, and the cutoff time before which
// they all ended.
func (h *history) expiredRuns(view state.View, now time.Time) (runs []string, cutoff time.Time) {
	// Count back from the latest log entry if that's earlier than now. Otherwise, the state could refuse to delete
	// runs that have already been exported.
	if at := view.At(); at.Before(now) {
		now = at
	}
	cutoff = now.Add(-h.Retention).Truncate(time.Microsecond)

	for r := range view.FoldableRuns(cutoff) {
		runs = append(runs, r.ID)
		if len(runs) == maxRunsPerEntry {
			break
		}
	}
	return runs, cutoff
}

// excessRuns returns the next batch of runs to delete before their retention period is up, because their workspace or
// user has too many runs in the state. View.ExcessRuns picks them.
func excessRuns(view state.View, cutoff time.Time) (excess []string) {
	for r := range view.ExcessRuns() {
		if r.Times.Ended.Before(cutoff) {
			continue // expiredRuns covers this one
		}
		excess = append(excess, r.ID)
		if len(excess) == maxRunsPerEntry {
			break
		}
	}
	return excess
}

// expiredAudits returns the next batch of audit records to delete: those older than cutoff, and the oldest ones if
// the state has more than maxRecords. The state always keeps the latest record, however old it is.
func expiredAudits(view state.View, cutoff time.Time, maxRecords uint64) (expired []*model.AuditRecord) {
	lastExcess := lastAuditOverLimit(view, maxRecords)

	// Each record is added only once the next one is seen, so the latest record is never added.
	var previous *model.AuditRecord
	for r := range view.Audits(0) {
		if previous != nil {
			expired = append(expired, previous)
		}
		previous = r

		keep := !r.At.Before(cutoff) && r.Number > lastExcess
		if keep || len(expired) == maxAuditsPerEntry {
			break
		}
	}
	return expired
}

// lastAuditOverLimit returns the number of the newest audit record that has to go for only maxRecords to remain, or 0
// if there is none.
func lastAuditOverLimit(view state.View, maxRecords uint64) uint64 {
	for latest := range view.AuditsBefore(math.MaxUint64) { // newest first
		if latest.Number > maxRecords {
			return latest.Number - maxRecords
		}
		break
	}
	return 0
}

// appendRows appends rows to the file at path as JSON lines. key is the file's configuration key, for error messages.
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

// appendLines appends text to a file and syncs it. If writing fails, it truncates the file back to its old length.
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

	// If a crash left an unfinished line, keep it and start on a new one.
	if size > 0 {
		last := make([]byte, 1)
		if _, err := file.ReadAt(last, size-1); err != nil {
			return err
		}
		if last[0] != '\n' {
			text = slices.Insert(text, 0, '\n')
		}
	}

	if _, err := file.Write(text); err != nil {
		return errors.Join(err, file.Truncate(size))
	}
	if err := file.Sync(); err != nil {
		return errors.Join(err, file.Truncate(size))
	}
	return durablefile.SyncDir(filepath.Dir(path))
}
