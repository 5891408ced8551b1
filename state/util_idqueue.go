package state

// idQueue is a queue of ids without duplicates.
type idQueue struct {
	ids      []string
	isQueued map[string]bool
}

func (q *idQueue) add(id string) {
	if q.isQueued == nil {
		q.isQueued = map[string]bool{}
	}
	if !q.isQueued[id] {
		q.ids, q.isQueued[id] = append(q.ids, id), true
	}
}

func (q *idQueue) next() (id string) {
	id, q.ids = q.ids[0], q.ids[1:]
	delete(q.isQueued, id)
	return id
}
