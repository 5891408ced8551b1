// Package pathprobe implements one end of a network check between two nodes (berth admin node check --with). The nodes
// form a gang with networks but no containers. Test packets therefore take the same route as training traffic, and need
// no extra firewall port. Package api/networkcheck coordinates the two ends.
package pathprobe

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"berth/agent/locks"
	"berth/internal/retry"
	"berth/internal/words"
	"berth/model"
	"berth/runtime"
)

const (
	// networkID names the attachment: the network namespace of the test. No run has the id, so the garbage collector
	// removes the attachment after a crash.
	networkID = "path-test"
	// firstVNI is the VXLAN network identifier of the first host (rank 0). Rank 1 has the next number.
	firstVNI = model.MaxRankVNI + 1
	// testPort is the UDP and TCP port inside of the attachment.
	testPort = 5201

	lifetime      = 3 * time.Minute // a test ends by itself after this time, in case its server has failed
	detachTimeout = 30 * time.Second
	lockInterval  = 50 * time.Millisecond
)

// Host has what a test needs from this host in addition to runtime.Networks.
type Host struct {
	GangPort int // UDP port of gangs
	// InNetNS calls a function in the network namespace at a path. Sockets that the function opens stay in the namespace.
	InNetNS func(path string, do func() error) error
	// Route returns the interface by which packets from an address of this host leave for another host.
	Route func(from, to netip.Addr) (model.NetworkInterface, error)
}

// Prober takes part in one test at a time. Prober is safe for concurrent use.
type Prober struct {
	host     Host
	networks runtime.Networks
	locks    *locks.Table
	log      *slog.Logger

	// Tests change these fields.
	addressOf func(rank int) netip.Addr
	tries     int

	mu      sync.Mutex // held during the steps open and close
	current *endpoint  // nil: no test is open
}

// New returns a Prober.
func New(host Host, networks runtime.Networks, table *locks.Table, log *slog.Logger) *Prober {
	return &Prober{host: host, networks: networks, locks: table, log: log, addressOf: runtime.RankAddress, tries: probeTries}
}

// TestPath implements model.NodeService.
func (p *Prober) TestPath(ctx context.Context, r model.PathTestRequest) (model.PathTestAnswer, error) {
	if r.Step == model.PathStepOpen {
		return p.open(ctx, &r)
	}
	p.mu.Lock()
	e := p.current
	p.mu.Unlock()
	if e == nil || e.test != r.Test {
		return model.PathTestAnswer{}, model.Errorf(model.CodeConflict, "network check was interrupted, possibly by a berthd restart").
			Advise("Try again")
	}
	switch r.Step {
	case model.PathStepProbe:
		return e.probe(ctx, r.PacketBytes)
	case model.PathStepSend:
		rate, err := e.send(ctx)
		return model.PathTestAnswer{BitsPerSecond: rate}, err
	case model.PathStepClose:
		return model.PathTestAnswer{HasReceived: e.hasReceived.Load()}, p.close(e)
	}
	return model.PathTestAnswer{}, model.InvalidField("step", "unknown step %q", r.Step)
}

func (p *Prober) open(ctx context.Context, r *model.PathTestRequest) (answer model.PathTestAnswer, err error) {
	if r.Rank != 0 && r.Rank != 1 {
		return answer, model.InvalidField("rank", "must be 0 or 1 (got %d)", r.Rank)
	}
	answer.GangPort = p.host.GangPort
	if answer.Interface, err = p.host.Route(r.Hosts[r.Rank], r.Hosts[1-r.Rank]); err != nil {
		return answer, model.Errorf(model.CodeConflict, "%v", err).
			Advise("Check [network] gang_address in berthd.toml on both nodes")
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current != nil {
		return answer, model.Errorf(model.CodeConflict, "another network check is already running").
			Advise("Try again in %s", words.Duration(lifetime))
	}
	// The garbage collector holds this lock while it removes the network of an earlier test.
	for p.locks.TryLock(networkID, locks.Network(networkID)) != "" {
		if !retry.Sleep(ctx, lockInterval, nil) {
			return answer, context.Cause(ctx)
		}
	}
	e, err := p.attach(ctx, r)
	if err != nil {
		return answer, errors.Join(fmt.Errorf("create test network: %w", err), p.detach())
	}
	e.expiry = time.AfterFunc(lifetime, func() {
		if err := p.close(e); err != nil {
			p.log.Warn("failed to clean up after abandoned network check; will retry", "error", err)
		}
	})
	p.current, answer.PacketBytes = e, e.mtu
	return answer, nil
}

// attach creates the network of a test, and starts to answer the other host.
func (p *Prober) attach(ctx context.Context, r *model.PathTestRequest) (*endpoint, error) {
	attachment, err := p.networks.Attach(ctx, runtime.NetworkSpec{ID: networkID, Hostname: networkID, Gang: &runtime.GangSpec{
		Rank: r.Rank,
		Ranks: []runtime.GangRank{
			{Name: networkID + "-0", Host: r.Hosts[0], VNI: firstVNI},
			{Name: networkID + "-1", Host: r.Hosts[1], VNI: firstVNI + 1},
		},
	}})
	if err != nil {
		return nil, err
	}
	e := &endpoint{
		test: r.Test, tries: p.tries, peer: netip.AddrPortFrom(p.addressOf(1-r.Rank), testPort),
		inNetNS: func(do func() error) error { return p.host.InNetNS(attachment.NetNS, do) },
	}
	return e, e.listen(netip.AddrPortFrom(p.addressOf(r.Rank), testPort))
}

// close ends a test unless the test has ended already.
func (p *Prober) close(e *endpoint) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current != e {
		return nil
	}
	p.current = nil
	e.expiry.Stop()
	return errors.Join(e.close(), p.detach())
}

// detach removes the network. After an error the garbage collector tries again.
func (p *Prober) detach() error {
	defer p.locks.Unlock(networkID)
	ctx, cancel := context.WithTimeout(context.Background(), detachTimeout)
	defer cancel()
	return p.networks.Detach(ctx, networkID)
}
