package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"berth/api/client"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/ports"
	"berth/test/support/tier"
)

// holds counts the resources of a daemon process and the resources that the host has for the
// daemon.
type holds struct {
	testdaemon.Counts
	fds, goroutines, rules int
}

// countHeldBy counts the current resources of the daemon whose metrics are at endpoint.
func (d *daemon) countHeldBy(endpoint string) holds {
	d.T.Helper()
	_, body := get(d.T, "http://"+endpoint+"/metrics")
	h := holds{Counts: d.Leftovers(), rules: d.rules()}
	for line := range strings.Lines(body) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		n, _ := strconv.ParseFloat(value, 64)
		switch name {
		case "process_open_fds":
			h.fds = int(n)
		case "go_goroutines":
			h.goroutines = int(n)
		}
	}
	return h
}

// countedElements matches the elements of a set in which the kernel counts connections. An element stays for minutes
// after the end of a connection.
var countedElements = regexp.MustCompile(`(flags dynamic[^}]*?)\s+elements = {[^}]*}`)

// rules counts the packet filter rules of the daemon's network. The rules of other networks on the host don't count.
func (d *daemon) rules() (n int) {
	d.T.Helper()
	own := regexp.MustCompile(`\b` + regexp.QuoteMeta(d.Bridge) + `\b`)
	for _, args := range [][]string{{"nft", "list", "table", "inet", "berth-" + d.Bridge}, {"iptables", "-w", "-S"}} {
		out, err := exec.Command(args[0], args[1:]...).Output()
		if err != nil {
			d.T.Fatalf("%v: %v", args, err)
		}
		for line := range strings.Lines(countedElements.ReplaceAllString(string(out), "$1")) {
			if args[0] == "nft" || own.MatchString(line) {
				n++
			}
		}
	}
	return n
}

// TestNothingLeaks checks that repeated starts and stops leave no resources behind, neither on
// the host nor in the daemon. The instance has a volume, a network, a port, a probe and an exec
// process.
func TestNothingLeaks(t *testing.T) {
	tier.Full(t, "busy")
	t.Parallel()
	rounds := 20
	if os.Getenv("BERTH_TORTURE") != "" {
		rounds = 200
	}
	endpoint := ports.Reserve(t)
	// berthd keeps two files open for each block of user ids that a container has had. In the default range, the
	// containers of other tests would decide how many different blocks the instance gets.
	d := newDaemon(t, "--http-listen", endpoint, "--isolation-id-range", "1800000000-1800131071")
	d.Up()
	d.Prepare()
	d.createServer("web", "count")
	n := testdaemon.NewInstance("box", "web", 1)
	n.Start = new(bool)
	if _, err := d.Client.Instances.Create(t.Context(), n); err != nil {
		t.Fatal(err)
	}
	round := func() {
		t.Helper()
		d.StartInstance("box")
		d.Execute("box", "test -e /data")
		d.StopInstance("box")
	}
	for range 3 { // creates everything that is created only once
		round()
	}
	d.CheckClean()
	d.Client.Close()
	before := d.countHeldBy(endpoint)
	begun := time.Now()
	for range rounds {
		round()
	}
	t.Logf("%d rounds took %s", rounds, time.Since(begun).Round(time.Millisecond))
	d.Client.Close()
	var after holds
	d.Eventually("the resources are the same as before", func(context.Context) error {
		after = d.countHeldBy(endpoint)
		// slack allows a few more connections or timers. A leak adds at least one resource per
		// round.
		const slack = 10
		if after.Counts != before.Counts || after.rules != before.rules || after.fds > before.fds+slack || after.goroutines > before.goroutines+slack {
			return fmt.Errorf("before %+v, after %+v", before, after)
		}
		return nil
	})
	t.Logf("before %+v\nafter  %+v", before, after)
	inst, err := d.Client.Instances.Get(t.Context(), "box")
	if err != nil || inst.Attempts != rounds+3 {
		t.Errorf("%d runs in %d rounds (%v)", inst.Attempts, rounds+3, err)
	}
}

// TestUnknownGPUs checks that the warnings of the cluster and the node's GPU message name a
// configured UUID that no GPU of the host has.
func TestUnknownGPUs(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	page, err := d.Client.Devices.List(t.Context(), client.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	known, unknown := page.Items[0].UUID, "GPU-00000000-1111-2222-3333-444444444444"
	d.Signal(15)
	d.Args = []string{"--gpu-exclude", known + "," + unknown}
	d.Up()
	d.Eventually("a warning names the unknown GPU", func(ctx context.Context) error {
		s, err := d.Client.Status(ctx)
		if err != nil {
			return err
		}
		nodes, err := d.Client.Nodes.List(ctx, client.ListOptions{})
		if err != nil {
			return err
		}
		told := fmt.Sprint(s.Warnings)
		if !strings.Contains(told, unknown) || !strings.Contains(nodes.Items[0].Facts.GPUMessage, unknown) {
			return fmt.Errorf("warnings %q, node %q", told, nodes.Items[0].Facts.GPUMessage)
		}
		return nil
	})
	wantText(t, d.RunFailing("--gpu-include", "nonsense"), "gpu", "nonsense")
}
