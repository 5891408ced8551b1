package main

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"strconv"

	"github.com/rogpeppe/go-internal/testscript"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/local"
)

func berthCommand(ts *testscript.TestScript, neg bool, args []string) {
	if code := runInScript(ts, args); (code != 0) != neg {
		ts.Fatalf("unexpected exit code %d", code)
	}
}

// exitsCommand runs berth and checks the exit code, as in: exits 3 get none.
func exitsCommand(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE ARGUMENT...")
	}
	if code := runInScript(ts, args[1:]); strconv.Itoa(code) != args[0] {
		ts.Fatalf("exit code %d, want %s", code, args[0])
	}
}

// runInScript runs berth and returns its exit code.
func runInScript(ts *testscript.TestScript, args []string) int {
	if !needsProcess(ts, args) {
		return runInProcess(ts, args)
	}
	err := ts.Exec("berth", args...)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode()
	}
	ts.Check(err)
	return 0
}

// needsProcess reports whether a command depends on something that local.Env doesn't cover.
func needsProcess(ts *testscript.TestScript, args []string) bool {
	hasInput := !scriptField(ts, "stdin").IsZero() || !scriptField(ts, "ttyin").IsZero()
	usesOwnExecutable := slices.Contains(args, "ssh") || slices.Contains(args, "ssh-config")
	return hasInput || usesOwnExecutable || ts.Getenv("TZ") != "UTC" || ts.Getenv("PATH") != os.Getenv("PATH")
}

func runInProcess(ts *testscript.TestScript, args []string) int {
	env := local.Env{Dir: ts.MkAbs(".")}
	for _, variable := range scriptField(ts, "env").Seq2() {
		env.Vars = append(env.Vars, variable.String())
	}
	stdin, err := os.Open(os.DevNull)
	ts.Check(err)
	defer stdin.Close()
	stdout, closeStdout := pipeTo(ts, ts.Stdout())
	defer closeStdout()
	stderr, closeStderr := pipeTo(ts, ts.Stderr())
	defer closeStderr()
	ctx, cancel := context.WithTimeout(context.Background(), scriptTime)
	defer cancel()
	code := cli.ExecuteContext(ctx, env, newRootCommand, args, stdin, stdout, stderr)
	ts.Check(ctx.Err())
	return code
}

// scriptField reads state for which testscript has no accessor.
func scriptField(ts *testscript.TestScript, name string) reflect.Value {
	return reflect.ValueOf(ts).Elem().FieldByName(name)
}

// pipeTo returns a file that writes to w, and a function that closes the file and waits until w has everything.
func pipeTo(ts *testscript.TestScript, w io.Writer) (*os.File, func()) {
	reader, writer, err := os.Pipe()
	ts.Check(err)
	copied := make(chan error)
	go func() {
		_, err := io.Copy(w, reader)
		copied <- errors.Join(err, reader.Close())
	}()
	return writer, func() { ts.Check(errors.Join(writer.Close(), <-copied)) }
}
