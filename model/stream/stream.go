// Package stream multiplexes a process's I/O or a forwarded connection over one WebSocket. Each binary message is a
// frame: a channel byte followed by the payload.
//
// The channels that carry a byte stream, such as Stdout, have HTTP/2-style flow control windows, so a slow reader on
// one doesn't block other channels or pings. The remaining channels carry individual control messages, such as Resize.
package stream

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/coder/websocket"

	"berth/model"
)

// Channel identifies the byte stream or the kind of control message that a frame belongs to.
type Channel byte

// The channels. The numbers are part of the API.
const (
	Stdin        Channel = 0 // a process's input, or either direction of a forwarded connection
	Stdout       Channel = 1
	Stderr       Channel = 2
	Resize       Channel = 3 // a process.TerminalSize as JSON
	EndOfInput   Channel = 4 // an empty frame that marks the end of Stdin or Data
	Ended        Channel = 5 // the server's last frame, an End as JSON
	WindowUpdate Channel = 6 // a channel byte, then the bytes read since the last update as a big-endian uint32

	Data = Stdin // for forwarded connections
)

// Window is how many bytes can be sent on a channel before the receiver has read them. For a fast reader, the window
// grows up to MaxWindow.
const (
	Window    = 512 << 10
	MaxWindow = 8 << 20
)

const (
	maxFrame   = blockSize // the largest payload that's sent, in bytes
	maxMessage = 1 << 20   // the largest message that's accepted, enough for a command and its environment
)

// End is the result of a process or a connection. If Error is nil, Code is the process's exit code.
type End struct {
	Code  int          `json:"code"`
	Error *model.Error `json:"error,omitempty"`
}

// Config configures a Session.
type Config struct {
	Receive []Channel // channels with a Reader on this side
	Send    []Channel // channels with a Writer on this side
	// OnFrame is called with the frames of all other channels, in order. It must not block or retain content.
	OnFrame func(c Channel, content []byte)
	// PingInterval is the time between pings. It defaults to 30 seconds.
	PingInterval time.Duration
	// PongTimeout is how long the peer has to answer a ping. It defaults to PingInterval.
	PongTimeout time.Duration
}

// Session is one end of a WebSocket. Its methods are safe for concurrent use.
type Session struct {
	ws        *websocket.Conn
	onFrame   func(Channel, []byte)
	receiving map[Channel]*receiveWindow
	sending   map[Channel]*sendWindow
	tasks     sync.WaitGroup // the goroutines that read frames and send pings

	frameMu sync.Mutex // guards frame
	frame   []byte     // buffer reused by Send

	ended   chan struct{}
	endOnce sync.Once
	err     error // valid once ended is closed
}

// New starts a session on a WebSocket. The caller must Close it.
func New(ws *websocket.Conn, c Config) *Session {
	s := &Session{
		ws:        ws,
		onFrame:   c.OnFrame,
		receiving: map[Channel]*receiveWindow{},
		sending:   map[Channel]*sendWindow{},
		frame:     make([]byte, 0, maxFrame+1),
		ended:     make(chan struct{}),
	}

	for _, channel := range c.Receive {
		s.receiving[channel] = newReceiveWindow()
	}
	for _, channel := range c.Send {
		s.sending[channel] = newSendWindow()
	}

	pingInterval := cmp.Or(c.PingInterval, 30*time.Second)
	pongTimeout := cmp.Or(c.PongTimeout, pingInterval)

	ws.SetReadLimit(maxMessage)
	s.tasks.Go(s.readFrames)
	s.tasks.Go(func() { s.runPings(pingInterval, pongTimeout) })
	return s
}

// Done returns a channel that's closed when nothing more can be sent, because the peer is gone, the peer has ended the
// session, or Close was called.
func (s *Session) Done() <-chan struct{} { return s.ended }

// Err waits for the session to end and returns the reason, or nil if the peer closed the WebSocket normally.
func (s *Session) Err() error {
	<-s.ended
	return s.err
}

// Close ends the session and waits for its goroutines to exit. Frames that were already sent are still delivered.
func (s *Session) Close() {
	_ = s.ws.Close(websocket.StatusNormalClosure, "") // fails if the peer is gone
	s.finish(errClosed)
	s.tasks.Wait()
}

