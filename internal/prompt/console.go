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

// Console has the streams through which a person or a script answers a command.
type Console struct {
	Stdin       io.Reader
	Stderr      io.Writer       // gets the questions
	Interrupted <-chan struct{} // closed after an interrupt; nil: never
}

// maxSecret is the maximum length of a secret in bytes. Tokens of some registries have several kilobytes.
const maxSecret = 64 << 10

// ReadSecret returns the content of a file, or of standard input (-), without line breaks at the end. Without a
// file, ReadSecret asks on the terminal and hides the answer, or reads standard input if there is no terminal.
// Secrets are never arguments of a command, because all users of a host can read the arguments of its processes.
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

// askSecret asks for a secret on the terminal and hides the answer.
func (c *Console) askSecret(prompt string) (string, error) {
	show, err := hideInput(c.Stdin.(FileDescriptor))
	if err != nil {
		return "", fmt.Errorf("read from terminal: %w", err)
	}
	defer show()

	fmt.Fprint(c.Stderr, words.Sanitize(prompt))
	typed, err := c.readLine()
	if errors.Is(err, context.Canceled) || platform.IsWindows && errors.Is(err, io.EOF) { // there, Ctrl-C ends the read before the signal comes
		return "", context.Canceled
	}

	fmt.Fprintln(c.Stderr)
	if err != nil && !errors.Is(err, io.EOF) {
		return "", fmt.Errorf("read from terminal: %w", err)
	}
	return strings.TrimRight(typed, "\r\n"), nil
}

// Confirm asks a question. Any answer but yes is an error.
func (c *Console) Confirm(format string, args ...any) error {
	fmt.Fprintf(c.Stderr, "%s [y/N] ", words.Sanitize(fmt.Sprintf(format, args...)))
	answer, err := c.readLine()
	if errors.Is(err, context.Canceled) {
		return err
	}
	switch strings.ToLower(strings.TrimSpace(answer)) {
	case "y", "yes":
		return nil
	}
	return errors.New("aborted; nothing was changed")
}

func (c *Console) readLine() (string, error) {
	return c.wait(func() (string, error) { return bufio.NewReader(c.Stdin).ReadString('\n') })
}

// wait returns the result of read, or context.Canceled after an interrupt. The program handles SIGINT, so Ctrl-C doesn't
// end a blocked read from a terminal. Therefore read runs in its own goroutine.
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

// PrintNote writes a line to standard error, apart from the command's result.
func (c *Console) PrintNote(format string, args ...any) {
	fmt.Fprintln(c.Stderr, words.Sanitize(fmt.Sprintf(format, args...)))
}
