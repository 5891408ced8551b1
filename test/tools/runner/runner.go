package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// logDir holds the full output of each package and script.
const logDir = "build/test-logs"

// runner runs tests and scripts, and collects their results.
type runner struct {
	ctx   context.Context
	dir   string   // the module's root, absolute and without symlinks
	env   []string // the environment of every command
	tests []test   // every test in the module
	cache *cache   // the packages that have passed before; nil if caching is off
	start time.Time

	mu  sync.Mutex // guards the fields below while a batch runs
	out io.Writer
	result
}

func newRunner(ctx context.Context, dir string, out io.Writer) (*runner, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	dir, err = filepath.EvalSymlinks(dir)
	if err != nil {
		return nil, err
	}

	tests, err := findTests(os.DirFS(dir))
	if err != nil {
		return nil, err
	}

	r := &runner{ctx: ctx, dir: dir, env: os.Environ(), tests: tests, start: time.Now(), out: out}
	return r, os.MkdirAll(filepath.Join(dir, logDir), 0o755)
}

// command returns a command that runs in the module's root and is interrupted when the runner's context is done.
func (r *runner) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(r.ctx, args[0], args[1:]...)
	cmd.Dir = r.dir
	cmd.Env = slices.Clone(r.env)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // lets the command clean up
	cmd.WaitDelay = 20 * time.Second
	return cmd
}

// output runs a command and returns its standard output, trimmed.
func (r *runner) output(args ...string) (string, error) {
	cmd := r.command(args...)
	stderr := &strings.Builder{}
	cmd.Stderr = stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", strings.Join(args[:2], " "), err, stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

// execution describes a command that has finished.
type execution struct {
	output    string
	wall, cpu time.Duration // cpu includes the child processes that the command waited for
	err       error
}

var notInFileNames = regexp.MustCompile(`\W+`)

// runLogged runs a command. Its output goes to a file in logDir, where people can follow it.
func (r *runner) runLogged(name string, cmd *exec.Cmd) execution {
	base := strings.Trim(notInFileNames.ReplaceAllString(name, "-"), "-")
	log, err := os.Create(filepath.Join(r.dir, logDir, base+".log"))
	if err != nil {
		return execution{err: err}
	}
	defer log.Close()

	cmd.Stdout = log
	cmd.Stderr = log
	start := time.Now()
	runErr := cmd.Run()
	e := execution{wall: time.Since(start)}
	if cmd.ProcessState != nil {
		e.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}

	output, err := os.ReadFile(log.Name())
	e.output = string(output)
	e.err = errors.Join(runErr, err)
	return e
}

func (r *runner) printStatus(status, name string, e execution) {
	fmt.Fprintf(r.out, "%-8s %6.1f s %6.1f CPU-s  %s\n", status, e.wall.Seconds(), e.cpu.Seconds(), name)
}

// runScript runs a line of bash and returns its CPU time. It prints the output only if the script fails.
func (r *runner) runScript(line string) time.Duration {
	if r.ctx.Err() != nil {
		return 0
	}

	fmt.Fprintln(r.out, "==", line)
	e := r.runLogged(line, r.command("bash", "-c", line))
	status := "ok"
	if e.err != nil {
		status = "FAIL"
		fmt.Fprint(r.out, e.output)
		r.Failed = append(r.Failed, problem{Where: line, Why: explainExit(e.output, e.err)})
	}

	r.printStatus(status, line, e)
	return e.cpu
}
