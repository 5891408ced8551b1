package oidc

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"berth/api/access"
	"berth/model"
)

// Login implements access.LoginProvider for browser sign-in. All methods are safe for concurrent use.
type Login struct {
	verifier *Verifier
	config   LoginConfig
}

// LoginConfig describes how berth is registered with the identity provider.
type LoginConfig struct {
	ClientID string

	// SecretFile is the path of the file that holds the client secret. If no path is set, berth is a public client that
	// relies on PKCE.
	SecretFile string

	Scopes []string // must include "openid"
}

// NewLogin returns a Login for the verifier's issuer. It checks that the client secret is readable, but doesn't contact
// the issuer.
func NewLogin(v *Verifier, c LoginConfig) (*Login, error) {
	l := &Login{verifier: v, config: c}
	_, err := l.secret()
	return l, err
}

// Host implements access.LoginProvider.
func (l *Login) Host() string { return l.verifier.Host() }

// Host returns the issuer's host and port, or "" if no issuer is configured.
func (v *Verifier) Host() string {
	u, err := url.Parse(v.config.Issuer)
	if err != nil {
		return v.config.Issuer
	}
	return u.Host
}

// secret returns the client secret. It reads the file every time, so that the secret can be rotated without a restart.
func (l *Login) secret() (string, error) {
	if l.config.SecretFile == "" {
		return "", nil
	}
	text, err := os.ReadFile(l.config.SecretFile)
	if err != nil {
		return "", fmt.Errorf("read OIDC client secret: %w", err)
	}
	return strings.TrimSpace(string(text)), nil
}

// client returns the OAuth 2.0 configuration for a sign-in that returns to the URL redirect.
func (l *Login) client(ctx context.Context, redirect string) (*oauth2.Config, error) {
	provider, err := l.verifier.discover(ctx)
	if err != nil {
		return nil, err
	}

	secret, err := l.secret()
	if err != nil {
		return nil, err
	}

	return &oauth2.Config{
		ClientID:     l.config.ClientID,
		ClientSecret: secret,
		Endpoint:     provider.Endpoint(),
		RedirectURL:  redirect,
		Scopes:       l.config.Scopes,
	}, nil
}

// LoginURL implements access.LoginProvider.
func (l *Login) LoginURL(ctx context.Context, f access.LoginFlow) (string, error) {
	client, err := l.client(ctx, f.Redirect)
	if err != nil {
		return "", err
	}

	options := []oauth2.AuthCodeOption{oidc.Nonce(f.Nonce), oauth2.S256ChallengeOption(f.Verifier)}
	if f.Reauthenticate {
		options = append(options, oauth2.SetAuthURLParam("prompt", "login")) // OpenID Connect Core 1.0, 3.1.2.1
	}
	return client.AuthCodeURL(f.State, options...), nil
}

// FinishLogin implements access.LoginProvider.
func (l *Login) FinishLogin(ctx context.Context, f access.LoginFlow, code string) (access.TokenClaims, error) {
	client, err := l.client(ctx, f.Redirect)
	if err != nil {
		return access.TokenClaims{}, err
	}

	tokens, err := client.Exchange(oidc.ClientContext(ctx, l.verifier.http), code, oauth2.VerifierOption(f.Verifier))
	if err != nil {
		return access.TokenClaims{}, model.Errorf(model.CodeUnauthorized, "%s rejected the sign-in: %v", l.Host(), err)
	}

	rawToken, _ := tokens.Extra("id_token").(string) // verify rejects an empty token
	token, err := l.verifier.verify(ctx, rawToken, l.config.ClientID)
	if err != nil {
		return access.TokenClaims{}, err
	}
	if token.Nonce != f.Nonce {
		return access.TokenClaims{}, tokenError("nonce doesn't match this sign-in")
	}

	claims, err := claimsOf(token)
	if err != nil {
		return access.TokenClaims{}, err
	}

	var info userInfo
	if l.verifier.needsUserInfo(claims) {
		info = l.verifier.readUserInfo(ctx, token.Subject, tokens.AccessToken)
	}
	if info.err != nil {
		return access.TokenClaims{}, info.err
	}
	return l.verifier.identityOf(token, claims, info)
}
