package stream

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"syscall"

	"github.com/coder/websocket"
	"golang.org/x/sync/errgroup"

	"berth/model"
	"berth/model/process"
)

// This file is the client side of a stream. Exec runs a process in a container and Connection forwards one of its
// ports, each over a WebSocket that Dial has opened. The other end is handled by Serve.

// Dial opens a WebSocket. If the server rejects the handshake, Dial passes the complete response to readRefusal and
// returns the result as refusal. Any other failure, such as a network error, is returned as err.
func Dial(
	ctx context.Context, transport http.RoundTripper, address string, header http.Header,
	readRefusal func(*http.Response) error,
) (ws *websocket.Conn, refusal, err error) {
	upgrade := &handshake{next: transport, readRefusal: readRefusal}
	ws, res, err := websocket.Dial(ctx, address, &websocket.DialOptions{
		HTTPClient: &http.Client{Transport: upgrade},
		HTTPHeader: header,
	})
	if err != nil && res != nil && res.Body != nil {
		res.Body.Close()
	}

	if upgrade.refusal != nil {
		return nil, upgrade.refusal, nil
	}
	return ws, nil, err
}

// handshake is an http.RoundTripper that captures the server's complete response to a rejected handshake, because the
// WebSocket library returns only the first few bytes of the body. If the handshake succeeds, it sets up coalesceWrites.
type handshake struct {
	next        http.RoundTripper
	readRefusal func(*http.Response) error
	refusal     error
}

func (h *handshake) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := h.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if res.StatusCode != http.StatusSwitchingProtocols {
		h.refusal = h.readRefusal(res)
	}
	coalesceWrites(res)
	return res, nil
}

// Exec runs a process over a WebSocket whose other end is handled by Serve, and returns the exit code. The process is
// killed when ctx is done. Exec doesn't wait for a pending Read on Stdin to return.
func Exec(
	ctx context.Context, ws *websocket.Conn, spec process.ExecSpec, streams process.ExecStreams,
) (code int, err error) {
	if err := writeSpec(ctx, ws, spec); err != nil {
		_ = ws.CloseNow() // the connection is broken
		return 0, sessionError(ctx, fmt.Errorf("%w: %w", ErrBroken, err))
	}

	end := &receivedEnd{}
	s := New(ws, Config{Receive: []Channel{Stdout, Stderr}, Send: []Channel{Stdin}, OnFrame: end.onFrame})
	defer s.Close()
	stop := context.AfterFunc(ctx, s.Abort)
	defer stop()

	go sendInput(s, streams.Stdin)
	go sendSizes(s, streams.Resize)
	if err := receiveOutput(s, streams); err != nil {
		s.Abort()
		return 0, sessionError(ctx, err)
	}

	// The output has ended, so the End frame with the exit code should have arrived.
	if end.Load() == nil {
		return 0, sessionError(ctx, s.Err())
	}
	if err := end.err(); err != nil {
		return 0, err
	}
	return end.Load().Code, nil
}

// writeSpec sends the first message of an Exec session, which readSpec reads.
func writeSpec(ctx context.Context, ws *websocket.Conn, spec process.ExecSpec) error {
	text, err := json.Marshal(spec)
	if err != nil {
		return err
	}
	return ws.Write(ctx, websocket.MessageText, text)
}

// sendInput sends stdin, which may be nil, followed by the end of input. It doesn't report failures to send, because a
// broken session reports its own error.
func sendInput(s *Session, stdin io.Reader) {
	if stdin != nil {
		if _, err := io.Copy(s.Writer(Stdin), &input{session: s, stdin: stdin}); err != nil {
			return
		}
	}
	_ = s.CloseWrite()
}

// input wraps the local stdin, and interrupts the session if reading fails. Otherwise the remote process would either
// wait forever for more input, or mistake partial input for all of it.
type input struct {
	session *Session
	stdin   io.Reader
}

func (in *input) Read(p []byte) (int, error) {
	n, err := in.stdin.Read(p)

	// nohup gives a command a stdin that is open only for writing, to mean that there's no input.
	if errors.Is(err, syscall.EBADF) {
		return n, io.EOF
	}

	if err != nil && err != io.EOF {
		in.session.Interrupt(fmt.Errorf("read stdin: %w", err))
	}
	return n, err
}

// sendSizes forwards changes of the terminal's size until sizes is closed or the session ends.
func sendSizes(s *Session, sizes <-chan process.TerminalSize) {
	for {
		select {
		case size, ok := <-sizes:
			if !ok {
				return
			}
			if err := s.SendJSON(Resize, size); err != nil {
				return // a broken session reports its own error
			}
		case <-s.Done():
			return
		}
	}
}

// receiveOutput copies the process's stdout and stderr to streams, and returns when both have ended.
func receiveOutput(s *Session, streams process.ExecStreams) error {
	var copies errgroup.Group
	outputs := map[Channel]io.Writer{Stdout: streams.Stdout, Stderr: streams.Stderr}
	for channel, w := range outputs {
		if w == nil {
			w = io.Discard
		}
		copies.Go(func() error {
			_, err := io.Copy(w, s.Reader(channel))
			if err != nil {
				s.Interrupt(err) // a process with unread output would hang
			}
			return err
		})
	}
	return copies.Wait()
}

// receivedEnd holds the peer's End frame, or nil until that arrives.
type receivedEnd struct{ atomic.Pointer[End] }

// onFrame is a Config.OnFrame callback that stores the End frame and ignores all others.
func (e *receivedEnd) onFrame(c Channel, content []byte) {
	if c != Ended {
		return
	}
	var end End
	if err := json.Unmarshal(content, &end); err != nil {
		end.Error = model.Errorf(model.CodeInternal, "decode result: %v", err)
	}
	e.Store(&end)
}

// err returns the error that the peer finished with. It returns nil if the peer succeeded or hasn't finished yet.
func (e *receivedEnd) err() error {
	if end := e.Load(); end != nil && end.Error != nil {
		return end.Error
	}
	return nil
}

// sessionError returns the error to report for a session that ended without a result. err may be nil.
func sessionError(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err == nil:
		return model.Errorf(model.CodeUnavailable, "connection to berthd closed")
	}
	return err
}

// Connection returns a forwarded connection over a WebSocket whose other end is handled by Serve. The caller must
// close it.
func Connection(ws *websocket.Conn) model.Stream {
	c := &connection{}
	c.session = New(ws, Config{Receive: []Channel{Data}, Send: []Channel{Data}, OnFrame: c.end.onFrame})
	c.reader = c.session.Reader(Data)
	c.Writer = c.session.Writer(Data)
	return c
}

// connection implements model.Stream on a session's Data channel.
type connection struct {
	io.Writer
	session *Session
	reader  io.Reader
	end     receivedEnd
}

// Read returns io.EOF only if the peer finished without an error.
func (c *connection) Read(p []byte) (int, error) {
	n, err := c.reader.Read(p)
	if errors.Is(err, io.EOF) {
		if peerErr := c.end.err(); peerErr != nil {
			return n, peerErr
		}
	}
	return n, err
}

// WriteTo lets io.Copy write straight from the session's buffer.
func (c *connection) WriteTo(w io.Writer) (int64, error) {
	n, err := io.Copy(w, c.reader)
	if err != nil {
		return n, err
	}
	return n, c.end.err()
}

// ReadFrom lets io.Copy read straight into the session's frames.
func (c *connection) ReadFrom(r io.Reader) (int64, error) { return io.Copy(c.Writer, r) }

func (c *connection) CloseWrite() error { return c.session.CloseWrite() }

func (c *connection) Close() error {
	c.session.Close()
	return nil
}
