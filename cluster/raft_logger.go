package cluster

import (
	"context"
	"fmt"
	"io"
	"log/slog"

	"github.com/hashicorp/go-hclog"
)

// raftLogger returns a logger for Raft that writes to log.
func raftLogger(log *slog.Logger) hclog.Logger {
	// Turn off the logger's own output. The sink receives every message regardless.
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Level: hclog.Off, Output: io.Discard})
	l.RegisterSink(slogSink{log})
	return l
}

// slogSink is an hclog sink that forwards to a slog.Logger.
type slogSink struct{ log *slog.Logger }

// missingEntry is the warning that a follower logs when it doesn't have an entry yet. That's normal here, because
// sendCommitIndex's messages can arrive before the entry itself.
const missingEntry = "failed to get previous log"

// Accept logs Raft's errors as errors, its warnings at info level, and everything else at debug level. The levels are
// lowered because Raft warns about every election, even a lone server's first, and its info lines only help with
// debugging Raft itself.
func (s slogSink) Accept(name string, level hclog.Level, msg string, args ...any) {
	slogLevel := slog.LevelDebug
	switch {
	case level == hclog.Warn && msg != missingEntry:
		slogLevel = slog.LevelInfo
	case level == hclog.Error:
		slogLevel = slog.LevelError
	}

	if !s.log.Enabled(context.Background(), slogLevel) {
		return
	}

	attrs := []slog.Attr{slog.String("from", name)}
	for i := 0; i+1 < len(args); i += 2 {
		key := fmt.Sprint(args[i])
		attrs = append(attrs, slog.String(key, formatValue(args[i+1])))
	}
	s.log.LogAttrs(context.Background(), slogLevel, msg, attrs...)
}

// formatValue formats v right away, because Raft passes pointers to values that it changes later.
func formatValue(v any) string {
	if f, ok := v.(hclog.Format); ok && len(f) > 0 {
		return fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
	}
	return fmt.Sprint(v)
}
