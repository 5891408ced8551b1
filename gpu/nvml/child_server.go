package nvml

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// childGCPercent is the child process's GOGC. It's low to save memory on every node, and the child allocates little.
const childGCPercent = 50

// ChildMain is the main function of Driver's child process. It answers requests from stdin until stdin is closed.
// NVML can hang or crash a process at any time, so this is the only process that loads it.
func ChildMain(stdin, stdout *os.File) error {
	debug.SetGCPercent(childGCPercent)

	// NVML may print to stdout, so move the answers to another file descriptor and point stdout at stderr.
	answers, err := unix.FcntlInt(stdout.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("duplicate stdout: %w", err)
	}
	if err := unix.Dup2(int(os.Stderr.Fd()), int(stdout.Fd())); err != nil {
		return fmt.Errorf("redirect stdout: %w", err)
	}

	out := os.NewFile(uintptr(answers), "answers")
	defer out.Close()

	s := &server{out: out}
	return s.serve(stdin)
}

// server answers requests in the child process. The parent has at most two requests in flight: one methodWatch, and one
// of any other method.
type server struct {
	outMu sync.Mutex
	out   io.Writer

	// lib and settings are set by the first request, hello. If hello fails, the parent sends no further requests.
	lib      *library
	settings settings

	// gpuMu is held by the request that's calling GPUs, so that the parent can blame a hang on the right GPU.
	gpuMu sync.Mutex
	// devices caches the latest device list. It's nil until the devices have been listed.
	devices atomic.Pointer[[]*device]

	watched   watchedDevices
	portCache portCache   // used only by methodInventory
	cache     sampleCache // used only by methodSamples, one request at a time
}

// serve answers each request in its own goroutine. The exception is hello, which comes first and is answered inline.
func (s *server) serve(in io.Reader) error {
	requests := json.NewDecoder(in)
	for {
		var r request
		err := requests.Decode(&r)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read request: %w", err)
		}

		if r.Method == methodHello {
			s.answer(r)
			continue
		}
		go s.answer(r)
	}
}

// answer handles one request, and sends its result or error to the parent.
func (s *server) answer(r request) {
	p := &progress{server: s, id: r.ID}
	result, err := s.dispatch(r, p)
	p.endGPUCalls()
	if err != nil {
		s.send(response{ID: r.ID, Error: err.Error()})
		return
	}

	encoded, err := json.Marshal(result)
	if err != nil {
		s.send(response{ID: r.ID, Error: err.Error()})
		return
	}
	s.send(response{ID: r.ID, Result: encoded})
}

func (s *server) send(answer response) {
	s.outMu.Lock()
	defer s.outMu.Unlock()
	if err := json.NewEncoder(s.out).Encode(answer); err != nil {
		// Either the parent is gone, or it would wait forever for this message.
		os.Exit(1)
	}
}

// dispatch runs the method that r names. The method uses p to tell the parent which GPU it's about to call.
func (s *server) dispatch(r request, p *progress) (any, error) {
	switch r.Method {
	case methodHello:
		return decodeArgs(r, s.hello)
	case methodInventory:
		return s.inventory(p)
	case methodSamples:
		return s.samples(p)
	case methodProcesses:
		return readEachDevice(s, p, s.processesOf)
	case methodMemory:
		return readEachDevice(s, p, s.usedMemoryOf)
	case methodWatch:
		return decodeArgs(r, func(args watchArgs) (watchReply, error) { return s.watch(args, p), nil })
	default:
		return nil, fmt.Errorf("unknown method %q", r.Method)
	}
}

// decodeArgs decodes the request's arguments, and calls f with them.
func decodeArgs[A, R any](r request, f func(A) (R, error)) (any, error) {
	var args A
	if err := json.Unmarshal(r.Args, &args); err != nil {
		return nil, fmt.Errorf("decode %q arguments: %w", r.Method, err)
	}
	return f(args)
}

// hello stores the settings and loads NVML.
func (s *server) hello(set settings) (struct{}, error) {
	// NVML may work without these device nodes, so a failure to create them is reported only if loading fails too.
	nodesErr := makeControlNodes(set.Root)
	lib, err := openLibrary(set.LibraryPath)
	if err != nil && nodesErr != nil {
		err = fmt.Errorf("%w (%w)", err, nodesErr)
	}

	s.settings = set
	s.lib = lib
	return struct{}{}, err
}
