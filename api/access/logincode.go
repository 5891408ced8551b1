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
	// codeLifetime is how long a one-time code is valid, unless the credential of its creator ends earlier.
	codeLifetime = time.Minute
	codePurpose  = "login code"
)

// loginCode is the content of a one-time code, with which a browser gets a session.
type loginCode struct {
	Session   session   `json:"session"`
	ID        string    `json:"id"`
	IssuedAt  time.Time `json:"issued_at"`
	ExpiresAt time.Time `json:"expires_at"`
}

// loginCodes has the ids of the codes that browsers have used at this server. Servers that share a host name
// accept the codes of each other, so a code can work once at each server.
type loginCodes struct {
	startedAt time.Time // codes that are older are refused, because the server doesn't know whether they were used

	mu   sync.Mutex
	used map[string]time.Time // id of a used code → when the code expires
}

// use returns false if a code has been used before.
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

// NewLoginCode returns a one-time code, which signs a browser in with the rights of the caller.
func (g *Gate) NewLoginCode(ctx context.Context) (*model.LoginCode, error) {
	_, s, err := sessionOf(ctx)
	if err != nil {
		return nil, err
	}
	c := g.newCode(s)
	base := g.config.LocalURL
	if g.config.Proxy != nil && !g.hasLocalWebApps(ctx) { // the code may be for an instance's web page, behind the proxy
		base = g.config.Proxy.URL
	}
	return &model.LoginCode{Code: g.sealer.seal(codePurpose, c), ExpiresAt: c.ExpiresAt, URL: base.String()}, nil
}

func (g *Gate) newCode(from session) loginCode {
	now := g.api.Now()
	c := loginCode{Session: from.limitTime(now), ID: rand.Text(), IssuedAt: now, ExpiresAt: now.Add(codeLifetime)}
	if c.ExpiresAt.After(c.Session.ExpiresAt) {
		c.ExpiresAt = c.Session.ExpiresAt
	}
	return c
}

// redeemCode returns the session in a one-time code for a purpose.
func (g *Gate) redeemCode(purpose, text string) (session, error) {
	var c loginCode
	now := g.api.Now()
	advice := "Run berth ui again"
	if purpose != codePurpose {
		advice = "Open the web app's URL again"
	}

	switch {
	case !g.sealer.open(purpose, text, &c):
		return session{}, model.Errorf(model.CodeUnauthorized, "invalid sign-in code").Advise("%s", advice)
	case !c.ExpiresAt.After(now):
		return session{}, model.Errorf(model.CodeUnauthorized, "sign-in code has expired").Advise("%s", advice)
	case c.IssuedAt.Before(g.codes.startedAt):
		return session{}, model.Errorf(model.CodeUnauthorized, "sign-in code expired when the server restarted").Advise("%s", advice)
	case !g.codes.use(&c, now):
		return session{}, model.Errorf(model.CodeUnauthorized, "sign-in code was already used").Advise("%s", advice)
	}
	return c.Session, nil
}
