// Package prompt reads confirmations and secrets from a user or script.
package prompt

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"berth/internal/platform"
	"berth/internal/words"
)

// Console holds the streams that a command uses to ask a person or a script for input.
type Console struct {
	Stdin io.Reader
	// Stderr is where prompts are written.
	Stderr io.Writer
	// Interrupted is closed on an interrupt. If it's nil, reads can't be interrupted.
	Interrupted <-chan struct{}
}

// maxSecret is the maximum length of a secret in bytes. Some registry tokens are several kilobytes long.
const maxSecret = 64 << 10

// ReadSecret returns the content of file, or of standard input if file is "-", without trailing newlines. If file is
// empty, it prompts on the terminal with echo turned off, or reads standard input if that isn't a terminal.
// Secrets are never passed as arguments, because every user on a host can read the arguments of its processes.
func (c *Console) ReadSecret(prompt, file string) (string, error) {
	if file == "" && c.IsInteractive() {
		return c.askSecret(prompt)
	}

	source := c.Stdin
	if file != "" && file != "-" {
		opened, err := os.Open(file)
		if err != nil {
			return "", fmt.Errorf("read secret: %w", err)
		}
		defer opened.Close()
		source = opened
	}

	text, err := c.wait(func() (string, error) {
		text, err := io.ReadAll(io.LimitReader(source, maxSecret+1))
		return string(text), err
	})
	switch {
	case errors.Is(err, context.Canceled):
		return "", err
	case err != nil:
		return "", fmt.Errorf("read secret: %w", err)
	case len(text) > maxSecret:
		return "", fmt.Errorf("secret is too large (max %s): is this the right file?", words.Bytes(maxSecret))
	}
	return strings.TrimRight(text, "\r\n"), nil
}

// askSecret prompts for a secret on the terminal, with echo turned off.
func (c *Console) askSecret(prompt string) (string, error) {
	restoreEcho, err := hideInput(c.Stdin.(FileDescriptor))
	if err != nil {
		return "", fmt.Errorf("read from terminal: %w", err)
	}
	defer restoreEcho()

	fmt.Fprint(c.Stderr, words.Sanitize(prompt))
	typed, err := c.readLine()
	// On Windows, Ctrl-C ends the read with EOF before the signal arrives.
	windowsCtrlC := platform.IsWindows && errors.Is(err, io.EOF)
	if errors.Is(err, context.Canceled) || windowsCtrlC {
		return "", context.Canceled
	}

	fmt.Fprintln(c.Stderr)
	if err != nil && !errors.Is(err, io.EOF) {
		return "", fmt.Errorf("read from terminal: %w", err)
	}
	return strings.TrimRight(typed, "\r\n"), nil
}

// Confirm asks a yes-or-no question, and returns an error unless the answer is yes.
func (c *Console) Confirm(format string, args ...any) error {
	question := words.Sanitize(fmt.Sprintf(format, args...))
	fmt.Fprintf(c.Stderr, "%s [y/N] ", question)
	answer, err := c.readLine()
	if errors.Is(err, context.Canceled) {
		return err
	}

	// After any other read error, such as EOF, whatever was read is the answer.
	switch strings.ToLower(strings.TrimSpace(answer)) {
	case "y", "yes":
		return nil
	}
	return errors.New("aborted; nothing was changed")
}

func (c *Console) readLine() (string, error) {
	return c.wait(func() (string, error) { return bufio.NewReader(c.Stdin).ReadString('\n') })
}

// wait returns the result of read, or context.Canceled on an interrupt. It calls read in a goroutine, because the
// program handles SIGINT itself, so Ctrl-C doesn't unblock a read from the terminal.
func (c *Console) wait(read func() (string, error)) (string, error) {
	var text string
	ended := make(chan error, 1)
	go func() {
		var err error
		text, err = read()
		ended <- err
	}()

	select {
	case err := <-ended:
		return text, err
	case <-c.Interrupted:
		fmt.Fprintln(c.Stderr)
		return "", context.Canceled
	}
}

// IsInteractive reports whether standard input is a terminal, so that a question can be answered.
func (c *Console) IsInteractive() bool { return IsTerminal(c.Stdin) }

// PrintNote writes a line to standard error, which keeps it separate from the command's output.
func (c *Console) PrintNote(format string, args ...any) {
	fmt.Fprintln(c.Stderr, words.Sanitize(fmt.Sprintf(format, args...)))
}
