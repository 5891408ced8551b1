package remoteapi

import (
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"berth/api"
	"berth/api/client"
	"berth/api/oidc"
	"berth/model"
	"berth/test/support/fakecluster"
	"berth/test/support/tier"
)

// rolesLab is a cluster that takes workspaces and roles from a provider, at which anna can sign in.
type rolesLab struct {
	t        *testing.T
	provider *provider
	server   *fakecluster.Server
	address  string
	admin    *client.Client
}

func newRolesLab(t *testing.T) *rolesLab {
	t.Helper()
	l := &rolesLab{t: t, provider: newProvider(t)}
	l.provider.hasUserInfo = true
	l.provider.userInfo.Store(&tokenClaims{"sub": "anna"})

	verifier := must[*oidc.Verifier](t)(oidc.New(oidc.Config{
		Issuer: l.provider.URL, Audience: "berth", WorkspaceClaim: "team", RoleClaim: "groups", AdminRole: "gpu-admins",
	}))
	login := must[*oidc.Login](t)(oidc.NewLogin(verifier, oidc.LoginConfig{ClientID: "berth", Scopes: []string{"openid"}}))
	l.server, l.address, l.admin = startServer(t, func(c *api.Config) {
		c.TokenVerifier = verifier
		c.LoginProvider = login
		c.UI = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "page") })
	})
	must[*model.Workspace](t)(l.admin.Workspaces.Create(t.Context(), model.CreateWorkspaceRequest{Slug: "lab"}))
	return l
}

// signIn signs anna in with a new browser, which it returns along with the status of the sign-in.
func (l *rolesLab) signIn(idClaims tokenClaims) (*browser, int) {
	l.provider.idClaims.Store(&idClaims)
	b := newBrowser(l.t, l.server)
	_, status, _ := b.get("/ui/oidc/login")
	return b, status
}

// token returns a token for anna that was issued age ago.
func (l *rolesLab) token(age time.Duration, claims tokenClaims) string {
	all := tokenClaims{"sub": "anna", "iat": time.Now().Add(-age).Unix()}
	maps.Copy(all, claims)
	return token(l.t, l.provider.URL, jose.ES256, l.provider.key, all)
}

// status returns the status of a request that has a token or an API key.
func (l *rolesLab) status(credential, path string) int {
	l.t.Helper()
	res, _, err := get(l.t.Context(), httpClient(l.t, "h2"), "https://"+l.address+"/berth/v1/"+path, credential)
	if err != nil {
		l.t.Fatal(err)
	}
	return res.StatusCode
}

// wantRole checks anna's role in the workspace. It's empty if she isn't a member.
func (l *rolesLab) wantRole(when string, want model.Role) {
	l.t.Helper()
	var got model.Role
	if m, err := l.admin.Members("lab").Get(l.t.Context(), "oidc:anna"); err == nil {
		got = m.Role
	}
	if got != want {
		l.t.Errorf("%s, anna has the role %q, want %q", when, got, want)
	}
}

func TestMissingRoleDemotes(t *testing.T) {
	tier.Invariant(t)
	l := newRolesLab(t)
	l.signIn(tokenClaims{"team": "lab"})
	l.wantRole("without ever having had a role", "")

	for _, role := range []model.Role{model.RoleAdmin, model.RoleOwner} {
		for name, claims := range map[string]tokenClaims{
			"no claim":               {"team": "lab"},
			"an empty claim":         {"team": "lab", "groups": []string{}},
			"other groups":           {"team": "lab", "groups": []string{"staff"}},
			"no role and no team":    {},
			"the role of any member": {"team": "lab", "groups": "member"},
		} {
			session, _ := l.signIn(tokenClaims{"team": "lab", "groups": role})
			l.wantRole("after signing in with a role", role)

			l.signIn(claims)
			l.wantRole("after signing in with "+name, model.RoleMember)
			if _, _, text := session.get("/berth/v1/me"); !strings.Contains(text, `"role":"member"`) {
				t.Errorf("after signing in with %s, the earlier session is %s", name, text)
			}
		}
	}
}

