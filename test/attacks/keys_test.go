package attacks

import (
	"testing"

	"berth/api/client"
	"berth/model"
	"berth/test/support/daemon"
	"berth/test/support/tier"
)

// TestKeysOfMembers checks that a key of a member doesn't permit what needs a cluster admin.
func TestKeysOfMembers(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	eve := d.As("eve", model.RoleMember)
	if _, err := eve.Instances.List(t.Context(), client.ListOptions{}); err != nil {
		t.Errorf("a member can't list instances: %v", err)
	}
	for _, kind := range []model.KeyKind{model.KeyAdmin, model.KeyMetrics} {
		if _, err := eve.CreateKey(t.Context(), model.CreateKeyRequest{Kind: kind}); model.CodeOf(err) != model.CodeDenied {
			t.Errorf("a member creates a key of kind %s: %v", kind, err)
		}
	}
}
