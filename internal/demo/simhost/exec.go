package simhost

import (
	"context"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"berth/model"
	"berth/model/process"
)

// Exec implements [model.NodeService] with a simulated shell. Exec starts no process.
func (h *Host) Exec(ctx context.Context, run string, spec process.ExecSpec, streams process.ExecStreams) (code int, err error) {
	c, ok := h.container(run)
	switch {
	case spec.SSH:
		return 0, model.Errorf(model.CodeConflict, "the simulated containers of the demo have no SSH server: use berth shell NAME")
	case !ok:
		return 0, model.Errorf(model.CodeConflict, "run %s has no container", run)
	}
	if streams.Stdin == nil {
		streams.Stdin = strings.NewReader("")
	}
	if streams.Stdout == nil {
		streams.Stdout = io.Discard
	}
	if spec.IsKeptTerminal() {
		return h.runKeptTerminal(ctx, &c, spec, streams)
	}
	args := spec.Command
	isShell := len(args) == 0 || slices.Contains([]string{path.Base(process.HelperPath), "sh", "bash"}, path.Base(args[0]))
	if i := slices.Index(args, "-c"); isShell && i >= 0 && i+1 < len(args) {
		args, isShell = strings.Fields(args[i+1]), false
	}
	if isShell {
		return h.runShell(ctx, &c, spec.Size, streams)
	}
	output, code := h.runCommand(&c, args)
	if spec.Terminal {
		output = strings.ReplaceAll(output, "\n", "\r\n")
	}
	_, err = io.WriteString(streams.Stdout, output)
	return code, err
}

// runKeptTerminal sends the marks of a terminal that outlives its connection. Each connection gets a new shell, though.
func (h *Host) runKeptTerminal(ctx context.Context, c *container, spec process.ExecSpec, streams process.ExecStreams) (code int, err error) {
	if hasCommand := len(spec.Command) > 3; hasCommand {
		fmt.Fprint(streams.Stdout, "\x1b]7180;replayed\a")
		code, err = h.runShell(ctx, c, spec.Size, streams)
	}
	fmt.Fprintf(streams.Stdout, "\x1b]7180;ended;%d\a", code)
	return code, err
}
