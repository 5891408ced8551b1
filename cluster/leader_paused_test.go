package cluster

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"berth/cluster/trust"
	"berth/state"
	"berth/test/support/tier"
)

// pausedEnv is the environment variable with the data directory for a child process of the
// test, which runs a server and answers questions about its state.
const pausedEnv = "BERTH_CLUSTER_TEST_PAUSED"

// servePausedChild answers each line with two values of a register: from View and from
// Consistent.
func servePausedChild(dir string) {
	id, err := LoadNodeID(dir)
	if err != nil {
		panic(err)
	}
	joined, err := LoadJoinState(dir)
	if err != nil {
		panic(err)
	}
	c, err := Open(Config{Dir: dir, NodeID: id, Name: "paused", Store: state.New(), Listen: joined.Address, Timers: fastTimers, RaftMultiplier: testMultiplier})
	if err != nil {
		panic(err)
	}
	go func() { panic(c.Run(context.Background())) }()
	r := simRegister{id: "ws-1"}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		has := r.in(c.View())
		var view state.View
		err := withLeader(func() (err error) {
			view, err = c.Consistent(context.Background())
			return err
		})
		if err != nil {
			panic(err)
		}
		fmt.Println(has, r.in(view))
	}
}

// startPausable starts a server in its own process.
func startPausable(t *testing.T, first *testServer) (id string, child *exec.Cmd, ask func(), answer func() (has, gives int)) {
	t.Helper()
	dir, i := t.TempDir(), first.invite(trust.Server, 1)
	if _, err := joinWithLeader(JoinConfig{Dir: dir, Server: i.Address, Token: i.Token, Name: "paused", Listen: freePort(t)}); err != nil {
		t.Fatal(err)
	}
	id, err := LoadNodeID(dir)
	if err != nil {
		t.Fatal(err)
	}
	child = exec.Command(os.Args[0])
	child.Env = append(os.Environ(), pausedEnv+"="+dir)
	child.Stderr = os.Stderr
	in, err := child.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := child.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		child.Process.Kill()
		child.Wait()
	})
	lines := bufio.NewReader(out)
	return id, child, func() { io.WriteString(in, "?\n") }, func() (has, gives int) {
		if _, err := fmt.Fscanln(lines, &has, &gives); err != nil {
			t.Fatalf("the server that was paused: %v, %v", err, child.Wait())
		}
		return has, gives
	}
}

// A leader that was paused while another server was elected doesn't know of the new leader. Its
// state is old, and it must not return that state as consistent.
func TestPausedLeader(t *testing.T) {
	tier.Full(t, "hosts")
	const times = 20
	first := startFirstServer(t)
	first.propose(createWorkspace("ws-1"), admin)
	rest := []*testServer{first, startJoined(t, "host-2", first.invite(trust.Server, 1))}
	id, child, ask, answer := startPausable(t, first)
	old := 0
	for n := 1; n <= times; n++ {
		eventually(t, "the third server leads", func() bool {
			for _, c := range rest {
				if c.Status().Role == "leader" {
					transferTo(c, id)
				}
			}
			return first.Status().Leader == id
		})
		ask()
		answer() // waits until the server knows that it leads
		child.Process.Signal(syscall.SIGSTOP)
		next := leader(t, rest)
		text := fmt.Sprint(n)
		next.propose(&state.UpdateWorkspace{ID: "ws-1", Description: &text}, admin)
		ask()
		child.Process.Signal(syscall.SIGCONT)
		has, gives := answer()
		if has < n {
			old++
		}
		if gives < n {
			t.Errorf("pause %d: it gave %d as current, %d was acknowledged", n, gives, n)
		}
	}
	t.Logf("in %d of %d pauses what it had was old", old, times)
	if old < times/2 {
		t.Error("it mostly knew of the next leader before it was asked: the test shows little")
	}
}

func transferTo(c *testServer, id string) {
	known := c.raft.GetConfiguration()
	if known.Error() != nil {
		return
	}
	for _, s := range known.Configuration().Servers {
		if string(s.ID) == id && s.Suffrage == raft.Voter {
			_ = c.raft.LeadershipTransferToServer(s.ID, s.Address).Error() // repeated after an error
		}
	}
}
