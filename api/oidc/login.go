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

// Login implements access.LoginProvider: it signs browsers in. All methods are safe for concurrent use.
type Login struct {
	verifier *Verifier
	config   LoginConfig
}

// LoginConfig says how berth is registered at the provider.
type LoginConfig struct {
	ClientID   string
	SecretFile string   // file with the client's secret; empty: a public client, which PKCE protects
	Scopes     []string // must contain openid
}

// NewLogin returns the sign-in at the issuer of a verifier. It doesn't contact the issuer.
func NewLogin(v *Verifier, c LoginConfig) (*Login, error) {
	l := &Login{v, c}
	_, err := l.secret()
	return l, err
}

// Host implements access.LoginProvider.
func (l *Login) Host() string { return l.verifier.Host() }

// Host returns the host of the issuer, with its port; empty: there is no issuer.
func (v *Verifier) Host() string {
	u, err := url.Parse(v.c.Issuer)
	if err != nil {
		return v.c.Issuer
	}
	return u.Host
}

// secret reads the file at each sign-in, so that a new secret works without a restart.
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

func (l *Login) client(ctx context.Context, redirect string) (*oauth2.Config, error) {
	provider, err := l.verifier.discover(ctx)
	if err != nil {
		return nil, err
	}

	secret, err := l.secret()
	return &oauth2.Config{
		ClientID:     l.config.ClientID,
		ClientSecret: secret,
		Endpoint:     provider.Endpoint(),
		RedirectURL:  redirect,
		Scopes:       l.config.Scopes,
	}, err
}

// LoginURL implements access.LoginProvider.
func (l *Login) LoginURL(ctx context.Context, f access.LoginFlow) (string, error) {
	client, err := l.client(ctx, f.Redirect)
	if err != nil {
		return "", err
	}
	return client.AuthCodeURL(f.State, oidc.Nonce(f.Nonce), oauth2.S256ChallengeOption(f.Verifier)), nil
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

	text, _ := tokens.Extra("id_token").(string) // an empty text is refused below
	t, err := l.verifier.verify(ctx, text, l.config.ClientID)
	switch {
	case err != nil:
		return access.TokenClaims{}, err
	case t.Nonce != f.Nonce:
		return access.TokenClaims{}, tokenError("nonce doesn't match this sign-in")
	}
	return l.verifier.identityOf(t)
}
