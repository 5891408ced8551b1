package main

import (
	"io"
	"log/slog"

	"berth/daemon/config"
)

// newLog returns a logger that writes one line per message to w, in the configured format (key=value text or JSON).
func newLog(c config.Config, w io.Writer) *slog.Logger {
	return newLogWithLevel(c, c.SlogLevel(), w)
}

// newLogWithLevel is like newLog, but ignores c's log level. Pass a *slog.LevelVar to change the level later.
func newLogWithLevel(c config.Config, level slog.Leveler, w io.Writer) *slog.Logger {
	options := &slog.HandlerOptions{
		Level: level,
		ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
			// Rename the timestamp and convert it to UTC. Check the value's kind as well as the key, because the Raft
			// library logs a duration under the same key, "time".
			if len(groups) == 0 && a.Key == slog.TimeKey && a.Value.Kind() == slog.KindTime {
				a.Key = "ts"
				a.Value = slog.TimeValue(a.Value.Time().UTC())
			}
			return a
		},
	}

	if c.LogFormat == "json" {
		return slog.New(slog.NewJSONHandler(w, options))
	}
	return slog.New(slog.NewTextHandler(w, options))
}
