// Package faults injects faults into a cluster of real processes under client load. It checks that no acknowledged
// write is lost, no limit is exceeded, no GPU is double-booked, and writes recover quickly.
package faults

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"berth/api/client"
	"berth/test/support/hosts"
	"berth/test/support/need"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
	"berth/test/support/traffic"
)

var (
	seed = flag.Uint64("seed", 0, "the seed for the random order of the faults; 0 is a new seed for each run")
	many = flag.Int("many", len(faults), "the number of faults; with BERTH_TORTURE 400")
	only = flag.String("only", "", "inject only faults whose name contains this text")
)

const (
	servers = 3
	attempt = 2 * time.Second // timeout of a request to a server that may not answer
)

// faultTest is a cluster of three servers without containers and a worker with containers.
type faultTest struct {
	*testing.T
	rack    *hosts.Rack
	worker  *hosts.Host
	random  *rand.Rand // for the faults; each client has its own
	traffic *traffic.Traffic
	gpuRuns int  // required number of runs with a GPU
	cut     bool // the test kills servers, so a berthd that has ended is no error
	mu      sync.Mutex
	errors  []string
}

// Errorf also records the message. The end of the output repeats all messages, because the logs of
// the hosts are long.
func (tr *faultTest) Errorf(format string, args ...any) {
	tr.Helper()
	tr.mu.Lock()
	tr.errors = append(tr.errors, fmt.Sprintf(format, args...))
	tr.mu.Unlock()
	tr.T.Errorf(format, args...)
}

// bin is the folder with the programs of berth.
var bin string

func TestMain(m *testing.M) {
	tier.Full(m, "hosts")
	need.Containers(m)
	os.Exit(hosts.RunTests(m, &bin))
}

func TestFaults(t *testing.T) {
	if os.Getenv("BERTH_TORTURE") != "" {
		*many = 400
	}
	tr := newFaultTest(t)
	tr.chooseSeed()
	tr.prepare()
	began := time.Now()
	stop := tr.runUsers()
	suffered := tr.injectMany(*many)
	stop()
	t.Logf("%d faults in %s", *many, time.Since(began).Round(time.Second))
	suffered.report(t)
	tr.traffic.Check()
}

// chooseSeed gives the faults a new random order, unless the flag -seed is set.
func (tr *faultTest) chooseSeed() {
	if *seed == 0 {
		*seed = uint64(time.Now().UnixNano()) //nolint:gosec // any number will do
	}
	tr.Logf("again with: go test ./test/faults -run %s -seed %d", tr.Name(), *seed)
	tr.random = rand.New(rand.NewPCG(*seed, 0))
}

// newFaultTest creates servers without containers and a worker.
func newFaultTest(t *testing.T) *faultTest {
	tr := newHosts(t, servers, servers+1)
	tr.worker = tr.rack.Hosts[servers]
	return tr
}

// newHosts creates n hosts. The first serversOnly hosts have no containers.
func newHosts(t *testing.T, serversOnly, n int) *faultTest {
	return newRack(t, hosts.Config{Bin: bin, ServersOnly: serversOnly}, n)
}

func newRack(t *testing.T, config hosts.Config, n int) *faultTest {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	rack, err := hosts.New(ctx, config, n)
	if rack == nil {
		t.Fatal(err)
	}
	clear := func() error { return rack.Clear(context.Background()) }
	over := make(chan struct{})
	go func() { // an interrupted test runs no cleanup
		select {
		case <-ctx.Done():
			fmt.Fprintln(os.Stderr, "interrupted:", clear())
			os.Exit(1)
		case <-over:
		}
	}()
	tr := &faultTest{T: t, gpuRuns: 3, rack: rack, random: rand.New(rand.NewPCG(*seed, 0))}
	t.Cleanup(func() {
		close(over)
		stop()
		if t.Failed() || os.Getenv("BERTH_TEST_LOG") != "" {
			for _, h := range rack.Hosts {
				t.Logf("log of %s:\n%s", h.Name, lastLines(h.Log(), 200))
			}
			t.Logf("errors: %s", strings.Join(tr.errors, "\n"))
		}
		if err := clear(); err != nil {
			t.Error(err)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	return tr
}

func lastLines(text string, n int) string {
	if crash := strings.Index(text, "\ngoroutine "); crash >= 0 {
		return text[max(0, crash-1000):min(len(text), crash+5000)]
	}
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

// must fails the test after an error.
func (tr *faultTest) must(_ any, err error) {
	tr.Helper()
	if err != nil {
		tr.Fatal(err)
	}
}

// prepare creates the objects that the clients use.
func (tr *faultTest) prepare() {
	tr.Helper()
	ctx, first := tr.Context(), tr.rack.Hosts[0].Client()
	if err := tr.rack.FormCluster(ctx, servers); err != nil {
		tr.Fatal(err)
	}
	tr.traffic = traffic.New(tr, tr.servers(), *seed)
	tr.awaitReady(tr.worker)
	var archive bytes.Buffer
	if err := ociarchive.Write(&archive, ociarchive.Options{Name: "demo:latest"}); err != nil {
		tr.Fatal(err)
	}
	tr.must(first.ImportImage(ctx, &archive, client.ImportOptions{Node: tr.worker.Name}, nil))
}

// awaitReady waits until a host takes runs.
func (tr *faultTest) awaitReady(h *hosts.Host) {
	tr.Helper()
	if err := hosts.Eventually(tr.Context(), func(ctx context.Context) error {
		n, err := tr.rack.Hosts[0].Client().Nodes.Get(ctx, h.Name)
		if err == nil && !n.Ready {
			err = fmt.Errorf("%s isn't ready: %s", h.Name, n.Message)
		}
		return err
	}); err != nil {
		tr.Fatal(err)
	}
}