// Abort ends the session immediately. The peer sees a broken connection.
func (s *Session) Abort() {
	s.finish(errClosed)
	_ = s.ws.CloseNow() // the session has ended in any case
}

// Interrupt makes all reads and writes fail with err, including ones that are already blocked. Send still works.
func (s *Session) Interrupt(err error) {
	for _, window := range s.sending {
		window.close(err)
	}
	for _, window := range s.receiving {
		window.close(err)
	}
}

// ErrBroken means that a session ended without being closed properly.
var ErrBroken = errors.New("connection lost")

var errClosed = fmt.Errorf("connection closed: %w", io.ErrClosedPipe)

// finish ends the session with err. Only the first call has any effect.
func (s *Session) finish(err error) {
	s.endOnce.Do(func() {
		s.err = err
		close(s.ended)
		s.Interrupt(err)
	})
}

// readFrames handles incoming frames until the connection closes or fails, and then ends the session.
func (s *Session) readFrames() {
	var err error
	for err == nil {
		err = s.readFrame()
	}

	if websocket.CloseStatus(err) == websocket.StatusNormalClosure {
		s.finish(nil)
	} else {
		// Don't wrap err: an io.EOF in the chain would look as if all the data had arrived.
		s.finish(fmt.Errorf("%w: %v", ErrBroken, err))
	}

	// If the connection is still open at this point, the peer must have sent an invalid frame.
	_ = s.ws.Close(websocket.StatusPolicyViolation, "") // fails if the connection is broken
}

// readFrame waits for the next frame and handles it.
func (s *Session) readFrame() error {
	kind, message, err := s.ws.Reader(context.Background())
	if err != nil {
		return err
	}

	var channel [1]byte
	_, err = io.ReadFull(message, channel[:])
	empty := errors.Is(err, io.EOF)
	if err != nil && !empty {
		return fmt.Errorf("read frame channel: %w", err)
	}
	if empty || kind != websocket.MessageBinary {
		return errors.New("invalid frame: expected a binary message that starts with a channel byte")
	}

	c := Channel(channel[0])
	if window := s.receiving[c]; window != nil {
		return window.fill(message)
	}

	content, err := io.ReadAll(message)
	if err != nil {
		return fmt.Errorf("read frame: %w", err)
	}
	return s.handleFrame(c, content)
}

// handleFrame handles a frame on a channel that has no Reader.
func (s *Session) handleFrame(c Channel, content []byte) error {
	switch {
	case c == EndOfInput && s.receiving[Data] != nil:
		s.receiving[Data].close(nil) // the reader sees io.EOF after the buffered bytes
	case c == WindowUpdate:
		return s.handleWindowUpdate(content)
	default:
		if s.onFrame != nil {
			s.onFrame(c, content)
		}

		// Close the readers only after OnFrame has run, so that the End is available when they see io.EOF.
		if c == Ended {
			for _, window := range s.receiving {
				window.close(nil)
			}
		}
	}
	return nil
}

// handleWindowUpdate lets a channel's Writer send as many additional bytes as the peer has granted.
func (s *Session) handleWindowUpdate(content []byte) error {
	const size = 1 + 4 // a channel byte and a uint32
	if len(content) != size || s.sending[Channel(content[0])] == nil {
		return errors.New("invalid window update: wrong length or channel")
	}

	channel := Channel(content[0])
	credit := binary.BigEndian.Uint32(content[1:])
	s.sending[channel].add(int(credit))
	return nil
}

// runPings sends pings, so that proxies keep the connection open, and ends the session if the
// peer doesn't answer.
func (s *Session) runPings(interval, timeout time.Duration) {
	tick := time.Tick(interval)
	for {
		select {
		case <-s.ended:
			return
		case <-tick:
		}

		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		err := s.ws.Ping(ctx)
		cancel()
		if err != nil {
			s.finish(fmt.Errorf("%w (peer isn't responding): %w", ErrBroken, err))
			_ = s.ws.CloseNow() // a normal close would wait for an answer
			return
		}
	}
}

