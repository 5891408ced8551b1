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

// childGCPercent is low to save memory: every host runs this child process, and it allocates little.
const childGCPercent = 50

// ChildMain is the main function of Driver's child process. ChildMain answers the
// requests on stdin until stdin is closed. Only this process loads NVML, which may
// hang or crash the process at any time.
func ChildMain(stdin, stdout *os.File) error {
	debug.SetGCPercent(childGCPercent)

	// NVML may print to stdout, so the answers use another file descriptor.
	answers, err := unix.FcntlInt(stdout.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("duplicate stdout: %w", err)
	}
	if err := unix.Dup2(int(os.Stderr.Fd()), int(stdout.Fd())); err != nil {
		return fmt.Errorf("redirect stdout: %w", err)
	}

	out := os.NewFile(uintptr(answers), "answers")
	defer out.Close()
	return (&server{out: out}).serve(stdin)
}

// server answers the requests in the child process. At any time, the parent waits for the
// answer to at most one methodWatch and one other request.
type server struct {
	outMu sync.Mutex
	out   io.Writer

	lib      *library // set by hello; after an error of hello, the parent sends no other request
	settings settings

	gpuMu   sync.Mutex                // held by the request that calls GPUs; see progress
	devices atomic.Pointer[[]*device] // of the latest list; nil: not listed yet

	watched   watchedDevices
	portCache portCache   // used by methodInventory only
	cache     sampleCache // used only by the current request of methodSamples
}

// serve answers each request in its own goroutine, except hello, which is the first
// one.
func (s *server) serve(in io.Reader) error {
	for requests := json.NewDecoder(in); ; {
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

func (s *server) answer(r request) {
	answer := response{ID: r.ID}
	p := &progress{server: s, id: r.ID}
	result, err := s.dispatch(r, p)
	p.endGPUCalls()
	if err == nil {
		answer.Result, err = json.Marshal(result)
	}

	if err != nil {
		answer.Error = err.Error()
		answer.Result = nil
	}
	s.send(answer)
}

func (s *server) send(answer response) {
	s.outMu.Lock()
	defer s.outMu.Unlock()
	if json.NewEncoder(s.out).Encode(answer) != nil {
		// The parent is gone or would wait for ever.
		os.Exit(1)
	}
}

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

func decodeArgs[A, R any](r request, f func(A) (R, error)) (any, error) {
	var args A
	if err := json.Unmarshal(r.Args, &args); err != nil {
		return nil, fmt.Errorf("decode %q arguments: %w", r.Method, err)
	}
	return f(args)
}

func (s *server) hello(set settings) (struct{}, error) {
	nodesErr := makeControlNodes(set.Root) // perhaps NVML works without these device nodes
	lib, err := openLibrary(set.LibraryPath)
	if err != nil && nodesErr != nil {
		err = fmt.Errorf("%w (%w)", err, nodesErr)
	}
	s.settings = set
	s.lib = lib
	return struct{}{}, err
}