// A token from before a demotion doesn't undo it, even if anna was the last owner.
func TestOlderTokenDoesntRestoreRole(t *testing.T) {
	tier.Invariant(t)
	l := newRolesLab(t)
	older := l.token(time.Hour, tokenClaims{"team": "lab", "groups": "owner"})
	l.status(older, "me")

	olga := l.token(0, tokenClaims{"sub": "olga", "groups": "gpu-admins"})
	remove := must[*http.Request](t)(http.NewRequestWithContext(t.Context(), http.MethodDelete,
		"https://"+l.address+"/berth/v1/workspaces/lab/members/root", nil))
	remove.Header.Set("Authorization", "Bearer "+olga)
	res := must[*http.Response](t)(httpClient(t, "h2").Do(remove))
	if err := res.Body.Close(); err != nil || res.StatusCode != http.StatusNoContent {
		t.Fatalf("remove the other owner: status %d, %v", res.StatusCode, err)
	}

	if status := l.status(l.token(time.Minute, tokenClaims{"team": "lab"}), "me"); status != http.StatusOK {
		t.Errorf("a token without a role has status %d", status)
	}
	l.wantRole("after a token without a role", model.RoleMember)
	l.status(older, "me")
	l.wantRole("after the older token", model.RoleMember)

	l.status(l.token(-time.Minute, tokenClaims{"team": "lab", "groups": "admin"}), "me")
	l.wantRole("after a newer token", model.RoleAdmin)
}

func TestMissingRoleEndsClusterAdmin(t *testing.T) {
	tier.Invariant(t)
	l := newRolesLab(t)
	isAdmin := tokenClaims{"groups": "gpu-admins"}
	session, _ := l.signIn(isAdmin)
	request := model.CreateKeyRequest{Kind: model.KeyAdmin, User: "oidc:anna"}
	credentials := map[string]string{
		"token": l.token(time.Hour, isAdmin),
		"key":   must[*model.IssuedKey](t)(l.admin.CreateKey(t.Context(), request)).Secret,
	}
	wantStatus := func(want int) {
		t.Helper()
		for name, credential := range credentials {
			if status := l.status(credential, "workspaces/lab"); status != want {
				t.Errorf("the admin's %s has status %d, want %d", name, status, want)
			}
		}
		if _, status, _ := session.get("/berth/v1/workspaces/lab"); status != want {
			t.Errorf("the admin's session has status %d, want %d", status, want)
		}
	}
	wantStatus(http.StatusOK)

	if _, status := l.signIn(tokenClaims{}); status != http.StatusUnauthorized {
		t.Errorf("a sign-in without a role or team has status %d", status)
	}
	wantStatus(http.StatusUnauthorized)
}

// A role that only userinfo has counts. If berth can't learn the role, the sign-in fails and the role stays.
func TestRoleFromUserInfo(t *testing.T) {
	tier.Invariant(t)
	l := newRolesLab(t)
	l.provider.userInfo.Store(&tokenClaims{"sub": "anna", "team": "lab", "groups": []string{"admin"}})
	l.signIn(tokenClaims{})
	l.wantRole("after a sign-in with a thin ID token", model.RoleAdmin)
	if status := l.status(l.token(0, nil), "workspaces/lab"); status != http.StatusOK {
		t.Errorf("a thin access token has status %d", status)
	}

	for name, c := range map[string]struct {
		info   *tokenClaims
		claims tokenClaims
		want   int
	}{
		"userinfo fails":                 {nil, tokenClaims{}, http.StatusServiceUnavailable},
		"userinfo is about someone else": {&tokenClaims{"sub": "bob", "groups": "owner"}, tokenClaims{}, http.StatusUnauthorized},
		"anna has too many groups": {
			&tokenClaims{"sub": "anna"}, tokenClaims{"_claim_names": map[string]string{"groups": "src1"}}, http.StatusUnauthorized,
		},
	} {
		l.provider.userInfo.Store(c.info)
		c.claims["team"] = "lab"
		if _, status := l.signIn(c.claims); status != c.want {
			t.Errorf("when %s, the sign-in has status %d, want %d", name, status, c.want)
		}
		if status := l.status(l.token(0, c.claims), "me"); status != c.want {
			t.Errorf("when %s, a token has status %d, want %d", name, status, c.want)
		}
		l.wantRole("when "+name, model.RoleAdmin)
	}

	// A plain member has no role to lose, so her tokens work even if userinfo doesn't accept them.
	l.signIn(tokenClaims{"team": "lab", "groups": "member"})
	l.provider.userInfo.Store(nil)
	if status := l.status(l.token(0, tokenClaims{"team": "lab"}), "workspaces/lab"); status != http.StatusOK {
		t.Errorf("a member's token has status %d", status)
	}
}
