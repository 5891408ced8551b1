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

// Exec implements [model.NodeService] with a simulated shell. It never starts a real process.
func (h *Host) Exec(
	ctx context.Context, run string, spec process.ExecSpec, streams process.ExecStreams,
) (code int, err error) {
	if spec.SSH {
		return 0, model.Errorf(model.CodeConflict, "SSH isn't available in the demo").
			Advise("Use `berth shell NAME` instead")
	}
	c, ok := h.container(run)
	if !ok {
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

// unwrapShell returns the arguments to simulate for command. For "sh -c LINE", they're the words of LINE. A command
// that isn't a shell is returned unchanged. An empty command, or a shell without -c, asks for an interactive shell.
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

// runKeptTerminal simulates a terminal in the web UI. A real one is "kept", meaning that its shell survives between
// connections, but here each connection starts a new shell. The output includes the marks (escape sequences) that tell
// the web UI when earlier output has been replayed and when the shell has ended.
func (h *Host) runKeptTerminal(
	ctx context.Context, c *container, spec process.ExecSpec, streams process.ExecStreams,
) error {
	defer fmt.Fprintf(streams.Stdout, "%s", terminal.Mark("ended;0"))

	// "berth-helper terminal NAME" with no command is a request to close the terminal.
	if len(spec.Command) == 3 {
		return nil
	}

	fmt.Fprintf(streams.Stdout, "%s", terminal.Mark("replayed")) // there is no earlier output to replay
	return h.runShell(ctx, c, spec.Size, streams)
}
