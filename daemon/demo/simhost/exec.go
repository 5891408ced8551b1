package simhost

import (
	"context"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"berth/guest/terminal"
	"berth/model"
	"berth/model/process"
)

// Exec implements [model.NodeService] with a simulated shell. Exec starts no process.
func (h *Host) Exec(ctx context.Context, run string, spec process.ExecSpec, streams process.ExecStreams) (code int, err error) {
	c, ok := h.container(run)
	switch {
	case spec.SSH:
		return 0, model.Errorf(model.CodeConflict, "SSH isn't available in the demo").Advise("Use `berth shell NAME` instead")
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
		return 0, h.runKeptTerminal(ctx, &c, spec, streams)
	}

	args, interactive := unwrapShell(spec.Command)
	if interactive {
		return 0, h.runShell(ctx, &c, spec.Size, streams)
	}

	output, code := h.runCommand(&c, args)
	if spec.Terminal {
		output = strings.ReplaceAll(output, "\n", "\r\n")
	}

	_, err = io.WriteString(streams.Stdout, output)
	return code, err
}

// unwrapShell returns the words of LINE for "sh -c LINE", and any other program as it is. A shell without -c and an empty
// command are interactive.
func unwrapShell(command []string) (args []string, interactive bool) {
	shells := []string{path.Base(process.HelperPath), "sh", "bash"}
	if len(command) > 0 && !slices.Contains(shells, path.Base(command[0])) {
		return command, false
	}
	if i := slices.Index(command, "-c"); i >= 0 && i+1 < len(command) {
		return strings.Fields(command[i+1]), false
	}
	return nil, true
}

// runKeptTerminal simulates a terminal of the web page, with the marks that package terminal writes into the output. A
// real terminal keeps its shell between connections; here each connection gets a new shell.
func (h *Host) runKeptTerminal(ctx context.Context, c *container, spec process.ExecSpec, streams process.ExecStreams) error {
	defer fmt.Fprintf(streams.Stdout, "%s", terminal.Mark("ended;0"))
	if isOrderToEnd := len(spec.Command) == 3; isOrderToEnd { // "berth-helper terminal NAME" without a command
		return nil
	}
	fmt.Fprintf(streams.Stdout, "%s", terminal.Mark("replayed")) // there is no earlier output
	return h.runShell(ctx, c, spec.Size, streams)
}
