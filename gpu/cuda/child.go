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
	"strings"
	"syscall"
	"time"

	"berth/internal/words"
)

// message is a line that a child writes to its standard output. Before each step of its test, such as "copying", the
// child sends the name in Step, so that the parent can say where the child hung or crashed. The final message has the
// result and no Step.
type message struct {
	Step    string        `json:"step,omitempty"`
	Timeout time.Duration `json:"timeout,omitempty"` // of the step; 0: only that of the child
	Failure string        `json:"failure,omitempty"`
	// IsInconclusive reports that Failure says nothing about the GPU.
	IsInconclusive bool    `json:"inconclusive,omitempty"`
	One            result  `json:"one,omitzero"`    // result of the single-GPU test "one"
	Peers          []int64 `json:"peers,omitempty"` // result of the test "peers": bytes per second from each GPU to the next
	// Staged has the ordinals of GPUs between which the driver copies through the memory of the host. The parent adds up
	// the values of all messages.
	Staged [][2]int `json:"staged,omitempty"`
}

// runChild runs a test ("one" or "peers") in a child process. CUDA shows the child only the GPUs in devices, a
// comma-separated list of UUIDs.
func (c *Config) runChild(ctx context.Context, devices, test string, load time.Duration) (answer message, err error) {
	ctx, kill := context.WithCancel(ctx)
	defer kill()

	args := append(append([]string{}, c.Command[1:]...), test, load.String())
	cmd := exec.CommandContext(ctx, c.Command[0], args...) // #nosec G204 -- this program
	cmd.Env = append(os.Environ(), visibleDevices+"="+devices, "GOTRACEBACK=none")
	var stderr strings.Builder
	cmd.Stderr = &stderr
	cmd.WaitDelay = exitTimeout
	output, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}

	if err != nil {
		return answer, inconclusiveError{fmt.Errorf("start health check: %w", err)}
	}

	messages := make(chan message)
	go func() {
		defer close(messages)
		readMessages(output, messages)
		_ = cmd.Wait() // may hang in the driver too; ProcessState has the result
	}()

	answer, exceeded := awaitEnd(messages, cmp.Or(c.timeout, childTimeout)+load)
	if exceeded == 0 {
		return answer, explainEnd(answer, cmd.ProcessState, strings.TrimSpace(stderr.String()))
	}

	kill()
	if _, exceeded := awaitEnd(messages, exitTimeout); exceeded > 0 {
		return answer, errors.New("GPU isn't responding and the health check process can't be killed. " +
			"To reboot the node: berth admin device repair GPU --reboot")
	}

	return answer, fmt.Errorf(
		"GPU stopped responding while %s (timed out after %s). Check the kernel log for \"NVRM\", then "+resetAdvice,
		cmp.Or(answer.Step, "finishing the health check"), words.Duration(exceeded))
}

func readMessages(output io.Reader, messages chan<- message) {
	for lines := bufio.NewScanner(output); lines.Scan(); {
		var next message
		if json.Unmarshal(lines.Bytes(), &next) == nil {
			messages <- next
		}
	}
}

// awaitEnd returns the last message of a child. exceeded is the timeout of the child or of its step; 0: the child has
// ended in time.
func awaitEnd(messages <-chan message, timeout time.Duration) (last message, exceeded time.Duration) {
	last.Step = "starting"
	for end := time.After(timeout); ; {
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
		case <-end:
			return last, timeout
		}
	}
}

// explainEnd returns the failure of a child that has ended; nil: the test has passed.
func explainEnd(answer message, process *os.ProcessState, stderr string) error {
	switch {
	case answer.IsInconclusive:
		return inconclusiveError{errors.New(answer.Failure)}
	case answer.Failure != "":
		return errors.New(answer.Failure)
	case process.ExitCode() == missingSymbolExitCode:
		return inconclusiveError{fmt.Errorf("CUDA library is missing a required function: %.300s", stderr)}
	case wasKilled(process):
		return inconclusiveError{fmt.Errorf("health check was killed while %s. Check the kernel log for \"out of memory\"", answer.Step)}
	case answer.Step != "" || !process.Success():
		return fmt.Errorf("CUDA library crashed while %s (%s): %.300s", answer.Step, process, stderr)
	}
	return nil
}

func wasKilled(process *os.ProcessState) bool {
	status, ok := process.Sys().(syscall.WaitStatus)
	return ok && status.Signal() == syscall.SIGKILL
}
