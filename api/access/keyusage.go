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

// keyUsage collects the times of use until Run writes them to the log.
type keyUsage struct {
	mu   sync.Mutex
	last map[string]int64 // key id → µs since 1970
}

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

func (u *keyUsage) takeAll() map[string]int64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	last := u.last
	u.last = nil
	return last
}

// Run writes the last use of API keys to the Raft log from time to time, until ctx ends.
func (g *Gate) Run(ctx context.Context) error {
	tick := time.NewTicker(keyUsagePrecision / 2)
	defer tick.Stop()

	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}

		if last := g.keyUsage.takeAll(); len(last) > 0 {
			if _, err := g.api.Cluster.Propose(ctx, &state.NoteKeyUse{Used: last}, state.Caller{Role: model.RoleSystem}); err != nil && ctx.Err() == nil {
				g.api.Log.Debug("failed to record API key usage", "error", err)
			}
		}
	}
}