// Send sends one frame on a channel that has no Writer, such as Resize.
func (s *Session) Send(c Channel, content []byte) error {
	s.frameMu.Lock()
	defer s.frameMu.Unlock()

	s.frame = append(s.frame[:0], byte(c))
	s.frame = append(s.frame, content...)
	return s.sendFrame(s.frame)
}

// sendFrame sends a frame that already starts with its channel byte.
func (s *Session) sendFrame(frame []byte) error {
	if err := s.ws.Write(context.Background(), websocket.MessageBinary, frame); err != nil {
		return fmt.Errorf("%w: %w", ErrBroken, err)
	}
	return nil
}

// SendJSON sends a value as JSON in one frame.
func (s *Session) SendJSON(c Channel, v any) error {
	content, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode frame: %w", err)
	}
	return s.Send(c, content)
}

// CloseWrite tells the peer that nothing more will be sent on Stdin or Data.
func (s *Session) CloseWrite() error { return s.Send(EndOfInput, nil) }

// Writer returns the writer of a channel in Config.Send. Write blocks while the window is full.
func (s *Session) Writer(c Channel) io.Writer { return &writer{s: s, channel: c, window: s.sending[c]} }

type writer struct {
	s       *Session
	channel Channel
	window  *sendWindow
}

func (w *writer) Write(p []byte) (written int, err error) {
	for len(p) > 0 {
		n, err := w.window.reserve(min(len(p), maxFrame))
		if err != nil {
			return written, err
		}
		if err := w.s.Send(w.channel, p[:n]); err != nil {
			return written, err
		}
		p = p[n:]
		written += n
	}
	return written, nil
}

// ReadFrom sends everything in r. It lets io.Copy read straight into a frame, which saves a copy compared to Write.
func (w *writer) ReadFrom(r io.Reader) (sent int64, err error) {
	frame := blockPool.Get().(*block)
	defer blockPool.Put(frame)

	frame[0] = byte(w.channel)
	for {
		reserved, err := w.window.reserve(maxFrame)
		if err != nil {
			return sent, err
		}

		n, readErr := r.Read(frame[1 : 1+reserved])
		w.window.add(reserved - n) // give back the part of the reservation that wasn't used
		if n > 0 {
			if err := w.s.sendFrame(frame[:1+n]); err != nil {
				return sent, err
			}
			sent += int64(n)
		}

		if errors.Is(readErr, io.EOF) {
			return sent, nil
		}
		if readErr != nil {
			return sent, readErr //nolint:wrapcheck // io.Copy returns the error of r
		}
	}
}

// Reader returns the reader for a channel in Config.Receive. Only one goroutine may use it. Read returns io.EOF after
// the last byte, or a different error if the connection broke.
func (s *Session) Reader(c Channel) io.Reader {
	return &reader{s: s, channel: c, window: s.receiving[c]}
}

type reader struct {
	s       *Session
	channel Channel
	window  *receiveWindow
}

func (r *reader) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	unread, err := r.window.next()
	n := copy(p, unread)
	r.advance(n)
	return n, err
}

// WriteTo writes everything to w. It lets io.Copy write straight from the buffer, which saves a copy compared to Read.
func (r *reader) WriteTo(w io.Writer) (written int64, err error) {
	for {
		unread, err := r.window.next()
		if errors.Is(err, io.EOF) {
			return written, nil
		}
		if err != nil {
			return written, err
		}

		n, err := w.Write(unread)
		r.advance(n)
		written += int64(n)
		if err != nil {
			return written, err //nolint:wrapcheck // io.Copy returns the error of w
		}
	}
}

// advance consumes n bytes, and sends the peer a WindowUpdate if one is due.
func (r *reader) advance(n int) {
	credit := r.window.advance(n)
	if credit <= 0 {
		return
	}

	update := binary.BigEndian.AppendUint32([]byte{byte(r.channel)}, uint32(credit)) // #nosec G115 -- at most MaxWindow
	// If this fails, the peer is gone and isn't waiting for the update.
	_ = r.s.Send(WindowUpdate, update)
}
