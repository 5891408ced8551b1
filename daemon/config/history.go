package config

import (
	"fmt"
	"path/filepath"
	"time"

	"berth/cluster/leader"
)

// History configures when the records of finished runs are deleted from the cluster's state, along with their entries
// in the usage ledger. Daily usage totals are always kept.
type History struct {
	KeepDays    int64  `toml:"keep_days" reload:"true" help:"days to keep finished runs, their ledger entries and audit records"`
	Export      string `toml:"export" reload:"true" help:"file to export ledger entries to (JSON lines) before they're deleted (empty to disable)"`
	AuditExport string `toml:"audit_export" reload:"true" help:"file to export audit records to (JSON lines) before they're deleted (empty to disable)"`
}

func (h *History) validate() error {
	switch {
	case h.KeepDays < 1 || h.KeepDays > 3650:
		return fmt.Errorf("config: history.keep_days must be between 1 and 3650 (got %d)", h.KeepDays)
	case h.Export != "" && !filepath.IsAbs(h.Export):
		return fmt.Errorf(
			"config: history.export must be an absolute file path, e.g. /var/lib/berth/ledger.jsonl (got %q)",
			h.Export)
	case h.AuditExport != "" && (!filepath.IsAbs(h.AuditExport) || h.AuditExport == h.Export):
		return fmt.Errorf(
			"config: history.audit_export must be an absolute file path different from history.export (got %q)",
			h.AuditExport)
	}
	return nil
}

// LeaderConfig returns the settings in the form that the leader uses.
func (h *History) LeaderConfig() leader.HistoryConfig {
	return leader.HistoryConfig{
		Retention:    time.Duration(h.KeepDays) * 24 * time.Hour,
		LedgerExport: h.Export,
		AuditExport:  h.AuditExport,
	}
}
