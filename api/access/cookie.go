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

	signedOutCookie = "signed_out" // somebody signed out, and nobody has signed in at the identity provider since
)

// cookieName returns the name for a kind of cookie. The name is also authenticated when a session cookie is encrypted,
// so the cookie's value is invalid under any other name.
//
// The name is different over TLS. Browsers send a cookie to every port on a host, so a process listening on another
// port can read the non-TLS cookie. The TLS port therefore must not accept that cookie. The __Host- prefix keeps other
// hostnames from setting the TLS cookie.
func cookieName(r *http.Request, kind string) string {
	if r.TLS != nil {
		return "__Host-berth_" + kind
	}
	return "berth_" + kind
}

// openCookie decrypts the request's cookie of the given kind into v. It reports whether the cookie exists and was
// encrypted for purpose, a label that ties an encrypted value to one use.
func (g *Gate) openCookie(r *http.Request, kind, purpose string, v any) bool {
	cookie, err := r.Cookie(cookieName(r, kind))
	return err == nil && g.sealer.open(purpose, cookie.Value, v)
}

// setCookie sets a cookie. A lifetime of -time.Second deletes the cookie.
func setCookie(w http.ResponseWriter, r *http.Request, kind, value string, lifetime time.Duration) {
	// The login and web app cookies must be Lax, because the browser arrives from another site when it returns from the
	// identity provider or opens a web app.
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
