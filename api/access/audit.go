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

// visitDuration is how long one audit record stands for further requests of the same visit. A web application or a
// forwarded port causes many requests.
const visitDuration = 10 * time.Minute

// visit is the access of a caller to the inside of an instance or volume. The entrance is the kind of access, such as a
// terminal, a port or the logs.
type visit struct {
	user, key, object string
	entrance          state.Entrance
}

// recentVisits has the times of the latest audit records that this server has proposed.
type recentVisits struct {
	mu sync.Mutex
	at map[visit]time.Time
}

func (r *recentVisits) has(v visit, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return now.Sub(r.at[v]).Abs() < visitDuration
}

func (r *recentVisits) add(v visit, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.at, func(_ visit, at time.Time) bool { return now.Sub(at) >= visitDuration })
	r.at[v] = now
}

// RecordEntering writes an audit record if the instance or volume with an id belongs to another user than the caller.
// After an error, the caller must not enter. Owners need no record, so they can also enter without a leader.
func (g *Gate) RecordEntering(ctx context.Context, caller Principal, objectID string, entrance state.Entrance) error {
	id, o := g.api.Cluster.View().EnteredObject(objectID)
	v := visit{caller.User, caller.Key, id, entrance}
	if o.Owner == caller.User || g.visits.has(v, g.api.Now()) {
		return nil
	}

	by := caller.StateCaller()
	by.RequestID = uuid.Must(uuid.NewV7()).String()
	if _, err := g.api.Cluster.Propose(ctx, &state.EnterInstance{ID: objectID, Entrance: entrance}, by); err != nil {
		cause := model.ErrorOf(err)
		return model.Errorf(cause.Code, "can't access another user's instance: failed to write the audit record: %s", cause.Message)
	}

	switch entrance {
	case state.EnterByWebApp, state.EnterByPort, state.EnterToList, state.EnterForLogs, state.EnterForTokens:
		g.visits.add(v, g.api.Now())
	default: // each request has its own record
	}
	return nil
}
