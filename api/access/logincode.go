package access

import (
	"context"
	"crypto/rand"
	"maps"
	"sync"
	"time"

	"berth/model"
)

const (
	// codeLifetime is how long a one-time code is valid, unless its creator's credential expires first.
	codeLifetime = time.Minute
	// codePurpose labels an encrypted code as a sign-in to the web UI. A code for a web app adds the app's name to it.
	codePurpose = "login code"
)

// loginCode is the payload of a one-time code that a browser can exchange for a session.
type loginCode struct {
	Session   session   `json:"session"`
	ID        string    `json:"id"`
	IssuedAt  time.Time `json:"issued_at"`
	ExpiresAt time.Time `json:"expires_at"`
}

// loginCodes tracks the codes that have been redeemed on this server. Servers that share a hostname accept each other's
// codes, so a code can work once on each of them.
type loginCodes struct {
	// startedAt is when this server started. Older codes are rejected, because the record of which ones were used
	// doesn't survive a restart.
	startedAt time.Time

	mu   sync.Mutex
	used map[string]time.Time // expiration times, keyed by code ID
}

// use marks a code as used. It returns false if the code had already been used.
func (l *loginCodes) use(c *loginCode, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	maps.DeleteFunc(l.used, func(_ string, expiresAt time.Time) bool { return !expiresAt.After(now) })
	if _, used := l.used[c.ID]; used {
		return false
	}
	l.used[c.ID] = c.ExpiresAt
	return true
}

// NewLoginCode returns a one-time code that signs a browser in with the caller's permissions.
func (g *Gate) NewLoginCode(ctx context.Context) (*model.LoginCode, error) {
	_, s, err := sessionOf(ctx)
	if err != nil {
		return nil, err
	}

	c := g.newCode(s)

	// Choose the URL at which to redeem the code. If the caller reaches web apps through the reverse proxy, sign in
	// there, because the code may be used to open one of them.
	base := g.config.LocalURL
	if g.config.Proxy != nil && !g.hasLocalWebApps(ctx) {
		base = g.config.Proxy.URL
	}

	return &model.LoginCode{Code: g.sealer.seal(codePurpose, c), ExpiresAt: c.ExpiresAt, URL: base.String()}, nil
}

// newCode returns a code for the given session. The code never outlives the session.
func (g *Gate) newCode(from session) loginCode {
	now := g.api.Now()
	c := loginCode{Session: from.limitTime(now), ID: rand.Text(), IssuedAt: now, ExpiresAt: now.Add(codeLifetime)}
	if c.ExpiresAt.After(c.Session.ExpiresAt) {
		c.ExpiresAt = c.Session.ExpiresAt
	}
	return c
}

// redeemCode uses up a one-time code that was issued for purpose, and returns its session.
func (g *Gate) redeemCode(purpose, text string) (session, error) {
	now := g.api.Now()
	advice := "Run berth ui again"
	if forWebApp := purpose != codePurpose; forWebApp {
		advice = "Open the web app's URL again"
	}

	var c loginCode
	if !g.sealer.open(purpose, text, &c) {
		return session{}, model.Errorf(model.CodeUnauthorized, "invalid sign-in code").Advise("%s", advice)
	}
	if !c.ExpiresAt.After(now) {
		return session{}, model.Errorf(model.CodeUnauthorized, "sign-in code has expired").Advise("%s", advice)
	}
	if c.IssuedAt.Before(g.codes.startedAt) {
		return session{}, model.Errorf(model.CodeUnauthorized, "sign-in code expired when the server restarted").
			Advise("%s", advice)
	}

	firstUse := g.codes.use(&c, now)
	if !firstUse {
		return session{}, model.Errorf(model.CodeUnauthorized, "sign-in code was already used").Advise("%s", advice)
	}
	return c.Session, nil
}
