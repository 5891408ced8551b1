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

// Node runs processes and opens connections in the containers of a node.
type Node interface {
	Exec(ctx context.Context, run string, spec process.ExecSpec, streams process.ExecStreams) (code int, err error)
	Dial(ctx context.Context, run string, port int, use model.PortUse) (model.Stream, error)
}

// Target is a process or a port in the container of a run.
type Target struct {
	Run  string
	Port int // 0: a process, which the client describes in its first message
	Use  model.PortUse
	// Terminal names a terminal in which the process goes on after the client disconnects; empty: none.
	Terminal string
}

// RemoteNode is a Node on another host. ServeStream passes the request of a client on to the node, and then all bytes
// in both directions. An error means that nothing was sent to the client.
type RemoteNode interface {
	ServeStream(w http.ResponseWriter, r *http.Request, to Target) error
}

// Serve answers the request of a client for a websocket, on which the client calls Exec or Connection. Serve returns
// when the stream has ended. If the context of the request ends, the client gets context.Cause as the error. An error
// means that nothing was sent to the client.
func Serve(w http.ResponseWriter, r *http.Request, node Node, to Target) error {
	if remote, ok := node.(RemoteNode); ok {
		return remote.ServeStream(w, r, to)
	}

	if to.Port == 0 {
		if ws, err := websocket.Accept(w, r, nil); err == nil { // otherwise Accept has sent the error
			serveExec(r.Context(), ws, node, to)
		}
		return nil
	}

	conn, err := node.Dial(r.Context(), to.Run, to.Port, to.Use)
	if err != nil {
		return err
	}
	defer conn.Close()

	if ws, err := websocket.Accept(w, r, nil); err == nil {
		serveConnection(r.Context(), ws, conn)
	}
	return nil
}

// serveExec runs the process that a client describes. The process ends with ctx, or when the client is gone.
func serveExec(ctx context.Context, ws *websocket.Conn, node Node, to Target) {
	spec, err := readSpec(ctx, ws)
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

	end := End{}
	if err == nil {
		running, cancel := s.withSession(ctx)
		end.Code, err = node.Exec(running, to.Run, spec, process.ExecStreams{
			Stdin:  s.Reader(Stdin),
			Stdout: s.Writer(Stdout),
			Stderr: s.Writer(Stderr),
			Resize: resize,
		})
		cancel()
	}

	end.Error = errorFor(ctx, err)
	_ = s.SendJSON(Ended, end) // an error means that the client is gone
}

const specTimeout = 10 * time.Second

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

// serveConnection copies bytes between conn and a client in both directions, until both directions have ended, an
// error occurs, or ctx ends.
func serveConnection(ctx context.Context, ws *websocket.Conn, conn model.Stream) {
	s := New(ws, Config{Receive: []Channel{Data}, Send: []Channel{Data}})
	defer s.Close()
	copying, cancel := s.withSession(ctx)
	defer cancel()
	err := copyBoth(copying, conn, s)
	_ = s.SendJSON(Ended, End{Error: errorFor(ctx, err)}) // an error means that the client is gone
}

// errorFor converts the error of a stream into the form for the client. If ctx has ended, the client gets the cause.
func errorFor(ctx context.Context, err error) *model.Error {
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return model.ErrorOf(err)
}

var errClientGone = errors.New("client disconnected")

// withSession returns a context that ends with ctx or with the session. Then all reads and
// writes of the session fail, so that a client that reads nothing doesn't delay a shutdown.
func (s *Session) withSession(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		select {
		case <-s.Done():
			cancel(errClientGone)
		case <-ctx.Done():
		}
	}()
	unhook := context.AfterFunc(ctx, func() { s.Interrupt(context.Cause(ctx)) })
	return ctx, func() { unhook(); cancel(nil) }
}

// onResize keeps only the newest terminal size in the channel.
func onResize(resize chan process.TerminalSize, c Channel, content []byte) {
	var size process.TerminalSize
	if c != Resize || json.Unmarshal(content, &size) != nil {
		return
	}
	select {
	case <-resize:
	default:
	}
	resize <- size // never blocks: only the goroutine that reads the frames sends
}

func copyBoth(ctx context.Context, conn model.Stream, s *Session) error {
	var both errgroup.Group
	abortOnError := func(err error) error {
		if err != nil {
			_ = conn.Close() // ends the copy in the other direction
			s.Interrupt(err)
		}
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = abortOnError(context.Cause(ctx)) })()

	copyAll := func(to io.Writer, from io.Reader, closeWrite func() error) error {
		if _, err := io.Copy(to, from); err != nil {
			return abortOnError(err)
		}
		return abortOnError(closeWrite())
	}

	both.Go(func() error { return copyAll(conn, s.Reader(Data), conn.CloseWrite) })
	both.Go(func() error { return copyAll(s.Writer(Data), conn, s.CloseWrite) })
	if err := both.Wait(); err != nil {
		return fmt.Errorf("%w: %w", ErrBroken, err)
	}
	return nil
}
