package stream

import (
	"context"
	"errors"
	"io"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"

	"berth/model/process"
)

// catNode is a node on which every process copies its input to its output.
type catNode struct{ Node }

func (catNode) Exec(_ context.Context, _ string, _ process.ExecSpec, streams process.ExecStreams) (int, error) {
	_, err := io.Copy(streams.Stdout, streams.Stdin)
	return 0, err
}

// execCat runs a process on a catNode with the given input.
func execCat(t *testing.T, stdin io.Reader) error {
	client, server := sockets(t)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	served := start(func() { serveExec(ctx, server, catNode{}, Target{}) })
	_, err := Exec(ctx, client, process.ExecSpec{Command: []string{"cat"}}, process.ExecStreams{Stdin: stdin})
	waitFor(t, "the end of the process", served)
	return err
}

// A process must neither wait forever for input that broke off, nor take it for complete.
func TestExecWithInputThatBreaksOff(t *testing.T) {
	stdin := io.MultiReader(strings.NewReader("half"), iotest.ErrReader(syscall.EIO))
	if err := execCat(t, stdin); !errors.Is(err, syscall.EIO) {
		t.Errorf("got %v, want the input's error", err)
	}
}

// nohup replaces a terminal with a stdin that is open only for writing, which means that there's no input.
func TestExecUnderNohup(t *testing.T) {
	if err := execCat(t, iotest.ErrReader(syscall.EBADF)); err != nil {
		t.Error(err)
	}
}
