package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"
	"golang.org/x/sys/unix"

	"berth/guest/account"
	"berth/test/support/ports"
)

// lostConnections has what happens to the programs of a session when the connection ends. The results are those of
// OpenSSH 9.2, which TestLostConnections compares if the host has an sshd.
//
// Each script prints the names and PIDs of its programs. The names in survivors continue, all others end.
var lostConnections = map[string]struct {
	terminal  bool
	command   string // empty: an interactive shell
	input     string
	survivors []string
}{
	"command": {
		command:   `sleep 600 & echo background=$!; echo shell=$$; sh -c 'echo foreground=$$; exec sleep 600'; sleep 600`,
		survivors: []string{"background", "shell", "foreground"},
	},
	"script on standard input": { // as VS Code starts its server
		command:   "bash",
		input:     "sleep 600 >/dev/null 2>&1 & echo background=$!\necho shell=$$\n",
		survivors: []string{"background"},
	},
	"shell without a terminal": {
		input:     "sleep 600 & echo background=$!\necho shell=$$\n",
		survivors: []string{"background"},
	},
	"reader and writer": {
		command: `sh -c 'echo writer=$$; while sleep 0.01; do echo; done' & echo reader=$$; exec cat`,
	},
	"command on a terminal": {
		terminal: true,
		command: `sleep 600 & echo background=$!; nohup sleep 600 >/dev/null 2>&1 & echo nohup=$!; setsid sleep 600 & echo setsid=$!
			echo shell=$$; sh -c 'echo foreground=$$; exec sleep 600'; sleep 600`,
		survivors: []string{"nohup", "setsid"},
	},
	"shell on a terminal": {
		terminal: true,
		input: "sleep 600 & echo job=$!\nnohup sleep 600 >/dev/null 2>&1 & echo nohup=$!\nsleep 600 & disown; echo disowned=$!\n" +
			"echo shell=$$\nsh -c 'echo foreground=$$; exec sleep 600'\n",
		survivors: []string{"nohup", "disowned"},
	},
}

func TestLostConnections(t *testing.T) {
	signal.Ignore(unix.SIGHUP) // the servers inherit this, as if nohup had started them
	defer signal.Reset(unix.SIGHUP)
	for name, start := range sshServers() {
		for about, test := range lostConnections {
			t.Run(name+"/"+about, func(t *testing.T) {
				key := newKey(t)
				server := start(t, t.TempDir(), authorized(key))
				client := server.login(t, key)
				session := newSession(t, client)
				if test.terminal {
					noErrors(t, session.RequestPty("dumb", 24, 80, ssh.TerminalModes{}))
				}
				stdin, err := session.StdinPipe()
				noErrors(t, err)
				stdout, err := session.StdoutPipe()
				noErrors(t, err)
				if test.command == "" {
					noErrors(t, session.Shell())
				} else {
					noErrors(t, session.Start(test.command))
				}
				_, err = io.WriteString(stdin, test.input)
				noErrors(t, err)
				programs := readPIDs(t, stdout, strings.Count(test.command+test.input, "$$")+strings.Count(test.command+test.input, "$!"))
				// A shell that is just replacing itself by a program can lose a signal, with both servers.
				for name, pid := range programs {
					if !slices.Contains([]string{"shell", "reader", "writer"}, name) {
						eventually(t, name+" has started sleep", func() bool { return bytes.HasPrefix(commandLine(pid), []byte("sleep")) })
					}
				}
				noErrors(t, client.Close())
				server.waitForClients(t)
				for name, pid := range programs {
					if !slices.Contains(test.survivors, name) {
						eventually(t, name+" has ended", func() bool { return !isRunning(pid) })
					}
				}
				for _, name := range test.survivors {
					if !isRunning(programs[name]) {
						t.Errorf("%s ended with the connection", name)
					}
				}
			})
		}
	}
}

// sshServers returns the servers to compare: berth's and, if the host has one, OpenSSH's.
func sshServers() map[string]func(t *testing.T, dir, keys string) *testServer {
	servers := map[string]func(t *testing.T, dir, keys string) *testServer{"berth": startSSHD}
	if _, err := exec.LookPath("sshd"); err == nil {
		servers["OpenSSH"] = startOpenSSH
	}
	return servers
}

