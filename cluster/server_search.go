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
//
// Every node has a list of the cluster's servers. When a listed server can't be reached, or there's no leader, the
// search probes every address that the node knows with a TLS handshake. It records which server answered where in the
// mesh's address book, and the mesh (this node's connections to servers) then dials the new address.
type serverSearch struct {
	mesh        *mesh
	joinState   *savedJoinState
	listed      func() map[string]string // returns a new map of the other servers' addresses, keyed by node ID
	lacksLeader func() bool              // reports whether this node has lost contact with the leader
}

// serversToDial returns the listed servers. While there's no leader, the list may be out of date, so it adds any other
// servers that a search has found. Once there's a leader again, it forgets those.
func (s *serverSearch) serversToDial() map[string]string {
	servers := s.listed()
	lacksLeader := s.lacksLeader()
	for node, address := range s.mesh.addresses.copyFound() {
		if _, listed := servers[node]; listed {
			continue
		}
		if lacksLeader {
			servers[node] = address
		} else {
			s.mesh.addresses.forget(node, address)
		}
	}
	return servers
}

// run searches for servers whenever that's needed, until ctx is canceled.
func (s *serverSearch) run(ctx context.Context) {
	pause := minSearchPause
	for retry.Sleep(ctx, pause, nil) {
		if !s.isNeeded() {
			s.mesh.addresses.setFailed(nil)
			pause = minSearchPause
			continue
		}

		found := s.searchOnce(ctx)
		if found {
			pause = minSearchPause // the server that was found may know of others
		} else {
			pause = min(2*pause, maxSearchPause)
		}
	}
}

// isNeeded reports whether this node has no leader or isn't connected to one of the listed servers.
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
func (s *serverSearch) searchOnce(ctx context.Context) (found bool) {
	own := s.mesh.link.Identity()
	book := &s.mesh.addresses
	listed := s.listed()
	js := s.joinState.get()

	// Probe every address except those that this node is already connected to.
	addresses := js.knownAddresses(s.joinState.dir)
	addresses = slices.AppendSeq(addresses, maps.Values(listed))
	addresses = append(addresses, s.askServers(ctx)...)
	inUse := book.copyInUse()
	probes := probeAll(ctx, own, addresses, slices.Collect(maps.Values(inUse)))

	var failed []string
	for _, p := range probes {
		if p.Err != nil {
			failed = append(failed, p.String())
			continue
		}

		// Skip this node itself and servers that are already connected. Unlisted servers matter only while there's no
		// leader.
		isSelf := p.Node == own.Peer().Node
		_, isListed := listed[p.Node]
		wanted := !isSelf && (isListed || s.lacksLeader())
		connected := book.copyInUse()[p.Node] != ""
		if !wanted || connected {
			continue
		}

		// If a server answers at several addresses, stick with the saved one.
		saved := book.get(p.Node, "")
		if hasAnswered(probes, p.Node, saved) {
			continue
		}

		if changed := book.set(p.Node, p.Address); changed {
			s.mesh.log.Info("discovered server", "server", p.Node, "address", p.Address)
			found = true
		}
	}

	// Only warn when the failures have changed, so that repeated searches don't flood the log.
	failuresChanged := book.setFailed(failed)
	stuck := len(failed) > 0 && !found
	if failuresChanged && stuck && s.lacksLeader() && ctx.Err() == nil {
		s.mesh.log.Warn("no contact with the leader. " + book.advice())
	}

	s.mesh.notifier.Notify()
	return found
}

// hasAnswered reports whether one of the probes found node at address.
func hasAnswered(probes []Probe, node, address string) bool {
	return slices.ContainsFunc(probes, func(p Probe) bool {
		return p.Err == nil && p.Node == node && p.Address == address
	})
}

// askServers returns the addresses that the connected servers know. A server that has moved can still dial out, so its
// peers can learn its new address by asking it.
func (s *serverSearch) askServers(ctx context.Context) (addresses []string) {
	for node := range s.serversToDial() {
		client := s.mesh.client(node)
		if client == nil {
			continue
		}

		var known []string
		callCtx, cancel := context.WithTimeout(ctx, searchTimeout)
		_ = link.Call(callCtx, client, pathAddresses, struct{}{}, &known) // if this fails, the next search asks again
		cancel()
		addresses = append(addresses, known...)
	}
	return addresses
}

// handleAddresses is the server side of askServers.
func (c *Cluster) handleAddresses(context.Context, struct{}) ([]string, error) {
	var addresses []string
	for node, listed := range c.otherServers() {
		addresses = append(addresses, c.network.mesh.addresses.get(node, listed))
	}
	return append(addresses, c.Address()), nil
}

// knownAddresses returns all server addresses in the node's files. It reads connectFile every time, because Connect
// may write it while berthd is running.
func (js *JoinState) knownAddresses(dir string) []string {
	// Ignore errors, because most nodes don't have this file.
	data, _ := os.ReadFile(filepath.Join(dir, connectFile)) // #nosec G304 -- below the data directory

	addresses := slices.Concat(strings.Fields(string(data)), js.ServerAddresses, strings.Fields(js.JoinAddress))
	for _, s := range js.Servers {
		addresses = append(addresses, s.Address)
	}
	return addresses
}

// KnowsAddress reports whether address is this node's own, or a server address in the data directory dir.
func (js *JoinState) KnowsAddress(dir, address string) bool {
	return address == js.Address || slices.Contains(js.knownAddresses(dir), address)
}

// Connect tells the node with the data directory dir where to find its cluster's servers. It works while berthd is
// running. The addresses replace those from an earlier call, but only if at least one leads to another server in this
// cluster.
func Connect(ctx context.Context, dir string, addresses []string) ([]Probe, error) {
	addresses, err := model.NormalizeServerAddresses("ADDRESS", addresses)
	if err != nil {
		return nil, err
	}

	js, err := LoadJoinState(dir)
	if err != nil {
		return nil, err
	}

	own, err := trust.LoadIdentity(filepath.Join(dir, identityFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if errors.Is(err, fs.ErrNotExist) || js.IsAlone() {
		return nil, message.Errorf("this node (data directory %s) isn't part of a multi-node cluster", dir).
			Advise("To add it to one: `berthd join`")
	}

	probes := probeAll(ctx, own, addresses, nil)
	foundServer := slices.ContainsFunc(probes, func(p Probe) bool {
		return p.Err == nil && p.Node != own.Peer().Node
	})
	if !foundServer {
		return probes, message.Errorf("no other server in this cluster responded (nothing was changed)").
			Advise("Check that berthd is running on the server and that its tls_listen port is open")
	}

	lines := strings.Join(addresses, "\n") + "\n"
	return probes, durablefile.Write(filepath.Join(dir, connectFile), []byte(lines))
}
