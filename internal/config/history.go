package config

import (
	"cmp"
	"fmt"
	"path/filepath"
	"time"

	"berth/cluster/leader"
)

// History configures the deletion of ended runs from the state. Daily sums of usage stay.
type History struct {
	KeepDays    int64  `toml:"keep_days" reload:"true" help:"days after which ended runs, their ledger entries and audit records are deleted from the state"`
	Export      string `toml:"export" reload:"true" help:"file that gets the ledger entries of old runs as JSON lines before their deletion; empty: none"`
	AuditExport string `toml:"audit_export" reload:"true" help:"file that gets old audit records as JSON lines before their deletion; empty: none"`
	EventsDir   string `toml:"events_dir" help:"directory in which this server writes all events as JSON lines, for Loki or Elastic; default: events in data_dir"`
}

func (c *Config) EventsDir() string {
	return cmp.Or(c.History.EventsDir, filepath.Join(c.DataDir, "events"))
}

func (h *History) validate() error {
	switch {
	case h.KeepDays < 1 || h.KeepDays > 3650:
		return fmt.Errorf("config: history.keep_days %d: want 1 to 3650", h.KeepDays)
	case h.Export != "" && !filepath.IsAbs(h.Export):
		return fmt.Errorf("config: history.export %q: want the absolute path of a file, such as /var/lib/berth/ledger.jsonl", h.Export)
	case h.AuditExport != "" && (!filepath.IsAbs(h.AuditExport) || h.AuditExport == h.Export):
		return fmt.Errorf("config: history.audit_export %q: "+
			"want the absolute path of another file than history.export, such as /var/lib/berth/audit.jsonl", h.AuditExport)
	case h.EventsDir != "" && !filepath.IsAbs(h.EventsDir):
		return fmt.Errorf("config: history.events_dir %q: want the absolute path of a directory, such as /var/log/berth", h.EventsDir)
	}
	return nil
}

func (h *History) LeaderConfig() leader.HistoryConfig {
	return leader.HistoryConfig{Retention: time.Duration(h.KeepDays) * 24 * time.Hour, LedgerExport: h.Export, AuditExport: h.AuditExport}
}
