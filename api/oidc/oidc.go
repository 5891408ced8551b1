// Package oidc verifies JSON Web Tokens against keys from an OpenID Connect provider or a file, and implements browser
// sign-in with the provider.
package oidc

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/coreos/go-oidc/v3/oidc"

	"berth/api/access"
	"berth/internal/words"
	"berth/model"
)

// Config determines which tokens berth accepts and which claims it reads. It needs an Audience, and an Issuer or a
// JWKSFile.
type Config struct {
	// Issuer is the provider's URL. Tokens must name it as their issuer.
	Issuer string

	// JWKSFile is a file of public keys to verify tokens with. If it's empty, the keys are fetched from Issuer.
	JWKSFile string

	// Audience is the audience that tokens must be issued for.
	Audience string

	// UserClaim is the claim that identifies the user. It defaults to "sub".
	UserClaim string

	// WorkspaceClaim is the claim with the ID or slug of the only workspace that a token is valid for. If it's empty,
	// tokens are valid for all of the user's workspaces.
	WorkspaceClaim string

	// RoleClaim is the claim with the user's role in that workspace, as a string or a list of strings.
	RoleClaim string

	// AdminRole is the value of RoleClaim that makes the user a cluster admin. If it's empty, tokens never grant that
	// role.
	AdminRole string

	Now func() time.Time // defaults to time.Now
}

// Verifier implements access.TokenVerifier. All methods are safe for concurrent use.
type Verifier struct {
	config Config
	http   *http.Client
	keys   oidc.KeySet // the keys in JWKSFile, or nil if they come from the issuer

	// discovery guards provider. It stays locked while the provider's configuration is being fetched.
	discovery sync.Mutex
	provider  *oidc.Provider // the issuer's configuration, or nil if it hasn't been fetched yet

	userInfo userInfoCache
}

// fetchTimeout limits requests to the issuer. It's short because a client's request is waiting.
const fetchTimeout = 5 * time.Second

// algorithms lists the accepted signature algorithms. They're all asymmetric, because with a shared key, any of the
// issuer's clients could forge tokens.
var algorithms = []string{
	oidc.RS256, oidc.RS384, oidc.RS512,
	oidc.ES256, oidc.ES384, oidc.ES512,
	oidc.PS256, oidc.PS384, oidc.PS512,
	oidc.EdDSA,
}

// New returns a Verifier. It doesn't contact the issuer, which may be down while a server starts.
func New(c Config) (*Verifier, error) {
	switch {
	case c.Issuer == "" && c.JWKSFile == "":
		return nil, errors.New("token authentication requires an issuer or a JWKS file")
	case c.Audience == "":
		return nil, errors.New("token authentication requires an audience, so that tokens issued for other apps are rejected")
	}

	c.UserClaim = cmp.Or(c.UserClaim, "sub")
	if c.Now == nil {
		c.Now = time.Now
	}

	v := &Verifier{config: c, http: &http.Client{Timeout: fetchTimeout}}
	v.userInfo.answers = map[[sha256.Size]byte]userInfo{}
	if c.JWKSFile != "" {
		keys := &fileKeys{path: c.JWKSFile}
		if _, err := keys.current(); err != nil {
			return nil, err
		}
		v.keys = keys
	}
	return v, nil
}

// verifier returns a go-oidc verifier that only checks signatures and validity periods. verify checks the issuer and
// audience itself, to give better error messages.
func (v *Verifier) verifier(ctx context.Context) (*oidc.IDTokenVerifier, error) {
	config := &oidc.Config{
		SkipClientIDCheck:    true,
		SkipIssuerCheck:      true,
		SupportedSigningAlgs: algorithms,
		Now:                  v.config.Now,
	}

	if v.keys != nil {
		return oidc.NewVerifier(v.config.Issuer, v.keys, config), nil
	}

	provider, err := v.discover(ctx)
	if err != nil {
		return nil, err
	}
	return provider.Verifier(config), nil // the provider caches its keys
}

