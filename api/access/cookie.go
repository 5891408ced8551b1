package access

import (
	"net/http"
	"time"
)

// The kinds of berth's cookies.
const (
	sessionCookie = "session" // a session at berth itself
	loginCookie   = "login"   // a sign-in at the identity provider that hasn't ended yet
	webAppCookie  = "webapp"  // a session at the page (web application) of an instance
)

// cookieName returns the name of a cookie. For session cookies, the encryption binds the content to this name (its
// "purpose"), so the content is invalid under another name. The name differs with TLS: browsers send a cookie to all
// ports of a host, so a program at another port can read the cookie without TLS, and the TLS port must not accept that
// cookie. The prefix __Host- keeps other host names from setting the cookie.
func cookieName(r *http.Request, kind string) string {
	if r.TLS != nil {
		return "__Host-berth_" + kind
	}
	return "berth_" + kind
}

// openCookie reports whether a request has a cookie that was encrypted for a purpose, and reads the content into v.
func (g *Gate) openCookie(r *http.Request, kind, purpose string, v any) bool {
	cookie, err := r.Cookie(cookieName(r, kind))
	return err == nil && g.sealer.open(purpose, cookie.Value, v)
}

// setCookie sets a cookie. A lifetime of -time.Second deletes the cookie.
func setCookie(w http.ResponseWriter, r *http.Request, kind, value string, lifetime time.Duration) {
	// Lax, because browsers come from other sites: to the page of an instance, or back from the identity provider.
	sameSite := http.SameSiteLaxMode
	if kind == sessionCookie {
		sameSite = http.SameSiteStrictMode
	}

	http.SetCookie(w, &http.Cookie{
		Name:     cookieName(r, kind),
		Value:    value,
		Path:     "/",
		MaxAge:   int(lifetime / time.Second),
		HttpOnly: true,
		Secure:   r.TLS != nil,
		SameSite: sameSite,
	})
}
