package config

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"berth/api"
	"berth/api/oidc"
)

// Auth accepts tokens of an identity provider (OpenID Connect) beside API keys.
type Auth struct {
	Issuer           string   `toml:"issuer" help:"URL of the OpenID Connect provider whose tokens (JWT) are accepted; empty: none, unless jwks_file is set"`
	JWKSFile         string   `toml:"jwks_file" help:"public keys for tokens (JSON web key set), read again when the file changes; default: downloaded from the issuer"`
	Audience         string   `toml:"audience" help:"required audience of tokens, such as berth's client id at the provider"`
	ClientID         string   `toml:"client_id" help:"berth's client id at the issuer, for people who sign in on the web page; the provider must allow the redirect to https://HOST:PORT/ui/oidc/callback; empty: the page asks for API keys"`
	ClientSecretFile string   `toml:"client_secret_file" help:"file with the client's secret; empty: a public client"`
	Scopes           []string `toml:"scopes" help:"scopes of the sign-in on the web page"`

	UserClaim      string `toml:"user_claim" help:"claim with the user's name, which begins with oidc: in berth; email: the verified address is the name"`
	WorkspaceClaim string `toml:"workspace_claim" help:"claim with the id or slug of the only workspace that the token may use; empty: all workspaces of the user"`
	RoleClaim      string `toml:"role_claim" help:"claim with the user's role in that workspace (owner, admin, member), which replaces the role set in berth; empty: roles are set in berth"`
	AdminRole      string `toml:"admin_role" help:"value of role_claim for admins of the cluster; empty: no token makes an admin"`
	KeyDays        int64  `toml:"key_days" help:"days for which the API keys, SSH keys and join tokens that users of the provider create may outlast the user's token or browser session, also if the provider blocks the user"`
}

func (a *Auth) validate() error {
	switch {
	case !a.isEnabled():
		if a.ClientID+a.Audience+a.WorkspaceClaim+a.RoleClaim+a.AdminRole != "" {
			return errors.New("config: [auth] needs issuer, such as https://login.lab, or jwks_file")
		}
	case a.Issuer != "" && !isHTTPURL(a.Issuer):
		return fmt.Errorf("config: auth.issuer %q: want a URL, such as https://login.lab/realms/gpu", a.Issuer)
	case a.Audience == "":
		return errors.New("config: auth.audience is empty: set it to berth's client id, or tokens for any other program of the provider would be accepted")
	case a.ClientID != "" && a.Issuer == "":
		return errors.New("config: auth.client_id needs auth.issuer, where people sign in")
	case a.ClientID == "" && a.ClientSecretFile != "":
		return errors.New("config: auth.client_secret_file needs auth.client_id")
	case !slices.Contains(a.Scopes, "openid"):
		return fmt.Errorf("config: auth.scopes %q: openid must be among them", a.Scopes)
	case a.KeyDays < 0 || a.KeyDays > 3650:
		return fmt.Errorf("config: auth.key_days %d: want 0 to 3650", a.KeyDays)
	case a.AdminRole != "" && a.RoleClaim == "":
		return errors.New("config: auth.admin_role needs auth.role_claim: set the claim that has the role")
	}
	return nil
}

// isEnabled reports whether the API accepts tokens of an identity provider.
func (a *Auth) isEnabled() bool { return a.Issuer != "" || a.JWKSFile != "" }

// Configure lets the API accept tokens of the identity provider, and lets browsers sign in there.
func (a *Auth) Configure(config *api.Config) error {
	if !a.isEnabled() {
		return nil
	}
	verifier, err := oidc.New(oidc.Config{
		Issuer: a.Issuer, JWKSFile: a.JWKSFile, Audience: a.Audience,
		UserClaim: a.UserClaim, WorkspaceClaim: a.WorkspaceClaim, RoleClaim: a.RoleClaim, AdminRole: a.AdminRole,
	})
	if err != nil {
		return err
	}
	config.TokenVerifier, config.KeyLifetime = verifier, time.Duration(a.KeyDays)*24*time.Hour
	config.ProviderHost = verifier.Host()
	if a.ClientID == "" {
		return nil
	}
	login, err := oidc.NewLogin(verifier, oidc.LoginConfig{ClientID: a.ClientID, SecretFile: a.ClientSecretFile, Scopes: a.Scopes})
	if err != nil {
		return err
	}
	config.LoginProvider = login
	return nil
}
