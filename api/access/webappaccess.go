package access

import (
	"net/http"
	"net/url"
	"strings"

	"berth/internal/connlimit"
	"berth/model"
	"berth/state"
)

// A web app is an HTTP app that runs in an instance's container and is served on its own hostname. A visitor logs in to
// one as follows:
//
//  1. The web app's hostname redirects to openPath on berth's hostname, where the browser has a session.
//  2. openWebApp redirects to webAppLoginPath with a one-time code, using the hostname that contains the instance's ID
//     (see idLabel).
//  3. finishWebAppLogin sets a cookie that's valid only for this web app. The container never sees the cookie, and the
//     API never accepts it.
const (
	openPath = "/ui/open"
	// reservedPath is the path that berth keeps for itself on every web app's hostname. Requests for it never reach the
	// container, so a web app's service worker can't take over the login.
	reservedPath    = "/.berth/"
	webAppLoginPath = reservedPath + "login"
)

// webAppPurpose returns the label that a web app's cookie is encrypted under, which makes the cookie valid only for
// that web app.
func webAppPurpose(r *http.Request, n webAppName) string {
	return cookieName(r, webAppCookie) + " " + n.label
}

// errNoLogin means that a request for a web app has no valid login.
var errNoLogin = model.Errorf(model.CodeUnauthorized, "this web app requires a login").
	Advise("Open the URL in a browser, or send an API key (Authorization: Bearer berth_…)")

// findVisitor authenticates a request for a web app, and returns the caller with their current permissions.
func (g *Gate) findVisitor(r *http.Request, n webAppName, inst *model.Instance) (Principal, session, error) {
	if text := credential(r.Header); isAPIKey(text) {
		return g.authenticateCredential(r, text)
	}

	var s session
	if inst == nil || !g.openCookie(r, webAppCookie, webAppPurpose(r, n), &s) || !s.ExpiresAt.After(g.api.Now()) {
		return Principal{}, session{}, errNoLogin
	}

	// Without this check, another instance's web app could act on the visitor's behalf.
	if !isSameOrigin(r) && !isNavigation(r) {
		return Principal{}, session{}, errCrossOrigin
	}

	caller, err := g.callerOfSession(r, s)
	if err != nil {
		return caller, session{}, errNoLogin
	}
	return caller, s, nil
}

// isNavigation reports whether a browser is loading a top-level document in a tab or window.
func isNavigation(r *http.Request) bool {
	return r.Method == http.MethodGet &&
		r.Header.Get("Sec-Fetch-Mode") == "navigate" &&
		r.Header.Get("Sec-Fetch-Dest") == "document"
}

// canVisit reports whether a caller can open an instance's web apps, either because they're public or because of
// canUseWebApp.
func canVisit(v state.View, caller Principal, inst *model.Instance) bool {
	return v.HasPublicWebApps(inst) || canUseWebApp(v, caller, inst)
}

// canUseWebApp reports whether a caller could open an instance's web apps even if they weren't public. Only these
// callers are given the secrets in a web app's URL, such as Jupyter's token.
func canUseWebApp(v state.View, caller Principal, inst *model.Instance) bool {
	// Restricted credentials don't qualify, because most web apps can make changes or even open a terminal.
	insideContainer := caller.Run != ""
	if caller.ReadOnly || caller.MetricsOnly || caller.ServicesOnly || insideContainer {
		return false
	}
	if inst.IsSharedWith(caller.User) {
		isMember := v.RoleOf(caller.StateCaller(), inst.Workspace) != ""
		return isMember && v.CheckShareAccess(caller.StateCaller(), inst) == nil
	}
	return v.CheckOwner(caller.StateCaller(), inst) == nil
}

// admitVisitor checks that the caller can open a web app, and returns the request with the caller in its context. It
// returns the same error for an instance that doesn't exist as for one that the caller can't open.
func (g *Gate) admitVisitor(r *http.Request, n webAppName, inst *model.Instance,
	port *model.Port) (*http.Request, error) {
	if inst != nil && g.api.Cluster.View().HasPublicWebApps(inst) {
		// Visitors to all public web apps count as one client, so that they can't use up the users' connections.
		conn := connlimit.FromContext(r.Context())
		withinLimit := conn.SetClient("visitors of public pages", "visitors of instance "+inst.ID)
		if !withinLimit {
			return r, model.Errorf(model.CodeTooManyRequests, "this web app has too many connections").
				Advise("Try again later")
		}
		return r, g.countRequest(connlimit.NameOfAddress(r.RemoteAddr))
	}

	caller, s, err := g.findVisitor(r, n, inst)
	if err != nil {
		return r, err
	}

	r = r.WithContext(withCredential(r.Context(), caller, s))
	v := g.api.Cluster.View()
	if inst == nil || !canUsePort(v, caller, inst, port) {
		return r, errNoWebApp
	}

	// Connections to a service are counted separately from other connections.
	limitPrefix := toAPI
	if inst.Spec.Serves(*port) {
		limitPrefix = toServices
	}
	if err := g.limitConnections(r, limitPrefix); err != nil {
		return r, err
	}
	if err := g.recordVisit(r, inst, port); err != nil {
		return r, err
	}

	// Each instance has a separate rate limit, so a web app's scripts can't use up the visitor's limit for the API.
	return r, g.countRequest("user " + caller.User + " at instance " + inst.ID)
}

