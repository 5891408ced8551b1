package access

import (
	"net/http"
	"net/url"
	"strings"

	"berth/internal/connlimit"
	"berth/model"
	"berth/state"
)

// The page of an instance is a web page that a program in the container serves, under a separate host name. A visitor
// logs in as follows. The page's host redirects to openPath on berth's host, where the browser has a session. openWebApp
// redirects with a one-time code to webAppLoginPath on the host name that contains the instance's id (see idLabel).
// finishWebAppLogin sets a cookie for this page only. The container never gets this cookie, and the API never accepts it.
const (
	openPath = "/ui/open"
	// reservedPath is berth's own part of each page. Containers never get requests for it, so no service worker
	// of a page can control the login.
	reservedPath    = "/.berth/"
	webAppLoginPath = reservedPath + "login"
)

// webAppPurpose returns a text with which the cookie of a page is encrypted, so that the cookie is valid only for this
// page.
func webAppPurpose(r *http.Request, n webAppName) string {
	return cookieName(r, webAppCookie) + " " + n.label
}

// errNoLogin means that a request for a page has no valid login.
var errNoLogin = model.Errorf(model.CodeUnauthorized, "this web app requires a login").
	Advise("Open the URL in a browser, or send an API key (Authorization: Bearer berth_…)")

// findVisitor returns the caller of a request for an instance's page, with the caller's present rights.
func (g *Gate) findVisitor(r *http.Request, n webAppName, inst *model.Instance) (Principal, session, error) {
	if text := credential(r.Header); isAPIKey(text) {
		return g.authenticateCredential(r, text)
	}

	var s session
	if inst == nil || !g.openCookie(r, webAppCookie, webAppPurpose(r, n), &s) || !s.ExpiresAt.After(g.api.Now()) {
		return Principal{}, session{}, errNoLogin
	}
	if !isSameOrigin(r) && !isNavigation(r) { // the page of another instance could act in the visitor's name
		return Principal{}, session{}, errCrossOrigin
	}

	caller, err := g.callerOfSession(r, s)
	if err != nil {
		return caller, session{}, errNoLogin
	}
	return caller, s, nil
}

// isNavigation reports whether a browser opens a document in a tab or window of its own.
func isNavigation(r *http.Request) bool {
	return r.Method == http.MethodGet && r.Header.Get("Sec-Fetch-Mode") == "navigate" && r.Header.Get("Sec-Fetch-Dest") == "document"
}

// mayVisit reports whether a caller may open the pages of an instance.
func mayVisit(v state.View, caller Principal, inst *model.Instance) bool {
	return v.HasPublicWebApps(inst) || mayUseWebApp(v, caller, inst)
}

// mayUseWebApp reports whether a caller could open the pages of an instance if they weren't public. Only such a caller
// gets the secrets in the address of a page, such as Jupyter's token.
func mayUseWebApp(v state.View, caller Principal, inst *model.Instance) bool {
	switch {
	case caller.ReadOnly || caller.MetricsOnly || caller.ServicesOnly || caller.Run != "": // most pages can change something, or even open a terminal
		return false
	case inst.IsSharedWith(caller.User):
		return v.RoleOf(caller.StateCaller(), inst.Workspace) != ""
	}
	return v.CheckOwner(caller.StateCaller(), inst) == nil
}

// admitVisitor returns the request with its caller, if the caller may open the page. The error for an unknown
// instance is the same as for an instance that the caller may not open.
func (g *Gate) admitVisitor(r *http.Request, n webAppName, inst *model.Instance, port *model.Port) (*http.Request, error) {
	if inst != nil && g.api.Cluster.View().HasPublicWebApps(inst) {
		// The visitors of all public pages count as one client, so that they can't use up the connections of users.
		if !connlimit.FromContext(r.Context()).SetClient("visitors of public pages", "visitors of instance "+inst.ID) {
			return r, model.Errorf(model.CodeTooManyRequests, "this web app has too many connections").Advise("Try again later")
		}
		return r, g.countRequest(connlimit.NameOfAddress(r.RemoteAddr))
	}

	caller, s, err := g.findVisitor(r, n, inst)
	if err != nil {
		return r, err
	}

	r = r.WithContext(withCredential(r.Context(), caller, s))
	if v := g.api.Cluster.View(); inst == nil || !mayUsePort(v, caller, inst, port) {
		return r, errNoWebApp
	}

	to := toAPI
	if inst.Spec.Serves(*port) {
		to = toServices
	}
	if err := g.limitConnections(r, to); err != nil {
		return r, err
	}
	if err := g.recordVisit(r, inst, port); err != nil {
		return r, err
	}

	// Each instance has a separate rate limit, so a page's scripts can't use up the visitor's limit for the API.
	return r, g.countRequest("user " + caller.User + " at instance " + inst.ID)
}

