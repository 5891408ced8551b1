package server

import (
	"testing"

	"berth/model"
)

// A user's secret and the workspace's secret can have one name.
func TestSecretsOfOneName(t *testing.T) {
	r := newRig(t)
	for _, c := range []struct{ isShared, owner string }{{"false", admin}, {"true", ""}, {"false", admin}} {
		s := decode[model.NamedSecret](t, r.request("PUT", "workspaces/default/secrets/token", `{"value":"x","shared":`+c.isShared+`}`), 200)
		if s.Owner != c.owner {
			t.Errorf("shared: %s; the secret belongs to %q", c.isShared, s.Owner)
		}
	}
}
