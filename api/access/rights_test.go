package access

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"berth/api/apitest"
	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

// A long request ends at the moment when its API key, its token or its session ends, and not before.
func TestRightsEndInTime(t *testing.T) {
	tier.Invariant(t)
	wait := func(*apitest.Cluster) { time.Sleep(time.Nanosecond) }
	propose := func(cmd state.Command) func(*apitest.Cluster) {
		return func(c *apitest.Cluster) { c.As(model.RoleClusterAdmin, "root", cmd) }
	}
	const id = "abcdefghijkl"
	for name, c := range map[string]struct {
		key        string
		ttl        int64
		hasSession bool // the caller has a browser session or a token, for an hour
		then       func(*apitest.Cluster)
		wantsEnd   bool
	}{
		"the key expires":           {id, 3600, false, wait, true},
		"the key is revoked":        {id, 0, false, propose(&state.RevokeKey{ID: id}), true},
		"the key is rotated":        {id, 0, false, propose(&state.RotateKey{ID: id, Hash: model.HashKey("new")}), true},
		"another key changes":       {id, 0, false, propose(&state.CreateKey{ID: "bcdefghijklm", Kind: model.KeyAdmin, Hash: model.HashKey("b")}), false},
		"the session or token ends": {"", 0, true, wait, true},
		"the control socket":        {"", 0, false, wait, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster := apitest.NewCluster(t)
			cluster.As(model.RoleClusterAdmin, "root", &state.CreateKey{ID: id, Kind: model.KeyAdmin, Hash: model.HashKey("a"), TTLSeconds: c.ttl})
			time.Sleep(time.Until(cluster.At))
			g := &Gate{api: API{Cluster: cluster, Now: time.Now, Shutdown: t.Context()}}
			caller, s := Principal{User: "root", Role: model.RoleClusterAdmin, Key: c.key}, session{}
			if c.hasSession {
				s.ExpiresAt = cluster.At.Add(time.Hour)
			}
			ctx, stop := g.WithRights(withCredential(t.Context(), caller, s), func(state.View, Principal) bool { return true })
			defer stop()
			time.Sleep(time.Hour - 1)
			if synctest.Wait(); ctx.Err() != nil {
				t.Fatalf("%s: the request has ended too early", name)
			}
			c.then(cluster)
			if synctest.Wait(); errors.Is(context.Cause(ctx), errAccessEnded) != c.wantsEnd {
				t.Errorf("%s: %v", name, context.Cause(ctx))
			}
		})
	}
	if key := (&model.Key{}); isSameKey(nil, key) || isSameKey(key, nil) {
		t.Error("a missing key is valid")
	}
}
