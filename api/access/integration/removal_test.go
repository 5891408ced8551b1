package integration

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/model"
	"berth/test/support/tier"
)

type fixedToken struct{ claims *access.TokenClaims }

func (f fixedToken) Verify(context.Context, string) (access.TokenClaims, error) {
	return *f.claims, nil
}

// A removal ends the tokens, the sessions and the streams of a user of the identity provider.
func TestRemovalEndsSignIns(t *testing.T) {
	tier.Invariant(t)
	for removal, claims := range map[string]access.TokenClaims{
		"users/ann":                      {Admin: true},
		"workspaces/default/members/ann": {Workspace: "default", Role: model.RoleMember},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			start := r.At
			claims.User, claims.IssuedAt, claims.ExpiresAt = "ann", start, start.Add(time.Hour)
			r.now = func() time.Time { return start }
			r.restart(func(c *api.Config) { c.TokenVerifier = fixedToken{&claims} })
			program, webApp := &browser{rig: r, header: []string{"Authorization", "Bearer token"}}, &browser{rig: r}
			code := decode[model.LoginCode](t, program.send("POST", api.BasePath+"/login-codes", ""), 201)
			decode[access.SessionInfo](t, webApp.signIn(`{"code":"`+code.Code+`"}`), 200)
			ended := make(chan testResponse, 1)
			go func() { ended <- program.send("GET", api.BasePath+"/events/stream", "") }()
			synctest.Wait()
			endedEarly := len(ended) > 0

			r.request("DELETE", removal, "")
			if synctest.Wait(); endedEarly || len(ended) == 0 {
				t.Errorf("%s: the stream doesn't end with the removal", removal)
			}
			wantProblem(t, program.send("GET", api.BasePath+"/me", ""), 401, model.CodeUnauthorized, "was removed")
			claims.IssuedAt = r.At.Add(time.Second)
			if claims.Admin { // after a removal from the cluster, a new token may be a new person's
				wantProblem(t, program.send("GET", api.BasePath+"/me", ""), 403, model.CodeDenied, "user who was removed")
				decode[model.User](t, r.request("POST", "users/ann/reinstate", ""), 200)
			}
			decode[model.Identity](t, program.send("GET", api.BasePath+"/me", ""), 200)
			wantProblem(t, webApp.send("GET", api.BasePath+"/me", ""), 401, model.CodeUnauthorized, "was removed")
		})
	}
}
