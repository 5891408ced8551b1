package access

import (
	"net/http"
	"time"
)

// The kinds of cookie that berth sets.
const (
	sessionCookie = "session" // a session with berth itself
	loginCookie   = "login"   // a sign-in in progress at the identity provider
	webAppCookie  = "webapp"  // a session with an instance's web app
)

// cookieName returns the name for a kind of cookie. Session cookies are encrypted with this name as their purpose, so
// their value is invalid under any other name.
//
// The name is different over TLS. Browsers send a cookie to every port on a host, so a process listening on another
// port can read the non-TLS cookie, and the TLS port must not accept it. The __Host- prefix keeps other hostnames from
// setting the cookie.
func cookieName(r *http.Request, kind string) string {
	if r.TLS != nil {
		return "__Host-berth_" + kind
	}
	return "berth_" + kind
}

// openCookie decrypts the request's cookie of the given kind into v. It reports whether the cookie exists and was
// encrypted for purpose.
func (g *Gate) openCookie(r *http.Request, kind, purpose string, v any) bool {
	cookie, err := r.Cookie(cookieName(r, kind))
	return err == nil && g.sealer.open(purpose, cookie.Value, v)
}

// setCookie sets a cookie. A lifetime of -time.Second deletes the cookie.
func setCookie(w http.ResponseWriter, r *http.Request, kind, value string, lifetime time.Duration) {
	// Most cookies must be Lax, because the browser arrives from another site when it opens a web app or returns from
	// the identity provider.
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
