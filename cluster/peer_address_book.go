package cluster

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
)

// addressBook remembers the addresses at which servers have answered. An address is only a hint, since every
// connection verifies the server's certificate. The zero value is ready to use, and it's safe for concurrent use.
type addressBook struct {
	mu     sync.Mutex
	found  map[string]string // where each server last answered, keyed by node ID
	inUse  map[string]string // the IP address and port of each open connection that this node dialed, keyed by node ID
	failed []string          // the addresses at which the latest serverSearch found no server, each with the reason
}

// get returns the address at which a server last answered, or fallback if there is none.
func (b *addressBook) get(node, fallback string) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return cmp.Or(b.found[node], fallback)
}

// set records a server's address, and reports whether it has changed.
func (b *addressBook) set(node, address string) (changed bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.found == nil {
		b.found = map[string]string{}
	}
	changed = b.found[node] != address
	b.found[node] = address
	return changed
}

// forget deletes a server's entry if it still holds address. A search may have found a newer address in the meantime.
func (b *addressBook) forget(node, address string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.found[node] == address {
		delete(b.found, node)
	}
}

// use records that this node is connected to a server at address, until release is called.
func (b *addressBook) use(node, address string) (release func()) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.inUse == nil {
		b.inUse = map[string]string{}
	}
	b.inUse[node] = address

	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.inUse[node] == address {
			delete(b.inUse, node)
		}
	}
}

func (b *addressBook) copyFound() map[string]string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.found)
}

func (b *addressBook) copyInUse() map[string]string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.inUse)
}

// setFailed records a search's failures, and reports whether they differ from the previous search's.
func (b *addressBook) setFailed(failed []string) (changed bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	changed = !slices.Equal(b.failed, failed)
	b.failed = failed
	return changed
}

// advice returns a message that lists the addresses that didn't respond, and says what an operator can do.
func (b *addressBook) advice() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.failed) == 0 {
		return connectAdvice
	}
	return "No response from " + strings.Join(b.failed, ", ") + ". " + connectAdvice
}
