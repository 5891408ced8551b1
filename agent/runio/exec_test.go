package runio

import (
	"testing"

	"berth/model"
	"berth/model/process"
)

func TestSSHHasNeitherCommandNorTerminal(t *testing.T) {
	for _, spec := range []process.ExecSpec{{SSH: true, Terminal: true}, {SSH: true, Command: []string{"sh"}}} {
		if _, err := New(Config{}).Exec(t.Context(), "run-1", spec, process.ExecStreams{}); model.CodeOf(err) != model.CodeInvalid {
			t.Errorf("%+v: %v", spec, err)
		}
	}
}
