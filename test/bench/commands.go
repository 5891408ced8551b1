package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
)

func (b *bench) command(program string, args ...string) *exec.Cmd {
	return exec.CommandContext(b.ctx, program, args...)
}

// output runs a command that must succeed, and returns its trimmed standard output.
func (b *bench) output(cmd *exec.Cmd) string {
	var messages strings.Builder
	cmd.Stderr = &messages
	text, err := cmd.Output()
	if err != nil {
		check(fmt.Errorf("%s: %w\n%s%s", cmd, err, text, &messages))
	}
	return strings.TrimSpace(string(text))
}

// timeOutput returns the seconds from a command to the prompt, and verifies its output.
func (b *bench) timeOutput(cmd *exec.Cmd, want string) float64 {
	return timeOf(func() { expect("output of "+cmd.String(), b.output(cmd), want) })
}

// background runs a command until kill is called or the step ends.
func (b *bench) background(cmd *exec.Cmd) (kill func()) {
	check(cmd.Start())
	kill = sync.OnceFunc(func() {
		_ = cmd.Process.Kill() // fails if the process has exited
		_ = cmd.Wait()         // reports the signal
	})
	b.cleanup(func(context.Context) error {
		kill()
		return nil
	})
	return kill
}

// remoteSampler starts a program that prints "ready", and then answers each line of input with a time in nanoseconds.
func (b *bench) remoteSampler(cmd *exec.Cmd, request string) sampler {
	in := must(cmd.StdinPipe())
	out := bufio.NewReader(must(cmd.StdoutPipe()))
	cmd.Stderr = os.Stderr
	b.background(cmd)
	expect("first line", must(out.ReadString('\n')), "ready\n")

	return func() float64 {
		must(io.WriteString(in, request+"\n"))
		var nanoseconds float64
		must(fmt.Fscanln(out, &nanoseconds))
		return nanoseconds / 1e9
	}
}
