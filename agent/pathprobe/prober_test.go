package pathprobe

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"testing"
	"time"

	"berth/agent/locks"
	"berth/model"
	"berth/runtime/runtimetest"
	"berth/test/support/tier"
)

var hosts = [2]netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")}

// testEnd is a Prober whose sockets are on the loopback interface.
type testEnd struct {
	*Prober
	t        *testing.T
	rank     int
	networks *runtimetest.FakeNetworks
}

func newEnds(t *testing.T) (a, b testEnd) {
	subnet := rand.Uint32() //nolint:gosec // keeps the sockets of parallel tests apart
	var ends [2]testEnd
	for rank := range ends {
		networks := runtimetest.NewFakeNetworks(t.TempDir())
		p := New(Host{
			GangPort: 7182, InNetNS: func(_ string, do func() error) error { return do() },
			Route: func(from, _ netip.Addr) (model.NetworkInterface, error) {
				return model.NetworkInterface{Address: from.String()}, nil
			},
		}, networks, locks.New(), slog.New(slog.DiscardHandler))
		p.addressOf = func(rank int) netip.Addr {
			return netip.AddrFrom4([4]byte{127, byte(subnet>>8) | 1, byte(subnet), byte(rank + 1)})
		}
		p.tries = 1500
		ends[rank] = testEnd{p, t, rank, networks}
		t.Cleanup(func() { _, _ = ends[rank].try(model.PathStepClose) })
	}
	return ends[0], ends[1]
}

func (e testEnd) try(step model.PathStep) (model.PathTestAnswer, error) {
	return e.TestPath(e.t.Context(), model.PathTestRequest{Test: "t1", Step: step, Hosts: hosts, Rank: e.rank, PacketBytes: 1450})
}

func (e testEnd) do(step model.PathStep) model.PathTestAnswer {
	e.t.Helper()
	answer, err := e.try(step)
	if err != nil {
		e.t.Fatalf("%s: %v", step, err)
	}
	return answer
}

// hasNetwork reports whether the attachment exists. Only an attachment in use is locked against the garbage collector.
func (e testEnd) hasNetwork() bool {
	e.t.Helper()
	e.mu.Lock()
	defer e.mu.Unlock()
	_, isAttached := e.networks.Attached(networkID)
	if isLocked := e.locks.IsLocked(locks.Network(networkID)); isLocked != isAttached {
		e.t.Errorf("attached: %t, locked: %t", isAttached, isLocked)
	}
	return isAttached
}

func TestOpenPath(t *testing.T) {
	tier.Gate(t)
	a, b := newEnds(t)
	a.do(model.PathStepOpen)
	if got := b.do(model.PathStepOpen); got.GangPort != 7182 || got.PacketBytes == 0 || got.Interface.Address != "10.0.0.2" || !b.hasNetwork() {
		t.Errorf("open: %+v", got)
	}
	if spec, _ := a.networks.Attached(networkID); spec.Gang.Ranks[0].VNI <= model.MaxRankVNI || spec.Gang.Ranks[1].VNI <= model.MaxRankVNI {
		t.Errorf("a run can have a VNI of %+v", spec.Gang)
	}
	if got := a.do(model.PathStepProbe); got.RoundTrip <= 0 || !got.HasFullEcho {
		t.Errorf("probe: %+v", got)
	}
	if got := a.do(model.PathStepSend); got.BitsPerSecond <= 0 {
		t.Errorf("send: %+v", got)
	}
	if _, err := a.try(model.PathStepSend); model.CodeOf(err) != model.CodeConflict {
		t.Errorf("second send: %v", err)
	}
	if a.do(model.PathStepClose).HasReceived || !b.do(model.PathStepClose).HasReceived {
		t.Error("only rank 1 has received probes")
	}
	if a.hasNetwork() || b.hasNetwork() {
		t.Error("a network is left")
	}
}

// A hostile worker has reported the address of a third host. The worker can forge echoes, but doesn't see the probes.
func TestNoDataWithoutTheRightEcho(t *testing.T) {
	a, _ := newEnds(t)
	a.tries = 2
	third, err := net.DialUDP("udp4", net.UDPAddrFromAddrPort(netip.AddrPortFrom(a.addressOf(1), testPort)),
		net.UDPAddrFromAddrPort(netip.AddrPortFrom(a.addressOf(0), testPort)))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = third.Close() }()
	a.do(model.PathStepOpen)
	for range 2 * roundTrips {
		if _, err := third.Write((&header{kindEcho})[:]); err != nil {
			t.Fatal(err)
		}
	}
	if got := a.do(model.PathStepProbe); got != (model.PathTestAnswer{}) {
		t.Errorf("probe: %+v", got)
	}
	if _, err := a.try(model.PathStepSend); model.CodeOf(err) != model.CodeConflict {
		t.Errorf("send: %v", err)
	}
}

func TestOneTestAtATime(t *testing.T) {
	a, _ := newEnds(t)
	a.do(model.PathStepOpen)
	for _, step := range []model.PathStep{model.PathStepOpen, model.PathStepProbe, model.PathStepClose} {
		if _, err := a.TestPath(t.Context(), model.PathTestRequest{Test: "t2", Step: step, Hosts: hosts}); model.CodeOf(err) != model.CodeConflict {
			t.Errorf("%s of another test: %v", step, err)
		}
	}
	if !a.hasNetwork() {
		t.Error("the other test has removed the network")
	}
}

func TestAbandonedTestEnds(t *testing.T) {
	a, _ := newEnds(t)
	a.do(model.PathStepOpen)
	e := a.current
	e.expiry.Reset(0)
	select {
	case <-e.closed.Done():
	case <-time.After(6 * time.Minute):
	}
	if a.hasNetwork() {
		t.Error("the network is left")
	}
	a.do(model.PathStepOpen)
}

func TestFailedOpenLeavesNothing(t *testing.T) {
	a, _ := newEnds(t)
	failure := errors.New("no sockets")
	a.host.InNetNS = func(string, func() error) error { return failure }
	if _, err := a.try(model.PathStepOpen); !errors.Is(err, failure) || a.hasNetwork() {
		t.Errorf("error %v, or the network is left", err)
	}
}
