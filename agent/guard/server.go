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

// Server implements the guard, a separate process that kills runs at their deadlines even while berthd is down. Dir
// and Socket are required.
type Server struct {
	// Dir holds the stored deadlines and the lock file. It should be on a tmpfs, so that writes don't wait for a disk.
	Dir string
	// Socket is the path of the Unix socket to listen on. Only root can connect to it.
	Socket string
	Log    *slog.Logger

	// Protection is the result of Protect. The server only reports it in its Status.
	Protection Protection
	// Ready, if set, is called once the guard is enforcing deadlines and accepting requests.
	Ready func()

	// BootID identifies the boot, and Now returns the milliseconds since boot. Both default to the host's values.
	BootID string
	Now    func() int64

	processes processKiller // defaults to hostProcesses
	since     int64         // when the guard started, in milliseconds on the boot clock
	deadlines *deadlineTable
	thaws     sync.Map // maps each run to the cgroups from its latest thawLater call
}

const (
	maxConns = 64
	// readTimeout limits how long a connection can wait between requests.
	readTimeout = 10 * time.Second
)

// Run enforces the stored deadlines and serves requests until ctx is done or a client calls Quit. It returns ErrLocked
// if another guard is using Dir. Once Run returns, deadlines aren't enforced until the next guard starts.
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

	// Keep enforcing deadlines until the last connection has closed, rather than stopping as soon as ctx is done.
	timersCtx, stopTimers := context.WithCancel(context.WithoutCancel(ctx))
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

func (s *Server) setDefaults() error {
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
		id, err := hostBootID()
		if err != nil {
			return err
		}
		s.BootID = id
	}

	s.since = s.Now()
	return nil
}

// bootClock returns the milliseconds since boot, including any time that the host was suspended.
func bootClock() int64 {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic(err) // can't happen: Linux has had this clock since 2.6.39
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

// maxSocketPath is the longest socket path that Linux allows (see unix(7)).
const maxSocketPath = 107

// listen creates the guard's socket, replacing any that a dead guard left behind. The caller must hold the directory
// lock.
func listen(socket string) (net.Listener, error) {
	if len(socket) > maxSocketPath {
		return nil, fmt.Errorf("%w: socket path %s is too long (%d characters, max %d)",
			ErrInvalid, socket, len(socket), maxSocketPath)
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

// serve accepts connections until ctx is done or a client calls Quit.
func (s *Server) serve(ctx context.Context, l net.Listener) {
	ctx, quit := context.WithCancel(ctx)
	defer quit()
	defer l.Close() // removes the socket before the next guard can lock the directory

	// Closing the listener interrupts Accept.
	context.AfterFunc(ctx, func() { _ = l.Close() })

	s.Log.Info("guard started", "pid", os.Getpid(), "dir", s.Dir, "missing_protection", s.Protection.Missing)
	if s.Ready != nil {
		s.Ready()
	}

	var conns errgroup.Group
	conns.SetLimit(maxConns)
	for ctx.Err() == nil {
		conn, err := l.Accept()
		if err != nil {
			if ctx.Err() == nil {
				// Accept can fail temporarily, such as when file descriptors run out. Pause briefly and keep running,
				// so that deadlines stay in force.
				_ = s.deadlines.recordFailure(fmt.Errorf("accept: %w", err))
				retry.Sleep(ctx, maxKillRetry, nil)
			}
			continue
		}

		started := conns.TryGo(func() error { return s.serveConn(ctx, conn, quit) })
		if !started {
			_ = conn.Close() // too many connections
		}
	}
	_ = conns.Wait() // a broken connection is the client's problem
}

// serveConn answers requests until ctx is done, the connection closes, or the client is silent for readTimeout. It
// calls quit after a successful opQuit.
func (s *Server) serveConn(ctx context.Context, conn net.Conn, quit func()) error {
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()

	out := json.NewEncoder(conn)
	lines := bufio.NewScanner(conn)
	lines.Buffer(nil, maxLine)
	for {
		if err := conn.SetDeadline(time.Now().Add(readTimeout)); err != nil {
			break // the connection is closed
		}
		if !lines.Scan() {
			break
		}

		replies, mustQuit := s.handleRequest(lines.Bytes())
		if mustQuit {
			// Reply first, because quitting closes the connection.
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
	if err := json.Unmarshal(line, &r); err != nil {
		err = fmt.Errorf("%w: malformed request: %w", ErrInvalid, err)
		return []reply{errorReply(err)}, false
	}

	var last reply // the only reply, except for opList, where it marks the end of the entries
	var err error
	switch r.Op {
	case opSet, opStop:
		err = r.Deadline.Check()
		if err == nil {
			allowEarlier := r.Op == opStop
			err = s.deadlines.setDeadline(&r.Deadline, allowEarlier)
		}
	case opClear:
		err = s.deadlines.remove(r.Run)
	case opThaw:
		s.thawLater(r.Run, r.Cgroups)
	case opList:
		for _, e := range s.deadlines.list() {
			replies = append(replies, reply{Entry: &e})
		}
	case opStatus:
		last.Status = Status{Pid: os.Getpid(), BootID: s.BootID, Since: s.since, Protection: s.Protection}
		s.deadlines.fillStatus(&last.Status)
	case opQuit:
		err = s.deadlines.refuseDeadlines()
		quit = err == nil
	default:
		err = fmt.Errorf("%w: unknown operation %.50q", ErrInvalid, string(r.Op))
	}

	if err != nil {
		last = errorReply(err)
	}
	return append(replies, last), quit
}
