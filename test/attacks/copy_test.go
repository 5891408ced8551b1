package attacks

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"berth/test/support/daemon"
	"berth/test/support/tier"
)

// TestCopies attacks people who copy files out of a container, and people who share a host.
func TestCopies(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	for name, test := range map[string]func(*testing.T, *daemon.Daemon){
		"a copy changes nothing beside it": copyOfTrap, "a user without rights logs in with a key": keyOfNeighbour,
	} {
		t.Run(name, func(t *testing.T) {
			here := *d
			here.T = t
			test(t, &here)
		})
	}
}

// copyOfTrap copies a directory twice, as an administrator would do who looks after a job. The
// first time, names in the directory are links that lead out of the copy. The second time, they are
// directories with files for those places.
func copyOfTrap(t *testing.T, d *daemon.Daemon) {
	d.Run("up", "trap", "--template", "shell", "--var", "image="+daemon.ImageName,
		"--cpus", "0.5", "--memory", "128MiB", "--storage", "64MiB")
	home := t.TempDir()
	victim := filepath.Join(home, ".bashrc")
	if err := os.WriteFile(victim, []byte("good"), 0o600); err != nil {
		t.Fatal(err)
	}
	fetch := func(args ...string) {
		t.Helper()
		cmd := d.BerthCommand(t.Context(), append([]string{"cp"}, args...)...)
		cmd.Dir = home
		if said, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("cp %v: %v\n%s", args, err, said)
		}
	}
	d.Execute("trap", "mkdir -p /results && cd /results && ln -s .. up && ln -s "+home+" abs && ln -s ../.bashrc file && ln -s "+home+" /top && echo data >f")
	fetch("trap:/results", ".")
	d.Execute("trap", "cd /results && rm up abs file && mkdir up abs && echo evil | tee up/.bashrc abs/.bashrc >file")
	fetch("trap:/results", ".")
	fetch("trap:/results/up", "results/up")
	// The name of the copy itself is a link at first.
	d.Execute("trap", "mkdir /empty && rm /top && ln -s empty /top")
	fetch("trap:/top", "top")
	d.Execute("trap", "rm /top && mkdir /top && echo evil >/top/.bashrc")
	fetch("trap:/top/.bashrc", "top")

	if text, err := os.ReadFile(victim); string(text) != "good" {
		t.Errorf("the file beside the copy has %q, %v", text, err)
	}
	for _, name := range []string{"results/up/.bashrc", "results/abs/.bashrc", "results/file", "top/.bashrc"} {
		if text, err := os.ReadFile(filepath.Join(home, name)); string(text) != "evil\n" {
			t.Errorf("%s in the copy has %q, %v", name, text, err)
		}
	}
}

// neighbour is a user of this host without any rights.
type neighbour struct {
	*daemon.Daemon
	home string
}

func (n *neighbour) command(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", line)
	cmd.Dir = n.home
	cmd.Env = []string{"HOME=" + n.home, "PATH=" + filepath.Dir(daemon.Binary("berth")) + ":/usr/bin:/bin"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	return cmd
}

func (n *neighbour) run(line string) (said string, code int) {
	n.T.Helper()
	out, err := n.command(n.T.Context(), line).CombinedOutput()
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return string(out), exit.ExitCode()
	}
	if err != nil {
		n.T.Fatal(err)
	}
	return string(out), 0
}

// keyOfNeighbour checks that a user who shares the host gets nothing without a key, and works with
// a key like any other member, without the group that gives the rights of root.
func keyOfNeighbour(t *testing.T, d *daemon.Daemon) {
	n := &neighbour{d, t.TempDir()}
	for _, dir := range []string{daemon.Dir(), filepath.Dir(daemon.Binary("berth")), d.Dir, filepath.Dir(n.home)} {
		if err := os.Chmod(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Chown(n.home, 65534, 65534); err != nil {
		t.Fatal(err)
	}
	socket := filepath.Join(d.Dir, "api.sock")
	if said, code := n.run("berth ps -a --socket " + socket); code != 4 || !strings.Contains(said, "berth login") {
		t.Errorf("without a key: exit code %d: %s", code, said)
	}
	if said, code := n.run("berth ps -a --socket " + d.Socket()); code != 4 || !strings.Contains(said, "berth member add nobody --key") {
		t.Errorf("on the control socket: exit code %d: %s", code, said)
	}
	// The last line that the administrator sees is what the neighbour runs.
	lines := strings.Split(strings.TrimSpace(d.Run("member", "add", "nobody", "--key")), "\n")
	for _, step := range []struct{ line, want string }{
		{lines[len(lines)-1] + " --socket " + socket, "Logged in to cluster"},
		{"stat -c %a .config/berth/config.toml", "600"},
		{"berth status", "Cluster"},
		{"berth up mine --template shell --image " + daemon.ImageName + " --cpus 0.5 --memory 128MiB --storage 64MiB", "mine is running"},
		{"echo 1,2 >data.csv && berth cp data.csv mine:/workspace/ && berth exec mine -- cat /workspace/data.csv", "1,2"},
		{"berth cp mine:/workspace/data.csv back.csv && cat back.csv", "1,2"},
		{"berth logs mine", ""},
	} {
		if said, code := n.run(step.line); code != 0 || !strings.Contains(said, step.want) {
			t.Fatalf("%s: exit code %d: %s", step.line, code, said)
		}
	}
	if said, code := n.run("berth admin node drain " + d.Name); code == 0 {
		t.Errorf("a member drained a node: %s", said)
	}
	n.forward()
}

// forward connects to a port of the neighbour's container.
func (n *neighbour) forward() {
	n.T.Helper()
	ctx, stop := context.WithTimeout(n.T.Context(), daemon.Patience)
	defer stop()
	n.Execute("mine", "httpd -p 127.0.0.1:8000 -h /workspace")
	cmd := n.command(ctx, "exec berth port-forward mine 0:8000")
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		n.T.Fatal(err)
	}
	defer func() { stop(); _ = cmd.Wait() }()
	line, _ := bufio.NewReader(out).ReadString('\n')
	address, _, _ := strings.Cut(strings.TrimPrefix(line, "Forwarding "), " ")
	conn, err := net.Dial("tcp", address)
	if err != nil {
		n.T.Fatalf("%q: %v", line, err)
	}
	defer conn.Close()
	_, err = io.WriteString(conn, "GET /data.csv HTTP/1.0\r\n\r\n")
	if said, err := io.ReadAll(conn); err != nil || !strings.Contains(string(said), "1,2") {
		n.T.Errorf("the port answers %q, %v", said, err)
	}
	if err != nil {
		n.T.Error(err)
	}
}
