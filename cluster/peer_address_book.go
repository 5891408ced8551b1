package cluster

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
)

// addressBook has the addresses at which servers have answered. An address is only a hint: each connection checks the
// certificate of the server. The zero value is ready for use, by any goroutine.
type addressBook struct {
	mu     sync.Mutex
	found  map[string]string // by node id
	inUse  map[string]string // IP address and port of the session that this node has opened, by node id
	failed []string          // addresses without a server in the latest search, each with the reason
}

// get returns the address at which a server has answered last, or else the address from the list of servers.
func (b *addressBook) get(node, listed string) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return cmp.Or(b.found[node], listed)
}

// set saves the address of a server, and reports whether the address is new.
func (b *addressBook) set(node, address string) (isNew bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.found == nil {
		b.found = map[string]string{}
	}
	isNew = b.found[node] != address
	b.found[node] = address
	return isNew
}

// forget deletes the address of a server, unless a search has found another address meanwhile.
func (b *addressBook) forget(node, address string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.found[node] == address {
		delete(b.found, node)
	}
}

// use marks the address of a session until release is called.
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

// setFailed saves the failures of a search, and reports whether they differ from those of the search before.
func (b *addressBook) setFailed(failed []string) (isNew bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	isNew = !slices.Equal(b.failed, failed)
	b.failed = failed
	return isNew
}

// advice returns the addresses that were tried in vain, and what an operator can do.
func (b *addressBook) advice() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.failed) == 0 {
		return connectAdvice
	}
	return "No response from " + strings.Join(b.failed, ", ") + ". " + connectAdvice
}
