package pid1

import (
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"berth/agent/guard"
	spec "berth/model/process"
	"berth/runtime/diagnose"
)

// process is a snapshot of one process in the container, read from /proc. It has what stopPlan needs in order to decide
// how to stop the process.
type process struct {
	guard.ProcessStat
	pid             int
	isShell         bool
	isSessionServer bool // an SSH server, or a berth-helper process that keeps a web UI terminal open

	// handled is the signal that makes the process shut down gracefully: the container's stop signal if the process
	// has a handler for it, or else SIGTERM. It's 0 if the process handles neither.
	handled unix.Signal

	// underTorchrun is true for the ranks that torchrun started, and for their descendants.
	underTorchrun bool
	// localRank is the value of $LOCAL_RANK at the start of the process, or empty if it had none.
	localRank string

	ignoresTerm  bool
	readsPipe    bool // the standard input is a pipe
	isBackground bool // ignores SIGINT or SIGQUIT, like a background job of a shell without job control
}

// leadsTerminal reports whether the process is a session leader with a controlling terminal.
func (p *process) leadsTerminal() bool { return p.HasTerminal && p.Session == p.pid }

// seesOwnProcesses reports whether this process is PID 1 and /proc belongs to its PID namespace. Otherwise, the PIDs
// in /proc may refer to processes outside the container.
func seesOwnProcesses() bool {
	self, err := os.Readlink("/proc/self")
	return err == nil && self == "1" && os.Getpid() == 1
}

// readProcesses returns all processes in /proc except this one, sorted by PID. stop is the container's stop signal.
func readProcesses(stop unix.Signal) []process {
	names, _ := filepath.Glob("/proc/[0-9]*") // only fails for an invalid pattern
	var processes []process
	for _, name := range names {
		pid, err := strconv.Atoi(filepath.Base(name))
		if err != nil || pid == os.Getpid() {
			continue
		}
		if p, err := readProcess(pid, stop); err == nil { // fails if the process just exited
			processes = append(processes, p)
		}
	}

	slices.SortFunc(processes, func(a, b process) int { return a.pid - b.pid })
	return processes
}

func readProcess(pid int, stop unix.Signal) (process, error) {
	dir := fmt.Sprintf("/proc/%d/", pid)
	stat, statErr := guard.ReadStat(pid)
	status, statusErr := os.ReadFile(dir + "status")
	command, commandErr := os.ReadFile(dir + "cmdline")
	if err := errors.Join(statErr, statusErr, commandErr); err != nil {
		return process{}, err
	}

	p := process{pid: pid, ProcessStat: stat}
	p.readCommand(string(command))

	// Like any Go program, berth-helper installs handlers even for signals that it discards. So it would appear to
	// handle a custom stop signal, although it doesn't.
	if strings.HasPrefix(string(command), spec.HelperPath+"\x00") {
		stop = unix.SIGTERM
	}
	p.readSignals(string(status), stop)

	environment, _ := os.ReadFile(dir + "environ") // fails for processes of other users
	p.readEnvironment(string(environment))

	input, _ := os.Readlink(dir + "fd/0") // fails for processes of other users
	p.readsPipe = strings.HasPrefix(input, "pipe:")
	return p, nil
}

// readSignals fills in p's signal fields from the masks in status, which is the content of /proc/PID/status.
func (p *process) readSignals(status string, stop unix.Signal) {
	masks := map[string]uint64{}
	for line := range strings.Lines(status) {
		if name, value, ok := strings.Cut(line, ":"); ok && strings.HasPrefix(name, "Sig") {
			masks[name], _ = strconv.ParseUint(strings.TrimSpace(value), 16, 64)
		}
	}

	has := func(mask uint64, s unix.Signal) bool { return mask&(1<<(s-1)) != 0 }
	handled := masks["SigCgt"]

	// A blocked signal counts as handled too, because programs that use sigwait or signalfd block the signals that they
	// wait for. But two kinds of process only block signals for a moment: a shell while it starts a program, and a
	// process between fork and exec, which is recognizable because it blocks even SIGSEGV.
	blocksBriefly := p.isShell || has(masks["SigBlk"], unix.SIGSEGV)
	if !blocksBriefly {
		handled |= masks["SigBlk"]
	}

	for _, s := range []unix.Signal{stop, unix.SIGTERM} {
		if has(handled, s) {
			p.handled = s
			break
		}
	}

	p.ignoresTerm = has(masks["SigIgn"], unix.SIGTERM)
	p.isBackground = has(masks["SigIgn"], unix.SIGINT) || has(masks["SigIgn"], unix.SIGQUIT)
}

// readCommand sets p.isShell and p.isSessionServer from command, which is the content of /proc/PID/cmdline.
func (p *process) readCommand(command string) {
	name, rest, _ := strings.Cut(command, "\x00")
	name = path.Base(strings.TrimPrefix(name, "-")) // a login shell's name starts with a hyphen
	p.isShell = diagnose.IsShell(name)

	// Inside a container, the berth-helper binary is named "helper".
	helperSession := name == "helper" && (strings.HasPrefix(rest, "sshd\x00") || strings.HasPrefix(rest, "terminal"))
	p.isSessionServer = strings.HasPrefix(name, "sshd") || helperSession
}

// readEnvironment sets p.underTorchrun and p.localRank from environment, which is the content of /proc/PID/environ.
func (p *process) readEnvironment(environment string) {
	for variable := range strings.SplitSeq(environment, "\x00") {
		switch name, value, _ := strings.Cut(variable, "="); name {
		case "TORCHELASTIC_RUN_ID":
			p.underTorchrun = true
		case "LOCAL_RANK":
			p.localRank = value
		}
	}
}
