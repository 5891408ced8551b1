package cluster

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"berth/cluster/link"
	"berth/cluster/trust"
	"berth/internal/durablefile"
	"berth/internal/message"
	"berth/internal/retry"
	"berth/model"
)

// pathAddresses is where a node asks a server for the addresses of all servers it knows, including its own.
const pathAddresses = "/node/addresses"

const (
	// Searches for servers back off exponentially from minSearchPause to maxSearchPause.
	minSearchPause = time.Second
	maxSearchPause = 8 * time.Second

	// searchTimeout limits one step of a search: a request, a DNS query or a handshake.
	searchTimeout = 3 * time.Second
)

// connectAdvice tells an operator how to point a node at servers whose addresses have changed.
const connectAdvice = "If the server addresses changed, run berthd connect ADDRESS on this node with a server's current address"

// serverSearch finds servers whose addresses have changed. Both servers and workers use it.
type serverSearch struct {
	mesh        *mesh
	joinState   *savedJoinState
	listed      func() map[string]string // returns a new map of the other servers' addresses, keyed by node ID
	lacksLeader func() bool              // reports whether this node has lost contact with the leader
}

// serversToDial returns the listed servers. While there's no leader, the list may be out of date, so it adds any other
// servers that a search has found. Once there's a leader again, it forgets those.
func (s *serverSearch) serversToDial() map[string]string {
	all := s.listed()
	lacksLeader := s.lacksLeader()
	for node, address := range s.mesh.addresses.copyFound() {
		switch _, listed := all[node]; {
		case listed:
		case lacksLeader:
			all[node] = address
		default:
			s.mesh.addresses.forget(node, address)
		}
	}
	return all
}

// run searches for servers whenever that's needed, until ctx is canceled.
func (s *serverSearch) run(ctx context.Context) {
	for pause := minSearchPause; retry.Sleep(ctx, pause, nil); {
		pause = min(2*pause, maxSearchPause)
		if !s.isNeeded() {
			s.mesh.addresses.setFailed(nil)
			pause = minSearchPause
		} else if s.searchOnce(ctx) {
			pause = minSearchPause // the found server may know further servers
		}
	}
}

// isNeeded reports whether this node has no leader or can't dial one of the listed servers.
func (s *serverSearch) isNeeded() bool {
	inUse := s.mesh.addresses.copyInUse()
	for node := range s.listed() {
		if inUse[node] == "" {
			return true
		}
	}
	return s.lacksLeader()
}

// searchOnce probes every known address, and reports whether it found a server at a new one.
func (s *serverSearch) searchOnce(ctx context.Context) (hasFound bool) {
	own := s.mesh.link.Identity()
	book := &s.mesh.addresses
	listed := s.listed()
	m := s.joinState.get()
	addresses := slices.Concat(m.knownAddresses(s.joinState.dir), slices.Collect(maps.Values(listed)), s.askServers(ctx))
	probes := probeAll(ctx, own, addresses, slices.Collect(maps.Values(book.copyInUse())))
	var failed []string
	for _, p := range probes {
		_, isListed := listed[p.Node]
		switch {
		case p.Err != nil:
			failed = append(failed, p.String())
		case p.Node == own.Peer().Node || !isListed && !s.lacksLeader() || book.copyInUse()[p.Node] != "": // needs no new session
		case hasAnswered(probes, p.Node, book.get(p.Node, "")): // a server with several addresses keeps the saved address
		default:
			if book.set(p.Node, p.Address) {
				s.mesh.log.Info("discovered server", "server", p.Node, "address", p.Address)
				hasFound = true
			}
		}
	}

	hasOtherFailures := book.setFailed(failed)
	if hasOtherFailures && len(failed) > 0 && !hasFound && s.lacksLeader() && ctx.Err() == nil {
		s.mesh.log.Warn("no contact with the leader. " + book.advice())
	}

	s.mesh.notifier.Notify()
	return hasFound
}

// hasAnswered reports whether one of the probes found node at address.
func hasAnswered(probes []Probe, node, address string) bool {
	return slices.ContainsFunc(probes, func(p Probe) bool { return p.Err == nil && p.Node == node && p.Address == address })
}

// askServers returns the addresses that the connected servers know. A server that has moved can still dial out, so its
// peers can learn its new address by asking it.
func (s *serverSearch) askServers(ctx context.Context) (addresses []string) {
	for node := range s.serversToDial() {
		if client := s.mesh.client(node); client != nil {
			var known []string
			asking, cancel := context.WithTimeout(ctx, searchTimeout)
			_ = link.Call(asking, client, pathAddresses, struct{}{}, &known) // the next search asks again
			cancel()
			addresses = append(addresses, known...)
		}
	}
	return addresses
}

// handleAddresses is the server side of askServers.
func (c *Cluster) handleAddresses(context.Context, struct{}) (addresses []string, _ error) {
	for node, listed := range c.otherServers() {
		addresses = append(addresses, c.network.mesh.addresses.get(node, listed))
	}
	return append(addresses, c.Address()), nil
}

// knownAddresses returns all server addresses in the node's files. It reads connectFile every time, because Connect
// may write it while berthd is running.
func (m *JoinState) knownAddresses(dir string) []string {
	text, _ := os.ReadFile(filepath.Join(dir, connectFile)) // #nosec G304 -- below the data directory; most hosts have no such file
	all := slices.Concat(strings.Fields(string(text)), m.ServerAddresses, strings.Fields(m.JoinedAt))
	for _, s := range m.Servers {
		all = append(all, s.Address)
	}
	return all
}

// KnowsAddress reports whether address is this node's own, or a server address in the data directory dir.
func (m *JoinState) KnowsAddress(dir, address string) bool {
	return address == m.Address || slices.Contains(m.knownAddresses(dir), address)
}

// Connect tells the node with the data directory dir where to find its cluster's servers. It works while berthd is
// running. The addresses replace those from an earlier call, but only if one of the cluster's servers answers at one
// of them.
func Connect(ctx context.Context, dir string, addresses []string) ([]Probe, error) {
	addresses, err := model.NormalizeServerAddresses("ADDRESS", addresses)
	if err != nil {
		return nil, err
	}

	m, err := LoadJoinState(dir)
	if err != nil {
		return nil, err
	}

	own, err := trust.LoadIdentity(filepath.Join(dir, identityFile))
	if errors.Is(err, fs.ErrNotExist) || err == nil && m.IsAlone() {
		return nil, message.Errorf("this node (data directory %s) isn't part of a multi-node cluster", dir).
			Advise("To add it to one: `berthd join`")
	} else if err != nil {
		return nil, err
	}

	probes := probeAll(ctx, own, addresses, nil)
	if !slices.ContainsFunc(probes, func(p Probe) bool { return p.Err == nil && p.Node != own.Peer().Node }) {
		return probes, message.Errorf("no other server in this cluster responded (nothing was changed)").
			Advise("Check that berthd is running on the server and that its tls_listen port is open")
	}
	return probes, durablefile.Write(filepath.Join(dir, connectFile), []byte(strings.Join(addresses, "\n")+"\n"))
}
