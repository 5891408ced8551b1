// Package locks tracks ownership of a node's exclusive resources: instance volumes, instance ports and network
// attachments. An instance's next run waits until the previous one releases them.
package locks

import "sync"

// Volume names a volume.
func Volume(id string) string { return "volume " + id }

// Cache names a cache. Runs share it, so they take it with Adopt.
func Cache(id string) string { return "cache " + id }

// Instance names the host ports of an instance.
func Instance(id string) string { return "instance " + id }

// Network names the network attachment of a run.
func Network(run string) string { return "network " + run }

// Table has the owners of each resource. Owners are ids of runs, or, for other work, names that can be shown in messages.
// Table is safe for concurrent use.
type Table struct {
	mu     sync.Mutex
	owners map[string]map[string]bool // resource → owner
}

// New returns a table without owners.
func New() *Table { return &Table{owners: map[string]map[string]bool{}} }

// TryLock locks all resources for owner, or none. TryLock returns another owner of
// one of them, or "" on success.
func (t *Table) TryLock(owner string, resources ...string) (other string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, resource := range resources {
		for user := range t.owners[resource] {
			if user != owner {
				return user
			}
		}
	}
	t.add(owner, resources)
	return ""
}

// Adopt adds an owner to resources that may have other owners. Adopt is for containers that the agent finds on the host:
// they use their resources already, so they can't wait for a lock.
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

// Unlock releases all resources of an owner.
func (t *Table) Unlock(owner string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for resource, owners := range t.owners {
		if delete(owners, owner); len(owners) == 0 {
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

// Reset releases all resources of all owners.
func (t *Table) Reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	clear(t.owners)
}
