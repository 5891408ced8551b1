package daemon

import (
	"log/slog"
	"strings"
	"testing"

	"berth/model"
	"berth/state"
)

func TestEventLines(t *testing.T) {
	const secret = "TOKEN=hunter2"

	for _, test := range []struct {
		name  string
		event model.Event
		want  string
	}{
		{
			name:  "a GPU fault has its serial number and message",
			event: model.Event{Type: "device.unhealthy", Object: "GPU-0", Serials: []string{"132"}, Message: "it is\nlost"},
			want:  `type=device.unhealthy object=GPU-0 serial=132 message="it is\nlost"`,
		},
		{
			name: "a run's output stays out",
			event: model.Event{Type: "run.failed", Run: "r1", Reason: "exited", Message: secret,
				Notification: &model.Notification{Text: secret}},
			want: "type=run.failed reason=exited run=r1",
		},
		{
			name:  "a new type of an instance's events has no message",
			event: model.Event{Type: "instance.new", Instance: "i1", InstanceName: "train", Message: secret},
			want:  "type=instance.new instance=train",
		},
		{
			name:  "a safe message stays",
			event: model.Event{Type: "run.lost", Run: "r1", Message: "node rebooted"},
			want:  `type=run.lost run=r1 message="node rebooted"`,
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			var log strings.Builder
			d := &Daemon{config: Config{Log: slog.New(slog.NewTextHandler(&log, nil))}}

			d.logEvents([]state.EventRecord{{Event: test.event}})

			want := "level=INFO msg=event component=events " + test.want + "\n"
			if got := log.String(); got != want {
				t.Errorf("got  %swant %s", got, want)
			}
		})
	}
}