// discover returns the issuer's configuration, fetching it on first use.
func (v *Verifier) discover(ctx context.Context) (*oidc.Provider, error) {
	v.discovery.Lock()
	defer v.discovery.Unlock()

	if v.provider != nil {
		return v.provider, nil
	}

	provider, err := oidc.NewProvider(oidc.ClientContext(context.WithoutCancel(ctx), v.http), v.config.Issuer)
	if err != nil {
		return nil, issuerError(v.config.Issuer, err)
	}
	v.provider = provider
	return provider, nil
}

func issuerError(issuer string, err error) error {
	return model.Errorf(model.CodeUnavailable, "can't verify sign-ins or tokens: no valid response from identity provider %s: %v", issuer, err)
}

// Verify returns the identity in a token. It fails with CodeUnauthorized if the token is invalid, and with
// CodeUnavailable if the issuer is unreachable.
func (v *Verifier) Verify(ctx context.Context, token string) (access.TokenClaims, error) {
	t, err := v.verify(ctx, token, v.config.Audience)
	if err != nil {
		return access.TokenClaims{}, err
	}

	claims, err := claimsOf(t)
	if err != nil {
		return access.TokenClaims{}, err
	}

	// With a JWKS file, berth doesn't contact the issuer for tokens.
	var info userInfo
	if v.keys == nil && v.needsUserInfo(claims) {
		info = v.cachedUserInfo(ctx, t.Subject, token)
	}

	// The userinfo endpoint accepts only some tokens: not ID tokens, and at Entra none that are issued for berth. So
	// its failure doesn't make the token invalid. It only leaves a missing role unknown.
	if info.err != nil {
		info.err = model.Errorf(model.CodeOf(info.err), "can't confirm your role, because the token has no claim %s: %s",
			v.config.RoleClaim, model.ErrorOf(info.err).Message).
			Advise("Use a token that has the claim, or sign in to the web UI")
	}
	return v.identityOf(t, claims, info)
}

// verify checks a token's signature, validity period, issuer and audience.
func (v *Verifier) verify(ctx context.Context, token, audience string) (*oidc.IDToken, error) {
	verifier, err := v.verifier(ctx)
	if err != nil {
		return nil, err
	}

	t, err := verifier.Verify(ctx, token)
	var expired *oidc.TokenExpiredError
	switch {
	case errors.As(err, &expired):
		return nil, tokenError("expired at %s", words.ExactTime(expired.Expiry))
	case err != nil && strings.Contains(err.Error(), "fetching keys"):
		// go-oidc 3.21 has no error type for this. TestIssuerWithoutKeys notices if the message changes.
		return nil, issuerError(v.config.Issuer, err)
	case err != nil:
		return nil, tokenError("%s", strings.TrimPrefix(err.Error(), "oidc: "))
	case v.config.Issuer != "" && t.Issuer != v.config.Issuer:
		return nil, tokenError("issuer %q doesn't match auth.issuer (%q)", t.Issuer, v.config.Issuer)
	case !slices.Contains(t.Audience, audience):
		return nil, tokenError("audience is %q, expected %q", t.Audience, audience)
	}
	return t, nil
}

func tokenError(format string, args ...any) error {
	return model.Errorf(model.CodeUnauthorized, "invalid token: "+format, args...)
}

func claimsOf(t *oidc.IDToken) (map[string]any, error) {
	var claims map[string]any
	if err := t.Claims(&claims); err != nil {
		return nil, tokenError("can't parse claims: %v", err)
	}
	return claims, nil
}