// mayUsePort is mayVisit for one port. A service's own port follows the rules for calling it.
func mayUsePort(v state.View, caller Principal, inst *model.Instance, port *model.Port) bool {
	if inst.Spec.Serves(*port) {
		return !caller.ReadOnly && v.MayCall(caller.StateCaller(), inst)
	}
	return mayVisit(v, caller, inst)
}

// recordVisit audits a visit to someone else's instance. Calls to a shared service are its purpose and aren't audited,
// so they also work while the cluster has no leader.
func (g *Gate) recordVisit(r *http.Request, inst *model.Instance, port *model.Port) error {
	if inst.Spec.Serves(*port) && inst.IsSharedWith(callerOf(r).User) {
		return nil
	}
	return g.RecordEntering(r.Context(), callerOf(r), inst.ID, state.EnterByWebApp)
}

var errNoWebApp = model.Errorf(model.CodeNotFound, "web app not found, or you don't have access to it").
	Advise("To see an instance's URLs: `berth get NAME`")

// openWebApp leads a browser with a session to the page of an instance. A browser without a session gets the
// sign-in, which loads this address again.
func (g *Gate) openWebApp(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	n, ok := parseWebAppName(query.Get("app"))
	if !ok {
		g.api.WriteError(w, r, errNoWebApp)
		return
	}

	if r.TLS != nil && g.config.PublicURL.Host == "" {
		g.api.WriteError(w, r, model.Errorf(model.CodeNotFound, "web apps aren't reachable remotely because no domain is configured").
			Advise("Use `berth port-forward INSTANCE PORT`, or ask an operator to set up a domain"))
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
		g.config.UI.ServeHTTP(w, r)
		return
	}
	if err != nil {
		g.api.WriteError(w, r, err)
		return
	}

	v := g.api.Cluster.View()
	inst, port := g.findWebApp(v, n)
	if inst == nil || !mayVisit(v, caller, inst) {
		g.refuseVisitor(w, r, n, errNoWebApp)
		return
	}

	label := idLabel(inst, port)
	login := url.Values{"code": {g.sealer.seal(codePurpose+" "+label, g.newCode(s))}, "to": {query.Get("to")}}
	redirect(w, r, g.webAppOrigin(r, label)+webAppLoginPath+"?"+login.Encode())
}

// finishWebAppLogin sets the cookie of a page for a one-time code.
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
	if inst == nil || !mayVisit(v, caller, inst) {
		return errNoWebApp
	}

	// The redirect below can contain the page's token. So a visit to another user's instance gets its audit record now.
	if mayUseWebApp(v, caller, inst) {
		if err := g.RecordEntering(r.Context(), caller, inst.ID, state.EnterByWebApp); err != nil {
			return err
		}
	}

	setCookie(w, r, webAppCookie, g.sealer.seal(webAppPurpose(r, n), s), s.ExpiresAt.Sub(g.api.Now()))
	to := localPath(r.URL.Query().Get("to"))
	if to == "/" && mayUseWebApp(v, caller, inst) {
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

// localPath returns "/" for an address that isn't a path on the same host.
func localPath(to string) string {
	isPlain := !strings.ContainsFunc(to, func(c rune) bool { return c < ' ' || c == '\\' || c == 0x7f })
	if !isPlain || !strings.HasPrefix(to, "/") || strings.HasPrefix(to, "//") || strings.HasPrefix(to, reservedPath) {
		return "/"
	}
	return to
}
