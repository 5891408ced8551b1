package simhost

import (
	"bufio"
	"context"
	"fmt"
	"html"
	"io"
	"net"
	"net/http"
	"path"
	"slices"
	"strings"

	"golang.org/x/term"

	"berth/gpu"
	"berth/model"
	"berth/model/process"
)

const shellHelp = "This is a demo, so no program runs. The simulated shell knows: cat, echo, exit, hostname, ls, nvidia-smi, pwd"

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

// runShell reads commands until the input or ctx ends.
func (h *Host) runShell(ctx context.Context, c *container, size process.TerminalSize, streams process.ExecStreams) (code int, err error) {
	input, typed := io.Pipe() // a read from Stdin can't be interrupted
	defer func() { _ = input.Close() }()
	terminal := term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{input, streams.Stdout}, fmt.Sprintf("%s:%s$ ", c.name, c.dataDir()))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		_, err := io.Copy(typed, streams.Stdin)
		typed.CloseWithError(err)
	}()
	go func() {
		defer func() { _ = typed.Close() }()
		for ctx.Err() == nil {
			if size.Columns > 0 {
				_ = terminal.SetSize(int(size.Columns), int(size.Rows)) // the next write fails too
			}
			select {
			case size = <-streams.Resize:
			case <-ctx.Done():
			}
		}
	}()
	for output := shellHelp + "\n"; ; {
		if _, err := io.WriteString(terminal, output); err != nil {
			return 0, err
		}
		line, err := terminal.ReadLine()
		if err != nil || strings.TrimSpace(line) == "exit" {
			return 0, ctx.Err()
		}
		output, _ = h.runCommand(c, strings.Fields(line))
	}
}

func (h *Host) runCommand(c *container, args []string) (output string, code int) {
	if len(args) == 0 {
		return "", 0
	}
	all, name := h.filesOf(c), c.dataDir()
	if last := args[len(args)-1]; path.IsAbs(last) {
		name = path.Clean(last)
	} else if len(args) > 1 && !strings.HasPrefix(last, "-") {
		name = path.Join(name, last)
	}
	text, isFile := all[name]
	switch program := args[0]; {
	case program == "echo":
		return strings.Join(args[1:], " ") + "\n", 0
	case program == "hostname":
		return c.name + "\n", 0
	case program == "pwd":
		return c.dataDir() + "\n", 0
	case program == "nvidia-smi":
		return h.describeGPUs(c), 0
	case program == "cat" && isFile:
		return text, 0
	case program == "ls" && isFile:
		return name + "\n", 0
	case program == "ls" && len(all.below(name)) > 0:
		return strings.Join(all.entries(name), "  ") + "\n", 0
	case program == "ls" || program == "cat":
		return fmt.Sprintf("%s: %s: no such file\n", program, name), 1
	}
	return shellHelp + "\n", 127
}

func (h *Host) describeGPUs(c *container) string {
	text := fmt.Sprintf("GPU  %-24s %19s %5s\n", "Name (simulated)", "Memory", "Load")
	for n, index := range h.indexesOf(c) {
		v := h.measureGPU([]container{*c}, index, h.Now()).Values
		text += fmt.Sprintf("%3d  %-24s %7.0f / %5d MiB %3.0f %%\n", n, h.model.Name, v[gpu.MemoryUsed]/(1<<20), h.model.MemoryMiB, 100*v[gpu.Utilization])
	}
	return text
}

const placeholderPage = `<!doctype html><html lang="en"><meta charset="utf-8"><meta name="color-scheme" content="light dark"><title>%[1]s</title>
<body style="font: 16px system-ui; max-width: 36em; margin: 20vh auto; padding: 0 1em"><main><h1>%[1]s</h1>
<p>With real hosts, this address leads to the program on port %[2]d of the instance, such as Jupyter. The demo runs no programs.</p></main>`

// Dial implements [model.NodeService]. Each port answers one HTTP request with a page that says that no program runs.
func (h *Host) Dial(_ context.Context, run string, port int) (model.Stream, error) {
	c, _ := h.container(run)
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		if _, err := http.ReadRequest(bufio.NewReader(server)); err == nil {
			page := fmt.Sprintf(placeholderPage, html.EscapeString(c.name), port)
			fmt.Fprintf(server, "HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s", len(page), page)
		}
	}()
	return pipe{client}, nil
}

// pipe is a [model.Stream] whose other end needs no end of its input.
type pipe struct{ net.Conn }

func (pipe) CloseWrite() error { return nil }
