package cluster

import (
	"context"
	"fmt"
	"io"
	"log/slog"

	"github.com/hashicorp/go-hclog"
)

func raftLogger(log *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Level: hclog.Off, Output: io.Discard})
	l.RegisterSink(slogSink{log})
	return l
}

type slogSink struct{ log *slog.Logger }

// missingEntry is a warning of a follower that lacks an entry, which is normal: the leader announces commits in extra
// messages (sendCommitIndex), which can arrive before the entry itself.
const missingEntry = "failed to get previous log"

// Accept logs warnings of Raft as info and info lines as debug; errors stay errors. Raft's info
// lines are only for debugging Raft, and Raft warns of every election, even the first election
// of a single server.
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
		attrs = append(attrs, slog.String(fmt.Sprint(args[i]), formatValue(args[i+1])))
	}
	s.log.LogAttrs(context.Background(), slogLevel, msg, attrs...)
}

// formatValue formats a value at once: Raft passes pointers to values that it changes later.
func formatValue(v any) string {
	if f, ok := v.(hclog.Format); ok && len(f) > 0 {
		return fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
	}
	return fmt.Sprint(v)
}
