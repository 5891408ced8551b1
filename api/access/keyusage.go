package access

import (
	"context"
	"sync"
	"time"

	"berth/model"
	"berth/state"
)

// keyUsagePrecision limits how often the last use of a key is written to the Raft log.
const keyUsagePrecision = 10 * time.Minute

// keyUsage remembers when each API key was last used, until Gate.Run writes those times to the Raft log.
type keyUsage struct {
	mu   sync.Mutex
	last map[string]int64 // Unix microseconds, keyed by key ID
}

// record notes that k was used at now, unless the time stored with the key is still recent enough.
func (u *keyUsage) record(k *model.Key, now time.Time) {
	if now.Sub(k.LastUsedAt) < keyUsagePrecision {
		return
	}

	u.mu.Lock()
	defer u.mu.Unlock()
	if u.last == nil {
		u.last = map[string]int64{}
	}
	u.last[k.ID] = now.UnixMicro()
}

// takeAll returns the recorded times and clears them.
func (u *keyUsage) takeAll() map[string]int64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	last := u.last
	u.last = nil
	return last
}

// Run periodically records in the Raft log when API keys were last used, until ctx is canceled.
func (g *Gate) Run(ctx context.Context) error {
	tick := time.NewTicker(keyUsagePrecision / 2)
	defer tick.Stop()

	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}

		last := g.keyUsage.takeAll()
		if len(last) == 0 {
			continue
		}

		_, err := g.api.Cluster.Propose(ctx, &state.NoteKeyUse{Used: last}, state.Caller{Role: model.RoleSystem})
		if err != nil && ctx.Err() == nil {
			g.api.Log.Debug("failed to record API key usage", "error", err)
		}
	}
}
