package transfer

import "berth/model"

// maxDiskTasks and maxStreamTasks limit how many tasks of each kind a server runs at once, which bounds its memory use.
// maxDiskTasks is for volumes. maxStreamTasks applies separately to each other kind of data, such as logs or uploads.
var (
	maxDiskTasks = map[kind]int{
		kindAwaitedMove: 16,
		kindMove:        8,
		kindRestore:     8,
		kindBackup:      4,
		kindDeletion:    4,
		kindCheck:       4,
	}
	maxStreamTasks = map[kind]int{kindBackup: 8, kindDeletion: 16, kindCheck: 8}
)

// usage counts the running tasks in each scope.
type usage map[scope]int

// scope is a group of tasks that share a limit: all tasks of one kind, those that involve a given end (a node or the
// bucket), or those between a given pair of ends.
type scope struct {
	kind  kind
	of    model.SubjectKind
	a, b  string // the ends of the transfer, if the scope is restricted to them
	limit int
}

// scopesOf returns the scopes that a task counts against. One node or bucket can use at most half of the slots, and one
// pair a quarter. That way, a hung node or bucket can't take all of the server's slots, or all of another node's.
func scopesOf(t task) []scope {
	slots := maxStreamTasks[t.kind]
	if t.subject.IsDisk() {
		slots = maxDiskTasks[t.kind]
	}

	return []scope{
		{kind: t.kind, of: t.subject.Kind, limit: slots},
		{kind: t.kind, of: t.subject.Kind, a: t.from, limit: slots / 2},
		{kind: t.kind, of: t.subject.Kind, a: t.to, limit: slots / 2},
		{kind: t.kind, of: t.subject.Kind, a: min(t.from, t.to), b: max(t.from, t.to), limit: slots / 4},
	}
}

func (u usage) add(t task) {
	for _, s := range scopesOf(t) {
		u[s]++
	}
}

func (u usage) hasSlotFor(t task) bool {
	for _, s := range scopesOf(t) {
		if u[s] >= s.limit {
			return false
		}
	}
	return true
}