// identityOf reads the user and the user's rights from a verified token with the given claims, and from the provider's
// userinfo. info is the zero value if the provider wasn't asked.
func (v *Verifier) identityOf(t *oidc.IDToken, claims map[string]any, info userInfo) (access.TokenClaims, error) {
	identity := access.TokenClaims{ExpiresAt: t.Expiry, IssuedAt: t.IssuedAt, RoleAt: t.IssuedAt}
	identity.DecidesRole = v.config.RoleClaim != ""
	roleInToken := claims[v.config.RoleClaim] != nil
	v.addUserInfo(claims, info.claims)

	if identity.DecidesRole && !roleInToken {
		identity.RoleError = v.checkOverage(claims)
		if identity.RoleError == nil {
			identity.RoleError = info.err
		}
		if info.claims != nil {
			identity.RoleAt = info.at
		}
	}

	user, err := v.userOf(claims)
	if err != nil {
		return access.TokenClaims{}, err
	}
	identity.User = user

	identity.Admin = v.isAdmin(claims)
	if identity.Admin || v.config.WorkspaceClaim == "" {
		return identity, nil
	}

	// Use the highest role that the token lists.
	roles := claimStrings(claims[v.config.RoleClaim])
	for _, role := range []model.Role{model.RoleOwner, model.RoleAdmin, model.RoleMember} {
		if slices.Contains(roles, string(role)) {
			identity.Role = role
			break
		}
	}

	// Reject a token that lacks the claim, because such a token would grant access to all of the user's workspaces.
	workspaces := claimStrings(claims[v.config.WorkspaceClaim])
	if len(workspaces) != 1 || workspaces[0] == "" {
		return access.TokenClaims{}, &access.NoWorkspaceError{
			Claims: identity,
			Err:    tokenError("missing workspace claim %s (auth.workspace_claim)", v.config.WorkspaceClaim),
		}
	}
	identity.Workspace = workspaces[0]
	return identity, nil
}

// isAdmin reports whether claims make their user a cluster admin.
func (v *Verifier) isAdmin(claims map[string]any) bool {
	return v.config.AdminRole != "" && slices.Contains(claimStrings(claims[v.config.RoleClaim]), v.config.AdminRole)
}

// userPrefix keeps the provider's usernames from colliding with the cluster's other principals: Unix accounts such as
// root, users with API keys, service keys and nodes.
const userPrefix = "oidc:"

// userOf returns the berth username for a token's claims. A verified email address is used as is. Any other name gets
// userPrefix.
func (v *Verifier) userOf(claims map[string]any) (string, error) {
	claim := v.config.UserClaim
	names := claimStrings(claims[claim])
	if len(names) != 1 || names[0] == "" {
		return "", tokenError("missing user claim %s (auth.user_claim)", claim)
	}

	user := userPrefix + names[0]
	if strings.HasSuffix(claim, "email") { // also claims such as https://lab.example/email
		if claims[claim+"_verified"] != true { // anyone can enter an unverified address
			return "", tokenError("email address %.80q isn't verified (%s_verified must be true). "+
				"Verify it with your identity provider", names[0], claim)
		}
		user = names[0]
		if strings.Index(user, "@") < 1 {
			return "", tokenError("%.80q in claim %s isn't an email address", user, claim)
		}
	}

	// Reject names with invisible characters. Also reject unicode.ReplacementChar: the JSON decoder substitutes it for
	// every invalid character, so two different users could end up with the same name.
	isHidden := func(c rune) bool { return !unicode.IsPrint(c) || c == unicode.ReplacementChar }
	hasHidden := strings.ContainsFunc(user, isHidden) || strings.TrimSpace(names[0]) != names[0]
	if model.ValidateUser(user) != nil || hasHidden {
		return "", tokenError("username %+.80q in claim %s is too long or contains invisible characters",
			names[0], claim)
	}
	return user, nil
}

// claimStrings returns the strings in a claim, which can be a single string or a list.
func claimStrings(claim any) []string {
	switch c := claim.(type) {
	case string:
		return []string{c}
	case []any:
		var values []string
		for _, item := range c {
			if value, ok := item.(string); ok {
				values = append(values, value)
			}
		}
		return values
	}
	return nil
}
