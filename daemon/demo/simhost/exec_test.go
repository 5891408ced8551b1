package simhost

import (
	"strings"
	"testing"

	"berth/model"
	"berth/model/process"
)

func TestExec(t *testing.T) {
	h := &Host{containers: map[string]container{"run": {name: "nb", run: &model.Run{}}}}
	const keptTerminal = process.HelperPath + " terminal one"
	for _, c := range []struct {
		command, typed, want string
		code                 int
	}{
		{command: "ls -l", want: "README.md  train.py\n"},
		{command: "cat README.md", want: "# nb"},
		{command: "cat /etc/passwd", want: "cat: /etc/passwd: no such file", code: 1},
		{command: "python", want: shellHelp, code: 127},
		{command: "bash -c pwd", want: "/workspace\n"},
		{command: "bash", typed: "hostname\rexit\r", want: "\r\nnb\r\n"},
		{command: keptTerminal + " sh", want: "replayed\a" + shellHelp},
		{command: keptTerminal, want: "ended;0"},
	} {
		var output strings.Builder
		streams := process.ExecStreams{Stdin: strings.NewReader(c.typed), Stdout: &output}
		code, err := h.Exec(t.Context(), "run", process.ExecSpec{Command: strings.Fields(c.command)}, streams)
		if err != nil || code != c.code || !strings.Contains(output.String(), c.want) {
			t.Errorf("%s: code %d, %v, output %q", c.command, code, err, &output)
		}
	}
}
