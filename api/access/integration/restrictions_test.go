package integration

import (
	"context"
	"strings"
	"testing"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/model"
	"berth/test/support/tier"
)

// adminTokens accepts each token as that of a cluster admin.
type adminTokens struct{ expiresAt time.Time }

func (a adminTokens) Verify(context.Context, string) (access.TokenClaims, error) {
	return access.TokenClaims{User: "ann", Admin: true, ExpiresAt: a.expiresAt}, nil
}

// TestWhatATokenIssues checks that credentials end with the token of the identity provider that has created them, also
// through a browser, unless the operator allows more.
func TestWhatATokenIssues(t *testing.T) {
	tier.Invariant(t)
	const sshKey = `{"name":"laptop","public_key":"ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"}`
	const tokenTime = 30 * time.Second
	for _, setting := range []time.Duration{0, 10 * time.Minute} {
		want := tokenTime + setting
		r := newRig(t)
		start := r.At
		r.now = func() time.Time { return start }
		r.restart(func(c *api.Config) { c.TokenVerifier, c.KeyLifetime = adminTokens{start.Add(tokenTime)}, setting })
		program, webApp := &browser{rig: r, header: []string{"Authorization", "Bearer token", "Content-Type", "application/json"}}, &browser{rig: r}
		newCode := func() model.LoginCode {
			return decode[model.LoginCode](t, program.send("POST", api.BasePath+"/login-codes", ""), 201)
		}
		decode[access.SessionInfo](t, webApp.signIn(`{"code":"`+newCode().Code+`"}`), 200)
		for _, c := range []struct {
			by         *browser
			path, body string
		}{
			{program, "keys", `{"kind":"user"}`}, {program, "keys", `{"kind":"admin","ttl_seconds":3600}`}, {webApp, "keys", `{"kind":"user","user":"bob"}`},
			{program, "workspaces/default/ssh-keys", sshKey}, {program, "cluster/tokens", `{}`},
		} {
			a := c.by.send("POST", api.BasePath+"/"+c.path, c.body, "Content-Type", "application/json")
			if end := decode[map[string]any](t, a, 201)["expires_at"]; end != start.Add(want).Format(time.RFC3339) {
				t.Errorf("with the setting %s, %s %s expires at %v, want %s", setting, c.path, c.body, end, start.Add(want))
			}
			if notice := a.Header.Get(model.NoticeHeader); !strings.Contains(notice, "auth.key_days") {
				t.Errorf("%s %s has the notice %q", c.path, c.body, notice)
			}
		}
		wantProblem(t, program.send("POST", api.BasePath+"/keys/"+r.key(`{"kind":"admin"}`).ID+"/rotate", ""), 403, model.CodeDenied, "can't outlive")
		code := newCode()
		r.now = func() time.Time { return start.Add(tokenTime) }
		wantProblem(t, webApp.signIn(`{"code":"`+code.Code+`"}`), 401, model.CodeUnauthorized, "expired")
	}
}
