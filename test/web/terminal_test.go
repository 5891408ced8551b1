package web

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"

	"berth/model"
	"berth/test/support/browser"
	"berth/test/support/daemon"
	"berth/test/support/tier"
)

// cable is a TCP proxy whose connections a test can cut.
type cable struct {
	address string
	mu      sync.Mutex
	isCut   bool
	conns   []net.Conn
}

func newCable(t *testing.T, to string) *cable {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := &cable{address: listener.Addr().String()}
	t.Cleanup(func() { listener.Close(); c.setCut(true) })
	go func() {
		for near, err := listener.Accept(); err == nil; near, err = listener.Accept() {
			c.connect(near, to)
		}
	}()
	return c
}

func (c *cable) connect(near net.Conn, to string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isCut {
		near.Close()
		return
	}
	far, err := net.Dial("tcp", to)
	if err != nil {
		near.Close()
		return
	}
	c.conns = append(c.conns, near, far)
	go func() { _, _ = io.Copy(near, far); near.Close() }()
	go func() { _, _ = io.Copy(far, near); far.Close() }()
}

func (c *cable) setCut(isCut bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isCut = isCut; isCut {
		for _, conn := range c.conns {
			conn.Close()
		}
	}
}

// A terminal comes back with its screen, its shell and its program: after a cut connection, a reload, and a restart of
// berthd. An admin who opens the terminal of the same instance gets another shell.
func TestTerminalComesBack(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	inst := d.Create("nb", "demo")
	d.WaitFor("nb", "running")
	line := newCable(t, d.HTTP)
	p := newPage(t, d)
	code, err := d.Client.CreateLoginCode(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	screen := "instances/" + inst.ID + "?tab=terminal"
	u := p.address(screen)
	u.Host, u.Fragment = line.address, "code="+code.Code
	state := func(name string) browser.Step { return browser.See(`.terminal-frame[data-state="` + name + `"]`) }
	enter := func(keys, want string) {
		t.Helper()
		p.do(keys, state("open"), browser.Script(`document.querySelector('.xterm-helper-textarea').focus()`), browser.Type(keys+"\r"), browser.SeeText(want))
	}
	once := browser.WaitFor(`document.querySelector('.xterm-rows').innerText.split("started 42").length === 2`)

	p.do("the terminal", browser.Open(u), state("open"), browser.WaitFor(`document.querySelector('.xterm-rows').innerText.includes("#")`))
	// The question for the position of the cursor must not be answered again in a replay.
	enter(`n=42; echo $$ >/tmp/shell; stty -icanon; printf '\033[6n'; read -r -d R _; stty icanon; echo started $n; `+
		`until test -e /tmp/go; do sleep 0.1; done; echo went on $n; rm /tmp/go; while read -r l; do echo "got <$l>"; done`, "started 42")
	line.setCut(true)
	p.do("the cut", state("lost"), once)
	d.Execute("nb", "touch /tmp/go; while test -e /tmp/go; do sleep 0.1; done")
	line.setCut(false)
	p.do("the output during the cut", state("open"), browser.SeeText("went on 42"), once)
	enter("cut", "got <cut>")

	u.Fragment = ""
	p.do("the reload", browser.Open(u), state("open"), browser.SeeText("got <cut>"))
	enter("reload", "got <reload>")

	d.Kill()
	d.Wait()
	p.do("berthd is gone", state("lost"))
	d.Up()
	enter("restart", "got <restart>")

	other := newPage(t, d)
	other.signIn(d.As("anna", model.RoleAdmin), screen)
	other.do("the shell of the admin", state("open"), browser.Script(`document.querySelector('.xterm-helper-textarea').focus()`),
		browser.Type("echo \"own <$n>\"\r"), browser.SeeText("own <>"), browser.WaitFor(`!document.body.innerText.includes("got <")`))
	other.b.Close()

	p.do("the end", browser.ClickText("Close shell"), state("ended"))
	if code, said := d.Inside("nb", "kill -0 $(cat /tmp/shell)"); code == 0 {
		t.Errorf("the shell still runs: %s", said)
	}
	p.do("a new shell", browser.ClickText("New shell"))
	enter(`echo "new <$n>"`, "new <>")
	enter("exit 3", "Shell exited with code 3.")
	d.Eventually("only the holder of the admin's terminal is left", func(context.Context) error {
		if _, said := d.Inside("nb", `cat /proc/[0-9]*/cmdline 2>/dev/null | tr '\0' '\n' | grep '^terminal'`); strings.TrimSpace(said) != "terminal-holder" {
			return fmt.Errorf("processes: %s", said)
		}
		return nil
	})
	d.StopInstance("nb")
}
