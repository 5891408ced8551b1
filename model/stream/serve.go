package stream

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/coder/websocket"
	"golang.org/x/sync/errgroup"

	"berth/model"
	"berth/model/process"
)

// This file is the server side of a stream. It connects a client's WebSocket to a process or a port in a container.
// Containers are identified by the ID of their run.

// Node runs processes and opens connections in a node's containers.
type Node interface {
	Exec(ctx context.Context, run string, spec process.ExecSpec, streams process.ExecStreams) (code int, err error)
	Dial(ctx context.Context, run string, port int, use model.PortUse) (model.Stream, error)
}

// Target is a process or a port in a run's container.
type Target struct {
	Run string
	// Port is the port to connect to. If it's 0, the target is a process that the client's first message describes.
	Port int
	Use  model.PortUse // when the connection counts as activity for the idle timeout
	// Terminal, if set, names a terminal in which the process keeps running after the client disconnects.
	Terminal string
}

// RemoteNode is a Node on another machine. ServeStream forwards the client's request to the node, and then relays
// bytes in both directions. If it returns an error, nothing has been sent to the client.
type RemoteNode interface {
	ServeStream(w http.ResponseWriter, r *http.Request, to Target) error
}

// Serve handles a WebSocket request from a client that uses Exec or Connection, and returns when the stream is over.
// If the request's context is canceled, the client receives context.Cause as the error. If Serve returns an error,
// nothing has been sent to the client.
func Serve(w http.ResponseWriter, r *http.Request, node Node, to Target) error {
	if remote, ok := node.(RemoteNode); ok {
		return remote.ServeStream(w, r, to)
	}

	isProcess := to.Port == 0
	if isProcess {
		ws, err := websocket.Accept(w, r, nil)
		if err != nil {
			return nil // Accept has already sent the error to the client
		}
		serveExec(r.Context(), ws, node, to)
		return nil
	}

	// Dial before accepting the WebSocket, so that a failure can be reported as an ordinary HTTP error.
	conn, err := node.Dial(r.Context(), to.Run, to.Port, to.Use)
	if err != nil {
		return err
	}
	defer conn.Close()

	ws, err := websocket.Accept(w, r, nil)
	if err != nil {
		return nil // Accept has already sent the error to the client
	}
	serveConnection(r.Context(), ws, conn)
	return nil
}

// serveExec runs the process that the client describes. The process is killed when ctx is done or the client
// disconnects.
func serveExec(ctx context.Context, ws *websocket.Conn, node Node, to Target) {
	// specErr is checked further down, because reporting it to the client requires a session.
	spec, specErr := readSpec(ctx, ws)
	if to.Terminal != "" {
		spec = spec.InKeptTerminal(to.Terminal)
	}

	resize := make(chan process.TerminalSize, 1)
	s := New(ws, Config{
		Receive: []Channel{Stdin},
		Send:    []Channel{Stdout, Stderr},
		OnFrame: func(c Channel, content []byte) { onResize(resize, c, content) },
	})
	defer s.Close()

	if specErr != nil {
		sendEnd(ctx, s, 0, specErr)
		return
	}

	execCtx, cancel := s.withSession(ctx)
	code, err := node.Exec(execCtx, to.Run, spec, process.ExecStreams{
		Stdin:  s.Reader(Stdin),
		Stdout: s.Writer(Stdout),
		Stderr: s.Writer(Stderr),
		Resize: resize,
	})
	cancel()
	sendEnd(ctx, s, code, err)
}

// sendEnd sends the client the result of its process or connection. code is the exit code, or 0 if there is none.
func sendEnd(ctx context.Context, s *Session, code int, err error) {
	end := End{Code: code, Error: errorFor(ctx, err)}
	_ = s.SendJSON(Ended, end) // fails only if the client is gone
}

// specTimeout is how long a client has to send its first message.
const specTimeout = 10 * time.Second

// readSpec reads the client's first message, which describes the process to run.
func readSpec(ctx context.Context, ws *websocket.Conn) (spec process.ExecSpec, err error) {
	ctx, cancel := context.WithTimeout(ctx, specTimeout)
	defer cancel()

	ws.SetReadLimit(maxMessage)
	kind, text, err := ws.Read(ctx)
	if err != nil || kind != websocket.MessageText {
		return spec, model.Errorf(model.CodeMalformed, "first message must be a text message with a JSON ExecSpec")
	}
	if err := json.Unmarshal(text, &spec); err != nil {
		return spec, model.Errorf(model.CodeMalformed, "invalid ExecSpec: %v", err)
	}
	return spec, nil
}

// serveConnection copies bytes between conn and the client until both directions are finished, an error occurs, or ctx
// is done.
func serveConnection(ctx context.Context, ws *websocket.Conn, conn model.Stream) {
	s := New(ws, Config{Receive: []Channel{Data}, Send: []Channel{Data}})
	defer s.Close()

	copyCtx, cancel := s.withSession(ctx)
	defer cancel()

	err := copyBoth(copyCtx, conn, s)
	sendEnd(ctx, s, 0, err)
}

// errorFor converts a stream's error for sending to the client. If the stream failed and ctx is done, it returns the
// cause of ctx instead.
func errorFor(ctx context.Context, err error) *model.Error {
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return model.ErrorOf(err)
}

var errClientGone = errors.New("client disconnected")

// withSession returns a context that's canceled when ctx is done or the session ends. Either event also interrupts the
// session: all its reads and writes fail, so that a client that isn't reading can't hold up a shutdown. Calling the
// returned function cancels the context too, but leaves the session usable.
func (s *Session) withSession(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		select {
		case <-s.Done():
			cancel(errClientGone)
		case <-ctx.Done():
		}
	}()

	stop := context.AfterFunc(ctx, func() { s.Interrupt(context.Cause(ctx)) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// onResize puts the size from a Resize frame in the resize channel, replacing any size that hasn't been read yet. It
// ignores other frames and malformed ones.
func onResize(resize chan process.TerminalSize, c Channel, content []byte) {
	if c != Resize {
		return
	}
	var size process.TerminalSize
	if err := json.Unmarshal(content, &size); err != nil {
		return
	}

	// Discard the previous size if it's still unread.
	select {
	case <-resize:
	default:
	}
	resize <- size // never blocks, because the goroutine that reads frames is the only sender
}

// copyBoth copies between conn and the session in both directions. An error in one direction aborts the other.
func copyBoth(ctx context.Context, conn model.Stream, s *Session) error {
	abort := func(err error) {
		_ = conn.Close() // only meant to unblock the copy in the other direction
		s.Interrupt(err)
	}
	stop := context.AfterFunc(ctx, func() { abort(context.Cause(ctx)) })
	defer stop()

	// copyAll copies one direction to its end, and then passes the EOF along with closeWrite.
	copyAll := func(to io.Writer, from io.Reader, closeWrite func() error) error {
		if _, err := io.Copy(to, from); err != nil {
			abort(err)
			return err
		}
		if err := closeWrite(); err != nil {
			abort(err)
			return err
		}
		return nil
	}

	var both errgroup.Group
	both.Go(func() error { return copyAll(conn, s.Reader(Data), conn.CloseWrite) })
	both.Go(func() error { return copyAll(s.Writer(Data), conn, s.CloseWrite) })
	if err := both.Wait(); err != nil {
		return fmt.Errorf("%w: %w", ErrBroken, err)
	}
	return nil
}
