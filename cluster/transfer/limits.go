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
	kind    kind
	subject model.SubjectKind // the kind of data that the tasks transfer

	// end1 and end2 are node IDs, or empty for the bucket. An end that the scope doesn't use is empty too. So the scope
	// of all tasks and the scope of the bucket's tasks differ only in limit, which is part of the key.
	end1, end2 string

	limit int // the most tasks that can run at once
}

// scopesOf returns the scopes that a task counts against. One node or bucket can use at most half of the slots, and one
// pair a quarter. That way, a hung node or bucket can't take all of the server's slots, or all of another node's.
func scopesOf(t task) []scope {
	slots := maxStreamTasks[t.kind]
	if t.subject.IsDisk() {
		slots = maxDiskTasks[t.kind]
	}

	return []scope{
		{kind: t.kind, subject: t.subject.Kind, limit: slots},
		{kind: t.kind, subject: t.subject.Kind, end1: t.from, limit: slots / 2},
		{kind: t.kind, subject: t.subject.Kind, end1: t.to, limit: slots / 2},
		{kind: t.kind, subject: t.subject.Kind, end1: min(t.from, t.to), end2: max(t.from, t.to), limit: slots / 4},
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
