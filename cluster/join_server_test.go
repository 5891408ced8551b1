package cluster

import (
	"testing"
	"time"

	"berth/cluster/trust"
	"berth/model"
)

// A server without a leader may lack the newest tokens, so the server must not tell a host that its token is wrong.
func TestUnknownTokenIsRefusedOnlyWithALeader(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		all := startThree(t)
		join := func() error {
			token := trust.NewToken(trust.Worker, all[2].AuthorityHash())
			_, err := Join(t.Context(), JoinConfig{Dir: t.TempDir(), Server: all[2].Address(), Token: token.Text(), Name: "gpu-1"})
			return err
		}
		wantCode(t, withLeader(join), model.CodeDenied)
		all[0].stop()
		all[1].stop()
		eventually(t, "the last server knows no leader", func() bool { return all[2].leader.route().leader == "" })
		wantCode(t, join(), model.CodeUnavailable)
	})
}

func TestJoinRequestLimits(t *testing.T) {
	now := time.Unix(1000, 0)
	for _, c := range []struct {
		version uint64
		skew    time.Duration
		refused bool
	}{
		{7, 0, false}, {8, 0, false}, {6, 0, true},
		{7, maxJoinClockSkew, false}, {7, -maxJoinClockSkew, false},
		{7, maxJoinClockSkew + 1, true}, {7, -maxJoinClockSkew - 1, true},
	} {
		in := joinRequest{Version: c.version, Now: now.Add(c.skew)}
		if err := in.check(7, now); (err != nil) != c.refused {
			t.Errorf("version %d, clock %s ahead: %v, want a refusal: %v", c.version, c.skew, err, c.refused)
		}
	}
}
