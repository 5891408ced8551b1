// Package locks tracks ownership of a node's exclusive resources: instance volumes, instance ports and network
// attachments. A run is one execution of an instance's container, and the next run waits until the previous one
// releases these resources.
package locks

import "sync"

// Volume returns the resource name for a volume.
func Volume(id string) string { return "volume " + id }

// Cache returns the resource name for a job cache. Runs share caches, so they lock them with Adopt.
func Cache(id string) string { return "cache " + id }

// Instance returns the resource name for an instance's host ports.
func Instance(id string) string { return "instance " + id }

// Network returns the resource name for a run's network attachment.
func Network(run string) string { return "network " + run }

// Table records who holds each resource. An owner is a run ID or, for other work, a human-readable name that can appear
// in messages. A Table is safe for concurrent use.
type Table struct {
	mu     sync.Mutex
	owners map[string]map[string]bool // the set of owners for each resource
}

// New returns an empty Table.
func New() *Table { return &Table{owners: map[string]map[string]bool{}} }

// TryLock locks all the resources for owner and returns "". If another owner holds any of them, it locks nothing and
// returns that owner. Locking is reentrant: a resource that owner already holds isn't a conflict.
func (t *Table) TryLock(owner string, resources ...string) (other string) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for _, resource := range resources {
		for holder := range t.owners[resource] {
			if holder != owner {
				return holder
			}
		}
	}
	t.add(owner, resources)
	return ""
}

// Adopt adds owner to the resources even if they have other owners. It's for shared resources, and for containers that
// the agent finds on the host, which are already using their resources and can't wait for a lock.
func (t *Table) Adopt(owner string, resources ...string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.add(owner, resources)
}

func (t *Table) add(owner string, resources []string) {
	for _, resource := range resources {
		if t.owners[resource] == nil {
			t.owners[resource] = map[string]bool{}
		}
		t.owners[resource][owner] = true
	}
}

// Unlock releases every resource that owner holds.
func (t *Table) Unlock(owner string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for resource, owners := range t.owners {
		delete(owners, owner)
		if len(owners) == 0 {
			delete(t.owners, resource)
		}
	}
}

// IsLocked reports whether any of the resources has an owner.
func (t *Table) IsLocked(resources ...string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, resource := range resources {
		if len(t.owners[resource]) > 0 {
			return true
		}
	}
	return false
}

// Reset releases every resource, whoever holds it.
func (t *Table) Reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	clear(t.owners)
}
