package access

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/google/uuid"

	"berth/model"
	"berth/state"
)

// visitDuration is how long one audit record covers further requests from the same visit. Without it, a web app or a
// forwarded port would produce a record for each of its many requests.
const visitDuration = 10 * time.Minute

// visit identifies a caller's access to the inside of an instance or volume. entrance is the kind of access, such as a
// terminal, a port or the logs.
type visit struct {
	user     string
	key      string // ID of the caller's API key, if any
	object   string // ID of the instance or volume
	entrance state.Entrance
}

// recentVisits remembers when this server last wrote an audit record for each visit.
type recentVisits struct {
	mu sync.Mutex
	at map[visit]time.Time
}

// has reports whether a recent audit record still covers v.
func (r *recentVisits) has(v visit, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return now.Sub(r.at[v]).Abs() < visitDuration
}

// add notes that v was audited at now, and forgets expired visits.
func (r *recentVisits) add(v visit, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.at, func(_ visit, at time.Time) bool { return now.Sub(at) >= visitDuration })
	r.at[v] = now
}

// RecordEntering writes an audit record if the instance or volume with the given ID belongs to someone other than the
// caller. If it returns an error, the request must be refused. An owner's access isn't audited, so owners can reach
// their instances even when the cluster has no leader.
func (g *Gate) RecordEntering(ctx context.Context, caller Principal, objectID string, entrance state.Entrance) error {
	id, ownership := g.api.Cluster.View().EnteredObject(objectID)
	v := visit{user: caller.User, key: caller.Key, object: id, entrance: entrance}
	if ownership.Owner == caller.User || g.visits.has(v, g.api.Now()) {
		return nil
	}

	by := caller.StateCaller()
	by.RequestID = uuid.Must(uuid.NewV7()).String()
	if _, err := g.api.Cluster.Propose(ctx, &state.EnterInstance{ID: objectID, Entrance: entrance}, by); err != nil {
		cause := model.ErrorOf(err)
		return model.Errorf(cause.Code,
			"can't access another user's instance: failed to write the audit record: %s", cause.Message)
	}

	switch entrance {
	case state.EnterByWebApp, state.EnterByPort, state.EnterToList, state.EnterForLogs, state.EnterForTokens:
		// These kinds of access consist of many requests, which share one record.
		g.visits.add(v, g.api.Now())
	default:
		// Other kinds of access get a record for every request.
	}
	return nil
}
