package daemon

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"

	"berth/state"
)

// typesWithSafeMessage lists the instance and run events whose messages are safe to log. Other messages can quote a
// command, a variable or a container's output, any of which may contain secrets.
var typesWithSafeMessage = []string{
	"instance.created", "instance.deleted", "instance.ends_soon",
	"run.assigned", "run.ends_soon", "run.lost",
}

// logEvents writes one log line per event. The cluster state eventually drops old events, which leaves the log as the
// only record of them. So these lines go straight to the handler, and are written regardless of the log level.
func (d *Daemon) logEvents(events []state.EventRecord) {
	handler := d.componentLog("events").Handler()
	for i := range events {
		// If the log can't be written, there's nowhere to report that.
		_ = handler.Handle(context.Background(), eventLine(&events[i]))
	}
}

// eventLine returns the log line for an event. The line carries the event's own time, because a server may apply the
// Raft log entry that caused the event much later.
func eventLine(e *state.EventRecord) slog.Record {
	line := slog.NewRecord(e.At, slog.LevelInfo, "event", 0)
	add := func(key, value string) {
		if value != "" {
			line.AddAttrs(slog.String(key, value))
		}
	}

	add("id", e.ID)
	add("type", e.Type)
	add("reason", e.Reason)
	add("instance", e.InstanceName)
	add("user", cmp.Or(e.User, e.Owner))
	add("workspace", e.WorkspaceName)
	add("node", e.NodeName)
	add("run", e.Run)
	add("object", e.Object)
	add("serial", strings.Join(e.Serials, ","))
	add("principal", e.Principal)

	if e.ExitCode != nil {
		line.AddAttrs(slog.Int("exit_code", *e.ExitCode))
	}
	if e.OOM {
		line.AddAttrs(slog.Bool("oom_killed", true))
	}

	aboutWorkload := e.Instance != "" || e.Run != ""
	if !aboutWorkload || slices.Contains(typesWithSafeMessage, e.Type) {
		add("message", e.Message)
	}
	return line
}