// canUsePort is like canVisit, for a single port. If the instance is a service and port is where it receives requests,
// the rules for calling a service apply instead.
func canUsePort(v state.View, caller Principal, inst *model.Instance, port *model.Port) bool {
	if inst.Spec.Serves(*port) {
		return !caller.ReadOnly && v.CanCall(caller.StateCaller(), inst)
	}
	return canVisit(v, caller, inst)
}

// recordVisit audits a visit to someone else's instance. A shared service is meant to be called, so those calls aren't
// audited, which also lets them work while the cluster has no leader.
func (g *Gate) recordVisit(r *http.Request, inst *model.Instance, port *model.Port) error {
	if inst.Spec.Serves(*port) && inst.IsSharedWith(callerOf(r).User) {
		return nil
	}
	return g.RecordEntering(r.Context(), callerOf(r), inst.ID, state.EnterByWebApp)
}

var errNoWebApp = model.Errorf(model.CodeNotFound, "web app not found, or you don't have access to it").
	Advise("To see an instance's URLs: `berth get NAME`")

// openWebApp redirects a signed-in browser to an instance's web app. A browser without a session is shown the sign-in
// page, which reloads this URL afterward.
func (g *Gate) openWebApp(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	n, ok := parseWebAppName(query.Get("app"))
	if !ok {
		g.refuseVisitor(w, r, n, errNoWebApp)
		return
	}

	if r.TLS != nil && g.config.PublicURL.Host == "" {
		err := model.Errorf(model.CodeNotFound, "web apps aren't reachable remotely because no domain is configured").
			Advise("Use `berth port-forward INSTANCE PORT`, or ask an operator to set up a domain")
		g.refuseVisitor(w, r, n, err)
		return
	}

	if !isSameOrigin(r) && !query.Has("again") {
		// The session cookie is SameSite=Strict, so a request from another site lacks it. Send a page that loads this
		// address again: the second request is same-origin and has the cookie.
		query.Set("again", "1")
		writePage(w, http.StatusOK, message{Title: "Opening " + n.instance, Next: openPath + "?" + query.Encode()})
		return
	}

	caller, s, err := sessionOf(r.Context())
	if err != nil && g.config.UI != nil {
		g.config.UI.ServeHTTP(w, r) // shows the sign-in page
		return
	}
	if err != nil {
		g.api.WriteError(w, r, err)
		return
	}

	v := g.api.Cluster.View()
	inst, port := g.findWebApp(v, n)
	if inst == nil || !canVisit(v, caller, inst) {
		g.refuseVisitor(w, r, n, errNoWebApp)
		return
	}

	label := idLabel(inst, port)
	code := g.sealer.seal(codePurpose+" "+label, g.newCode(s))
	login := url.Values{"code": {code}, "to": {query.Get("to")}}
	redirect(w, r, g.webAppOrigin(r, label)+webAppLoginPath+"?"+login.Encode())
}

// finishWebAppLogin exchanges a one-time code for a web app cookie, and redirects the browser into the web app.
func (g *Gate) finishWebAppLogin(w http.ResponseWriter, r *http.Request, n webAppName) error {
	s, err := g.redeemCode(codePurpose+" "+n.label, r.URL.Query().Get("code"))
	if err != nil {
		return err
	}

	caller, err := g.callerOfSession(r, s)
	if err != nil {
		return err
	}

	v := g.api.Cluster.View()
	inst, port := g.findWebApp(v, n)
	if inst == nil || !canVisit(v, caller, inst) {
		return errNoWebApp
	}

	// The redirect below can contain the web app's token, so a visit to another user's instance must be audited now.
	if canUseWebApp(v, caller, inst) {
		if err := g.RecordEntering(r.Context(), caller, inst.ID, state.EnterByWebApp); err != nil {
			return err
		}
	}

	sealed := g.sealer.seal(webAppPurpose(r, n), s)
	lifetime := s.ExpiresAt.Sub(g.api.Now())
	setCookie(w, r, webAppCookie, sealed, lifetime)

	// Unless the visitor asked for a specific page, go to the web app's start path, which can include its token.
	to := localPath(r.URL.Query().Get("to"))
	if to == "/" && canUseWebApp(v, caller, inst) {
		start, err := g.api.StartPath(v, caller, inst, port)
		if err != nil {
			return err
		}
		to = localPath(start) // a path such as //HOST in a template would send the secrets to another host
	}

	w.Header().Set("Referrer-Policy", "no-referrer")
	redirect(w, r, to)
	return nil
}

// localPath returns target if it's a path on the same host and outside reservedPath. Otherwise it returns "/".
func localPath(target string) string {
	hasControlOrBackslash := strings.ContainsFunc(target, func(c rune) bool { return c < ' ' || c == '\\' || c == 0x7f })
	sameHost := strings.HasPrefix(target, "/") && !strings.HasPrefix(target, "//")
	if hasControlOrBackslash || !sameHost || strings.HasPrefix(target, reservedPath) {
		return "/"
	}
	return target
}
