package config

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"berth/api"
	"berth/api/oidc"
	"berth/internal/message"
)

// Auth configures an OpenID Connect identity provider, whose tokens are accepted in addition to API keys.
type Auth struct {
	Issuer           string   `toml:"issuer" help:"URL of the OpenID Connect provider whose JWTs are accepted; if empty, JWTs are rejected unless jwks_file is set"`
	JWKSFile         string   `toml:"jwks_file" help:"JWKS file for verifying tokens, reloaded when it changes (default: fetched from the issuer)"`
	Audience         string   `toml:"audience" help:"required token audience, e.g. berth's client ID at the provider"`
	ClientID         string   `toml:"client_id" help:"OIDC client ID for web UI sign-in; the provider must allow redirects to https://HOST:PORT/ui/oidc/callback (default: sign in with API keys)"`
	ClientSecretFile string   `toml:"client_secret_file" help:"file with the OIDC client secret (empty for a public client)"`
	Scopes           []string `toml:"scopes" help:"scopes to request for web UI sign-in"`

	UserClaim      string `toml:"user_claim" help:"claim to use as the username; the value is prefixed with oidc: unless the claim is email, which requires a verified address"`
	WorkspaceClaim string `toml:"workspace_claim" help:"claim with the ID or slug of the one workspace a token can use (default: all of the user's workspaces)"`
	RoleClaim      string `toml:"role_claim" help:"claim with the user's workspace role (owner, admin or member); overrides the role set in berth, and a missing role demotes an admin or owner"`
	AdminRole      string `toml:"admin_role" help:"role_claim value that grants cluster admin rights (default: none)"`
	KeyDays        int64  `toml:"key_days" help:"how many days an OIDC user's API keys, SSH keys and join tokens can stay valid after the user's token or session expires, even if the provider blocks the user"`
}

func (a *Auth) validate() error {
	if !a.isEnabled() {
		// Reject settings that would have no effect without a provider.
		if a.ClientID != "" || a.Audience != "" || a.WorkspaceClaim != "" || a.RoleClaim != "" || a.AdminRole != "" {
			return errors.New("config: [auth] requires issuer (e.g. https://login.lab) or jwks_file")
		}
		return nil
	}

	switch {
	case a.Issuer != "" && !isHTTPURL(a.Issuer):
		return fmt.Errorf("config: auth.issuer must be a URL, e.g. https://login.lab/realms/gpu (got %q)", a.Issuer)
	case a.Audience == "":
		return message.Errorf("config: auth.audience is required").
			Advise("Set it to berth's client ID so tokens for other apps are rejected")
	case a.ClientID != "" && a.Issuer == "":
		return errors.New("config: auth.client_id requires auth.issuer")
	case a.ClientID == "" && a.ClientSecretFile != "":
		return errors.New("config: auth.client_secret_file requires auth.client_id")
	case !slices.Contains(a.Scopes, "openid"):
		return fmt.Errorf("config: auth.scopes must include openid (got %q)", a.Scopes)
	case a.KeyDays < 0 || a.KeyDays > 3650:
		return fmt.Errorf("config: auth.key_days must be between 0 and 3650 (got %d)", a.KeyDays)
	case a.AdminRole != "" && a.RoleClaim == "":
		return errors.New("config: auth.admin_role requires auth.role_claim")
	}
	return nil
}

// isEnabled reports whether an identity provider is configured.
func (a *Auth) isEnabled() bool { return a.Issuer != "" || a.JWKSFile != "" }

// Configure sets up config to accept the identity provider's tokens and, if client_id is set, to let browsers sign in
// through the provider.
func (a *Auth) Configure(config *api.Config) error {
	if !a.isEnabled() {
		return nil
	}

	verifier, err := oidc.New(oidc.Config{
		Issuer:         a.Issuer,
		JWKSFile:       a.JWKSFile,
		Audience:       a.Audience,
		UserClaim:      a.UserClaim,
		WorkspaceClaim: a.WorkspaceClaim,
		RoleClaim:      a.RoleClaim,
		AdminRole:      a.AdminRole,
	})
	if err != nil {
		return err
	}

	config.TokenVerifier = verifier
	config.KeyLifetime = time.Duration(a.KeyDays) * 24 * time.Hour
	config.ProviderHost = verifier.Host()
	if a.ClientID == "" {
		return nil // browsers sign in with API keys instead
	}

	login, err := oidc.NewLogin(verifier, oidc.LoginConfig{
		ClientID:   a.ClientID,
		SecretFile: a.ClientSecretFile,
		Scopes:     a.Scopes,
	})
	if err != nil {
		return err
	}

	config.LoginProvider = login
	return nil
}
