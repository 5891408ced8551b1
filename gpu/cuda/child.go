package cuda

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"berth/internal/words"
)

// Every GPU test runs in a child process, because the CUDA library can hang or crash. This file is the parent's side:
// it starts the child, follows its progress, and explains how it ended. ChildMain is the child's side.

// message is a line of JSON that a child process writes to its standard output. The child sends one before each step
// of its test, so that the parent can say where it hung or crashed. The final message carries the result and no Step.
type message struct {
	// Step names the step that's about to start, such as "copying".
	Step string `json:"step,omitempty"`
	// Timeout is the step's timeout. If it's 0, only the child's overall timeout applies.
	Timeout time.Duration `json:"timeout,omitempty"`

	Failure string `json:"failure,omitempty"`
	// IsInconclusive reports that Failure says nothing about the GPU.
	IsInconclusive bool `json:"inconclusive,omitempty"`

	// One is the result of the "one" test, which checks a single GPU.
	One result `json:"one,omitzero"`
	// Peers is the result of the "peers" test: the copy speed from each GPU to the next, in bytes per second.
	Peers []int64 `json:"peers,omitempty"`
	// Staged lists the pairs of GPUs whose copies go through host memory. Each GPU is identified by its position in
	// the child's device list. The parent accumulates the pairs from all messages.
	Staged [][2]int `json:"staged,omitempty"`
}

// runChild runs a test ("one" or "peers") in a child process, and returns the child's last message. The child sees
// only the GPUs in devices, a comma-separated list of UUIDs. load is how long the test keeps the GPU computing.
func (c *Config) runChild(ctx context.Context, devices, test string, load time.Duration) (answer message, err error) {
	ctx, kill := context.WithCancel(ctx)
	defer kill()

	args := slices.Concat(c.Command[1:], []string{test, load.String()})
	cmd := exec.CommandContext(ctx, c.Command[0], args...) // #nosec G204 -- this program
	cmd.Env = append(os.Environ(), visibleDevices+"="+devices, "GOTRACEBACK=none")
	var stderr strings.Builder
	cmd.Stderr = &stderr
	cmd.WaitDelay = exitTimeout

	output, err := cmd.StdoutPipe()
	if err != nil {
		return answer, inconclusiveError{fmt.Errorf("start health check: %w", err)}
	}
	if err := cmd.Start(); err != nil {
		return answer, inconclusiveError{fmt.Errorf("start health check: %w", err)}
	}

	messages := make(chan message)
	go func() {
		defer close(messages)
		readMessages(output, messages)
		// Wait can hang in the driver too, so it runs here. The exit status is read from cmd.ProcessState.
		_ = cmd.Wait()
	}()

	answer, expiredTimeout := awaitExit(messages, cmp.Or(c.timeout, childTimeout)+load)
	timedOut := expiredTimeout != 0
	if !timedOut {
		return answer, explainExit(answer, cmd.ProcessState, strings.TrimSpace(stderr.String()))
	}

	// The child hung. If it's stuck inside the driver, it won't even exit when killed.
	kill()
	if _, expired := awaitExit(messages, exitTimeout); expired > 0 {
		return answer, errors.New("GPU isn't responding and the health check process can't be killed. " +
			"To reboot the node: berth admin device repair GPU --reboot")
	}

	return answer, fmt.Errorf(
		"GPU stopped responding while %s (timed out after %s). Check the kernel log for \"NVRM\", then "+resetAdvice,
		cmp.Or(answer.Step, "finishing the health check"), words.Duration(expiredTimeout))
}

// readMessages forwards a child's messages until its output is closed. It skips lines that aren't valid messages.
func readMessages(output io.Reader, messages chan<- message) {
	lines := bufio.NewScanner(output)
	for lines.Scan() {
		var next message
		if err := json.Unmarshal(lines.Bytes(), &next); err == nil {
			messages <- next
		}
	}
}

// awaitExit waits for a child to exit, and returns its last message. If the child or one of its steps times out first,
// expired is the length of that timeout. If the child exits in time, expired is 0.
func awaitExit(messages <-chan message, timeout time.Duration) (last message, expired time.Duration) {
	last.Step = "starting"
	deadline := time.After(timeout)
	for {
		stepTimeout := cmp.Or(last.Timeout, timeout)
		select {
		case next, running := <-messages:
			if !running {
				return last, 0
			}
			next.Staged = append(next.Staged, last.Staged...)
			last = next
		case <-time.After(stepTimeout):
			return last, stepTimeout
		case <-deadline:
			return last, timeout
		}
	}
}

// explainExit interprets the last message and exit status of a child. It returns why the test failed, or nil if the
// test passed.
func explainExit(answer message, process *os.ProcessState, stderr string) error {
	switch {
	case answer.IsInconclusive:
		return inconclusiveError{errors.New(answer.Failure)}
	case answer.Failure != "":
		return errors.New(answer.Failure)
	case process.ExitCode() == missingSymbolExitCode:
		return inconclusiveError{fmt.Errorf("CUDA library is missing a required function: %.300s", stderr)}
	case wasKilled(process):
		return inconclusiveError{
			fmt.Errorf("health check was killed while %s. Check the kernel log for \"out of memory\"", answer.Step),
		}
	case answer.Step != "" || !process.Success(): // only the final message has no Step
		return fmt.Errorf("CUDA library crashed while %s (%s): %.300s", answer.Step, process, stderr)
	}
	return nil
}

func wasKilled(process *os.ProcessState) bool {
	status, ok := process.Sys().(syscall.WaitStatus)
	return ok && status.Signal() == syscall.SIGKILL
}
