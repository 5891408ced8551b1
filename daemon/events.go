package daemon

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"

	"berth/state"
)

// typesWithSafeMessage are the event types of instances and runs whose messages are logged. The messages of other types
// can quote a command, a variable or a container's output, and so contain secrets.
var typesWithSafeMessage = []string{
	"instance.created", "instance.deleted", "instance.ends_soon",
	"run.assigned", "run.ends_soon", "run.lost",
}

// logEvents writes one log line for each event. The log is the only history beyond the events that the state keeps, so
// the lines go straight to the handler, whatever the log level is.
func (d *Daemon) logEvents(events []state.EventRecord) {
	handler := d.logOf("events").Handler()
	for i := range events {
		// A log that can't be written leaves no place to report the error.
		_ = handler.Handle(context.Background(), eventLine(&events[i]))
	}
}

// eventLine returns the log line for an event. It has the event's time, because a server may apply an entry much later.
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
