package disktransfer

import (
	"context"
	"errors"
	"fmt"
	"io"

	"berth/internal/chunks"
	"berth/model"
	"berth/runtime"
)

// errStream marks an error on the connection to the server that requested the transfer. Such errors are worth retrying.
var errStream = errors.New("connection closed")

// unavailable returns an API error that makes the server try again.
func (s *Service) unavailable(why any) error {
	return model.Errorf(model.CodeUnavailable, "node %s can't transfer the volume right now: %v", s.cfg.Node, why)
}

// toAPIError converts err to an API error, whose code tells the server whether to try again.
func (s *Service) toAPIError(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}

	// If the call was canceled, report the cause, which is more useful than the error that the cancellation led to.
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	if apiErr, ok := errors.AsType[*model.Error](err); ok {
		return apiErr
	}

	if ctx.Err() != nil || isTemporary(err) {
		return s.unavailable(err)
	}
	if errors.Is(err, runtime.ErrNoSpace) {
		return model.Errorf(model.CodeConflict, "not enough disk space for the volume on node %s: %v", s.cfg.Node, err)
	}

	code := model.CodeInternal
	switch {
	case errors.Is(err, runtime.ErrNotFound):
		code = model.CodeNotFound
	case errors.Is(err, runtime.ErrCorrupt) || errors.Is(err, chunks.ErrInvalid):
		code = model.CodeInvalid
	}
	return model.Errorf(code, "node %s: %v", s.cfg.Node, err)
}

// isTemporary reports whether a transfer that failed with err may succeed on another attempt.
func isTemporary(err error) bool {
	return runtime.IsUnavailable(err) ||
		errors.Is(err, runtime.ErrInUse) ||
		errors.Is(err, errStream) ||
		errors.Is(err, io.ErrUnexpectedEOF)
}

// readUntilDone returns a reader that fails as soon as ctx is done, even if the server is sending nothing. The caller
// must cancel ctx when it's finished reading.
func readUntilDone(ctx context.Context, from io.Reader) io.Reader {
	out, in := io.Pipe()
	context.AfterFunc(ctx, func() { in.CloseWithError(context.Cause(ctx)) })
	go func() {
		_, err := io.CopyBuffer(in, from, make([]byte, 256<<10))
		in.CloseWithError(markStreamError(err))
	}()
	return out
}

// streamWriter writes to the server's connection, and refuses to write once ctx is done. Canceling ctx resumes any
// container that was paused for a backup. Data read after that could be inconsistent, so it must not be sent.
type streamWriter struct {
	ctx context.Context
	to  io.Writer
}

func (w streamWriter) Write(p []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := w.to.Write(p)
	return n, markStreamError(err)
}

// markStreamError wraps err in errStream, unless err is nil.
func markStreamError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", errStream, err)
}