func startOpenSSH(t *testing.T, dir, keys string) *testServer {
	t.Helper()
	path, err := exec.LookPath("sshd") // sshd needs its absolute path
	noErrors(t, err)
	private := filepath.Join(dir, "host")
	noErrors(t, exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", private).Run(),
		os.WriteFile(filepath.Join(dir, "keys"), []byte(keys), 0o600))
	public, err := os.ReadFile(private + ".pub")
	noErrors(t, err)
	host, _, _, _, err := ssh.ParseAuthorizedKey(public)
	noErrors(t, err)
	_, port, _ := net.SplitHostPort(ports.Reserve(t))
	s := &testServer{address: "127.0.0.1:" + port, hostKey: ssh.FingerprintSHA256(host), user: account.Current().Name}
	s.cmd = exec.Command(path, "-D", "-e", "-f", "/dev/null", "-h", private, "-p", port, "-o", "ListenAddress=127.0.0.1",
		"-o", "AuthorizedKeysFile="+filepath.Join(dir, "keys"), "-o", "StrictModes=no", "-o", "PermitRootLogin=yes", "-o", "PidFile=none")
	noErrors(t, s.cmd.Start())
	t.Cleanup(func() {
		_ = s.cmd.Process.Signal(unix.SIGTERM)
		_ = s.cmd.Wait()
	})
	eventually(t, "sshd listens", func() bool {
		conn, err := net.Dial("tcp", s.address)
		if err == nil {
			conn.Close()
		}
		return err == nil
	})
	s.waitForClients = func(t *testing.T) {
		eventually(t, "sshd serves no client", func() bool {
			children, err := os.ReadFile(fmt.Sprintf("/proc/%[1]d/task/%[1]d/children", s.cmd.Process.Pid))
			return err == nil && len(children) == 0
		})
	}
	return s
}

var printedPID = regexp.MustCompile(`^(\w+)=(\d+)$`)

// readPIDs reads lines with the name and the PID of a program. The programs are killed at the end of the test.
func readPIDs(t *testing.T, output io.Reader, count int) map[string]int {
	t.Helper()
	pids := map[string]int{}
	for lines := bufio.NewScanner(output); len(pids) < count; {
		if !lines.Scan() {
			t.Fatalf("the output ended after %v", pids)
		}
		found := printedPID.FindStringSubmatch(lines.Text())
		if found == nil {
			continue // the echo of a typed line
		}
		pid, err := strconv.Atoi(found[2])
		noErrors(t, err)
		pids[found[1]] = pid
		t.Cleanup(func() { _ = unix.Kill(pid, unix.SIGKILL) })
	}
	return pids
}

// isRunning reports whether a process exists and is no zombie.
func isRunning(pid int) bool { return len(commandLine(pid)) > 0 }

func commandLine(pid int) []byte {
	line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	return line
}

// TestBackgroundPrograms checks what a client gets from a command that leaves a program in the background: the exit
// status at once, and without a terminal also the output of the program.
func TestBackgroundPrograms(t *testing.T) {
	for name, start := range sshServers() {
		t.Run(name, func(t *testing.T) {
			key := newKey(t)
			client := start(t, t.TempDir(), authorized(key)).login(t, key)
			fifo := filepath.Join(t.TempDir(), "fifo")
			noErrors(t, unix.Mkfifo(fifo, 0o600))
			channel, requests, err := client.OpenChannel("session", nil)
			noErrors(t, err)
			ok, err := channel.SendRequest("exec", true, ssh.Marshal(struct{ Command string }{"(read line <" + fifo + "; echo $line) & echo first; exit 3"}))
			if !ok || err != nil {
				t.Fatalf("the command was refused: %v", err)
			}
			for request := range requests {
				if request.Type == "exit-status" {
					if !bytes.Equal(request.Payload, []byte{0, 0, 0, 3}) {
						t.Errorf("the exit status is %v", request.Payload)
					}
					break
				}
			}
			go ssh.DiscardRequests(requests)
			noErrors(t, os.WriteFile(fifo, []byte("later\n"), 0))
			if output, err := io.ReadAll(channel); err != nil || string(output) != "first\nlater\n" {
				t.Errorf("the output is %q, %v", output, err)
			}

			session := newSession(t, client)
			noErrors(t, session.RequestPty("dumb", 24, 80, ssh.TerminalModes{}))
			session.Stdin = strings.NewReader("sleep 600 & echo job=$!\nexit 3\n")
			output, err := session.Output("bash -i")
			if exit := (*ssh.ExitError)(nil); !errors.As(err, &exit) || exit.ExitStatus() != 3 {
				t.Errorf("the shell on a terminal ended with %v", err)
			}
			if job := readPIDs(t, bytes.NewReader(output), 1)["job"]; !isRunning(job) {
				t.Error("the job ended with the shell")
			}
		})
	}
}

// TestPauseOfTheNetwork checks that the server tolerates a client without a network for a quarter of an hour, by the
// time until the kernel's next keep-alive.
func TestPauseOfTheNetwork(t *testing.T) {
	for name, start := range sshServers() {
		t.Run(name, func(t *testing.T) {
			key := newKey(t)
			server := start(t, t.TempDir(), authorized(key))
			server.login(t, key)
			port, err := strconv.Atoi(server.address[strings.LastIndex(server.address, ":")+1:])
			noErrors(t, err)
			eventually(t, "the connection waits for the next keep-alive", func() bool {
				four, _ := os.ReadFile("/proc/net/tcp")
				six, _ := os.ReadFile("/proc/net/tcp6")
				for line := range strings.Lines(string(four) + string(six)) {
					fields, wait := strings.Fields(line), int64(0) // local address, state and timer are the fields 1, 3 and 5
					if strings.HasSuffix(fields[1], fmt.Sprintf(":%04X", port)) && fields[3] == "01" {
						_, err := fmt.Sscanf(fields[5], "02:%X", &wait) // in hundredths of a second
						return err == nil && wait > 15*60*100
					}
				}
				return false
			})
		})
	}
}
