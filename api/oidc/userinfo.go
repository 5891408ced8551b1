package oidc

import (
	"context"
	"crypto/sha256"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"berth/model"
)

// Some providers keep their tokens small. When Okta and Authelia issue an ID token along with an access token, they give
// groups and most other claims only at the userinfo endpoint (OpenID Connect Core 1.0, section 5.4). So a claim that a
// token lacks counts as missing only if userinfo lacks it too.

// userInfo is an answer of the userinfo endpoint.
type userInfo struct {
	claims map[string]any
	at     time.Time
	err    error
}

// userInfoLifetime is how long an answer is reused, so that a client with a token doesn't cause a request to the
// provider with each of its own.
const userInfoLifetime = time.Minute

// userInfoCache holds recent answers, keyed by the hash of the access token.
type userInfoCache struct {
	mu      sync.Mutex
	answers map[[sha256.Size]byte]userInfo
}

// needsUserInfo reports whether a token lacks one of the claims that berth is configured to read.
func (v *Verifier) needsUserInfo(claims map[string]any) bool {
	lacks := func(name string) bool { return name != "" && claims[name] == nil }
	lacksWorkspace := lacks(v.config.WorkspaceClaim) && !v.isAdmin(claims)
	return v.lacksUser(claims) || lacks(v.config.RoleClaim) || lacksWorkspace
}

// lacksUser reports whether claims lack the user's name, or don't say whether an email address is verified.
func (v *Verifier) lacksUser(claims map[string]any) bool {
	name := v.config.UserClaim
	return claims[name] == nil || strings.HasSuffix(name, "email") && claims[name+"_verified"] == nil
}

// addUserInfo fills in the claims that a token lacks.
func (v *Verifier) addUserInfo(claims, info map[string]any) {
	// An address and its verification must come from the same source.
	if name := v.config.UserClaim; v.lacksUser(claims) && info[name] != nil {
		claims[name] = info[name]
		claims[name+"_verified"] = info[name+"_verified"]
	}

	for _, name := range []string{v.config.RoleClaim, v.config.WorkspaceClaim} {
		if claims[name] == nil {
			claims[name] = info[name]
		}
	}
}

// cachedUserInfo is like readUserInfo, but reuses a recent answer or failure.
func (v *Verifier) cachedUserInfo(ctx context.Context, subject, accessToken string) userInfo {
	key := sha256.Sum256([]byte(accessToken))
	now := v.config.Now()
	isStale := func(_ [sha256.Size]byte, info userInfo) bool { return now.Sub(info.at) >= userInfoLifetime }

	v.userInfo.mu.Lock()
	info, found := v.userInfo.answers[key]
	v.userInfo.mu.Unlock()
	if found && !isStale(key, info) {
		return info
	}

	// Other requests will get this answer too, so it must not depend on whether this client keeps waiting.
	info = v.readUserInfo(context.WithoutCancel(ctx), subject, accessToken)

	v.userInfo.mu.Lock()
	defer v.userInfo.mu.Unlock()
	maps.DeleteFunc(v.userInfo.answers, isStale)
	v.userInfo.answers[key] = info
	return info
}

// readUserInfo asks the provider for the claims about subject. The answer has no claims if the provider has no userinfo
// endpoint.
func (v *Verifier) readUserInfo(ctx context.Context, subject, accessToken string) userInfo {
	info := userInfo{at: v.config.Now()}
	provider, err := v.discover(ctx)
	if err != nil || provider.UserInfoEndpoint() == "" {
		info.err = err
		return info
	}

	source := oauth2.StaticTokenSource(&oauth2.Token{AccessToken: accessToken})
	answer, err := provider.UserInfo(oidc.ClientContext(ctx, v.http), source)
	if err != nil {
		info.err = model.Errorf(model.CodeUnavailable, "can't read userinfo from %s: %.300v", v.Host(), err.Error())
		return info
	}

	// OpenID Connect Core 1.0, section 5.3.2, forbids using an answer about someone else.
	if answer.Subject != subject {
		info.err = model.Errorf(model.CodeUnauthorized, "userinfo from %s is about subject %.80q, but the token is for %.80q",
			v.Host(), answer.Subject, subject)
		return info
	}

	if err := answer.Claims(&info.claims); err != nil {
		info.err = model.Errorf(model.CodeUnavailable, "can't parse userinfo from %s: %v", v.Host(), err)
	}
	return info
}

// checkOverage returns an error if the provider left out the role claim although the user has values for it. Entra does
// that for a user with more than 200 groups, and names the claim in _claim_names or sets hasgroups instead.
func (v *Verifier) checkOverage(claims map[string]any) error {
	name := v.config.RoleClaim
	elsewhere, _ := claims["_claim_names"].(map[string]any)
	leftOut := elsewhere[name] != nil || name == "groups" && claims["hasgroups"] == true
	if claims[name] != nil || !leftOut {
		return nil
	}
	return model.Errorf(model.CodeUnauthorized, "%s left claim %s out of the token because it has too many values",
		v.Host(), name).
		Advise("Ask an admin to have the provider send only the groups that are assigned to berth")
}
