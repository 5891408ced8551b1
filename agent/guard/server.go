package guard

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"berth/internal/retry"
)

// Server is the guard: a separate process that kills runs at their deadlines, even while berthd is down. Dir and Socket
// are required.
type Server struct {
	Dir    string // for the stored deadlines and the lock; on a tmpfs, so that writes don't wait for a disk
	Socket string // path of the unix socket, which only root can use
	Log    *slog.Logger

	Protection Protection // of this process against swapping and the OOM killer; reported by Status
	Ready      func()     // called when the guard enforces deadlines and answers; may be nil

	// BootID identifies the boot, and Now returns the time since the boot in ms. The defaults are the values
	// of this host.
	BootID string
	Now    func() int64

	processes processKiller // nil: hostProcesses
	since     int64         // start of the guard, ms on the boot clock
	deadlines *deadlineTable
	thaws     sync.Map // run → its latest call of thawLater
}

const (
	maxConns = 64
	// readTimeout limits the wait for the next request of a connection.
	readTimeout = 10 * time.Second
)

// Run enforces the stored deadlines and serves requests until ctx ends or a client
// calls Quit. Run returns ErrLocked when another guard uses Dir. After Run has returned, deadlines aren't
// enforced until the next guard starts.
func (s *Server) Run(ctx context.Context) error {
	if err := s.setDefaults(); err != nil {
		return err
	}
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return err
	}
	if err := os.Chmod(s.Dir, 0o700); err != nil { // #nosec G302 -- a directory
		return err
	}

	unlock, err := lock(s.Dir)
	if err != nil {
		return err
	}
	defer unlock()

	store, err := openStore(s.Dir)
	if err != nil {
		return err
	}

	s.deadlines = &deadlineTable{bootID: s.BootID, now: s.Now, store: store, processes: s.processes, log: s.Log}
	timersCtx, stopTimers := context.WithCancel(context.WithoutCancel(ctx)) // the timers must outlive the connections
	defer s.deadlines.goroutines.Wait()
	defer stopTimers()

	if err := s.deadlines.start(timersCtx); err != nil {
		return err
	}

	listener, err := listen(s.Socket)
	if err != nil {
		return err
	}

	s.serve(ctx, listener)
	return nil
}

func (s *Server) setDefaults() (err error) {
	if s.Log == nil {
		s.Log = slog.New(slog.DiscardHandler)
	}
	if s.Now == nil {
		s.Now = bootClock
	}
	if s.processes == nil {
		s.processes = hostProcesses{}
	}

	if s.BootID == "" {
		if s.BootID, err = hostBootID(); err != nil {
			return err
		}
	}

	s.since = s.Now()
	return nil
}

func bootClock() int64 {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic(err) // the clock has been there since Linux 2.6.39
	}
	return ts.Nano() / int64(time.Millisecond)
}

func hostBootID() (string, error) {
	text, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "", fmt.Errorf("read boot ID: %w", err)
	}
	return strings.TrimSpace(string(text)), nil
}

// maxSocketPath is the limit of Linux (see unix(7)).
const maxSocketPath = 107

// listen replaces the socket of a dead guard. The caller holds the lock of the
// directory.
func listen(socket string) (net.Listener, error) {
	if len(socket) > maxSocketPath {
		return nil, fmt.Errorf("%w: socket path %s is too long (%d characters, max %d)", ErrInvalid, socket, len(socket), maxSocketPath)
	}
	if err := os.MkdirAll(filepath.Dir(socket), 0o700); err != nil {
		return nil, err
	}

	if info, err := os.Lstat(socket); err == nil && info.Mode().Type() == os.ModeSocket {
		if err := os.Remove(socket); err != nil {
			return nil, err
		}
	}

	l, err := net.Listen("unix", socket)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(socket, 0o600); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// serve accepts connections until ctx ends or a client calls Quit.
func (s *Server) serve(ctx context.Context, l net.Listener) {
	ctx, quit := context.WithCancel(ctx)
	defer quit()
	defer l.Close() // removes the socket, before the next guard can lock the directory

	context.AfterFunc(ctx, func() { _ = l.Close() })
	s.Log.Info("guard started", "pid", os.Getpid(), "dir", s.Dir, "missing_protection", s.Protection.Missing)
	if s.Ready != nil {
		s.Ready()
	}

	var conns errgroup.Group
	conns.SetLimit(maxConns)
	for ctx.Err() == nil {
		conn, err := l.Accept()
		if err == nil && !conns.TryGo(func() error { return s.serveConn(ctx, conn, quit) }) {
			_ = conn.Close()
		}
		if err != nil && ctx.Err() == nil { // such as too many open files; deadlines stay in force
			_ = s.deadlines.recordFailure(fmt.Errorf("accept: %w", err))
			retry.Sleep(ctx, maxKillRetry, nil)
		}
	}
	_ = conns.Wait() // a broken connection is the problem of its client
}

// serveConn answers requests until ctx or the connection ends, or the client is silent for readTimeout. serveConn
// calls quit after a successful opQuit.
func (s *Server) serveConn(ctx context.Context, conn net.Conn, quit func()) error {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	lines := bufio.NewScanner(conn)
	out := json.NewEncoder(conn)
	lines.Buffer(nil, maxLine)
	for conn.SetDeadline(time.Now().Add(readTimeout)) == nil && lines.Scan() {
		replies, mustQuit := s.handleRequest(lines.Bytes())
		if mustQuit {
			defer quit()
			return out.Encode(reply{})
		}

		for _, r := range replies {
			if err := out.Encode(r); err != nil {
				return err
			}
		}
	}

	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return out.Encode(errorReply(fmt.Errorf("%w: line is too long (max %d bytes)", ErrInvalid, maxLine)))
	}
	return lines.Err()
}

// handleRequest executes a request and returns the replies. quit is true after a successful opQuit.
func (s *Server) handleRequest(line []byte) (replies []reply, quit bool) {
	var r request
	var last reply
	err := json.Unmarshal(line, &r)
	switch {
	case err != nil:
		err = fmt.Errorf("%w: malformed request: %w", ErrInvalid, err)
	case r.Op == opSet, r.Op == opStop:
		if err = r.Deadline.Check(); err == nil {
			err = s.deadlines.setDeadline(&r.Deadline, r.Op == opStop)
		}
	case r.Op == opClear:
		err = s.deadlines.remove(r.Run)
	case r.Op == opThaw:
		s.thawLater(r.Run, r.Cgroups)
	case r.Op == opList:
		for _, e := range s.deadlines.list() {
			replies = append(replies, reply{Entry: &e})
		}
	case r.Op == opStatus:
		last.Status = Status{Pid: os.Getpid(), BootID: s.BootID, Since: s.since, Protection: s.Protection}
		s.deadlines.fillStatus(&last.Status)
	case r.Op == opQuit:
		err = s.deadlines.refuseDeadlines() // takes no new ones; fails if any exist
		quit = err == nil
	default:
		err = fmt.Errorf("%w: unknown operation %.50q", ErrInvalid, string(r.Op))
	}

	if err != nil {
		last = errorReply(err)
	}
	return append(replies, last), quit
}
