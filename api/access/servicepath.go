package access

import (
	"context"
	"net/http"
	"net/url"
	"strings"

	"berth/model"
	"berth/state"
)

// Besides its own hostname, a service is reachable under /services and /models on berth's hostname, which needs no
// wildcard DNS record. That puts an untrusted container on berth's origin. So these paths never accept cookies, and
// mountProxy sandboxes the responses.

// IsServicePath reports whether a path, without a workspace prefix, leads to services.
func IsServicePath(path string) bool {
	path += "/"
	return strings.HasPrefix(path, model.ModelsPath+"/") || strings.HasPrefix(path, model.ServicesPath+"/")
}

// ServeServicePath answers a request for which IsServicePath is true.
func (g *Gate) ServeServicePath(w http.ResponseWriter, r *http.Request) {
	// Any web page can call services with a key that it has.
	if isPreflight(r) {
		answerPreflight(w, r)
		return
	}
	if credential(r.Header) != "" {
		allowAnyOrigin(w.Header())
	}

	r = r.Clone(r.Context())
	r.Header.Del("Cookie")
	acceptKeyAsPassword(r)
	r = r.WithContext(g.Authenticate(r))

	if err := g.serveServicePath(w, r); err != nil {
		g.refuseOnServicePath(w, r, err)
	}
}

// isPreflight reports whether a browser is asking if it may send a cross-origin request.
func isPreflight(r *http.Request) bool {
	return r.Method == http.MethodOptions && r.Header.Get("Access-Control-Request-Method") != ""
}

// answerPreflight allows whatever request a browser asks about.
func answerPreflight(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Access-Control-Allow-Methods", r.Header.Get("Access-Control-Request-Method"))
	h.Set("Access-Control-Allow-Headers", r.Header.Get("Access-Control-Request-Headers"))
	allowAnyOrigin(h)
	w.WriteHeader(http.StatusNoContent)
}

func allowAnyOrigin(h http.Header) {
	h.Set("Access-Control-Allow-Origin", "*")
	h.Set("Access-Control-Expose-Headers", "*")
}

// acceptKeyAsPassword turns an API key in the password into a bearer token, for clients that only know basic
// authentication.
func acceptKeyAsPassword(r *http.Request) {
	_, password, _ := r.BasicAuth()
	if isAPIKey(password) {
		r.Header.Set("Authorization", "Bearer "+password)
	}
}

// serveServicePath checks the caller of an authenticated request, and passes the request on to a service.
func (g *Gate) serveServicePath(w http.ResponseWriter, r *http.Request) error {
	caller, err := PrincipalOf(r.Context())
	if err != nil {
		return err
	}
	if caller.ReadOnly {
		return model.Errorf(model.CodeDenied, "a read-only API key can't call services").
			Advise("To create a key that can: `berth key create --services-only`")
	}

	// Services have their own rate limit, so a batch of requests can't lock its user out of the API. A request counts
	// against that limit even if it's rejected for having too many connections.
	connErr := g.limitConnections(r, toServices)
	rateErr := g.countRequest("services called by " + strings.Join(g.limitNames(caller), ", "))
	if connErr != nil {
		return connErr
	}
	if rateErr != nil {
		return rateErr
	}

	workspace, err := g.api.FindWorkspace(r, caller)
	if err != nil {
		return err
	}

	prefix := "/" + shiftPath(r.URL)
	if prefix == model.ModelsPath {
		return g.serveModels(w, r, workspace)
	}
	return g.serveNamedService(w, r, workspace)
}

// serveNamedService passes a request on to the service whose name or ID is the first segment of the path.
func (g *Gate) serveNamedService(w http.ResponseWriter, r *http.Request, workspace *model.Workspace) error {
	ref := shiftPath(r.URL)
	inst, err := g.findService(r, workspace, ref, byIDOrName)
	if err != nil {
		return err
	}
	if inst == nil {
		return model.Errorf(model.CodeNotFound,
			"service %.80q not found in workspace %s, or you don't have access to it", ref, workspace.Slug)
	}
	return g.enterService(w, r, inst, model.ServicesPath+"/"+ref)
}

// shiftPath removes the first segment from a URL's path and returns it. The rest keeps its escaping.
func shiftPath(u *url.URL) string {
	first, rest, _ := strings.Cut(u.EscapedPath()[1:], "/")
	u.RawPath = "/" + rest
	u.Path, _ = url.PathUnescape(u.RawPath) // EscapedPath returns valid escapes
	return first
}

func (g *Gate) newRouter(v state.View, caller Principal, workspaceID string) state.ServiceRouter {
	return state.ServiceRouter{View: v, Caller: caller.StateCaller(), Workspace: workspaceID, Now: g.api.Now()}
}

// serviceLookup finds a service by one kind of name. It returns nil if there is no such service.
type serviceLookup func(router state.ServiceRouter, name string) (*model.Instance, error)

// byIDOrName is a serviceLookup. The ID goes first, so that nobody can capture its requests by using it as a name.
func byIDOrName(router state.ServiceRouter, ref string) (*model.Instance, error) {
	inst := router.View.Instance(ref)
	if inst != nil && router.View.CanCall(router.Caller, inst) {
		return inst, nil
	}
	return router.ByName(ref)
}

// findService returns the service that a name leads the caller to, or nil if there is none.
func (g *Gate) findService(
	r *http.Request, workspace *model.Workspace, name string, lookup serviceLookup,
) (*model.Instance, error) {
	router := g.newRouter(g.api.Cluster.View(), callerOf(r), workspace.ID)
	inst, err := lookup(router, name)
	if inst != nil {
		return inst, err
	}

	// Ask the leader before giving up, because another server may have just created the service.
	router.View = g.api.Cluster.Current(r.Context())
	return lookup(router, name)
}

// enterService audits a request, removes the caller's credential from it, and calls the service. mount is the path
// under which the caller sees the service.
func (g *Gate) enterService(w http.ResponseWriter, r *http.Request, inst *model.Instance, mount string) error {
	if err := g.recordVisit(r, inst, &inst.Spec.Ports[0]); err != nil {
		return err
	}

	// The credential may be a token from the identity provider, which the proxy wouldn't recognize.
	removeHeadersWith(r.Header, credential(r.Header))
	return g.callService(w, r, inst, mount)
}

// ServiceInfo returns the URLs at which the caller in ctx reaches a service, or nil for any other instance.
func (g *Gate) ServiceInfo(ctx context.Context, v state.View, inst *model.Instance) *model.ServiceInfo {
	workspace := v.Workspace(inst.Workspace)
	if !inst.Spec.IsService() || workspace == nil {
		return nil
	}

	base := g.config.PublicURL.String()
	if g.hasLocalWebApps(ctx) {
		base = g.config.LocalURL.String()
	}
	if !workspace.IsDefault {
		base += "/w/" + workspace.Slug
	}

	info := &model.ServiceInfo{
		URL:      base + model.ServicesPath + "/" + g.serviceRef(ctx, v, inst),
		LocalURL: g.config.LocalURL.String(),
	}
	if len(inst.Spec.Models) > 0 {
		info.ModelsURL = base + model.ModelsPath + "/v1"
	}
	return info
}

// serviceRef returns a service's name if that leads the caller in ctx to it, and otherwise its ID.
func (g *Gate) serviceRef(ctx context.Context, v state.View, inst *model.Instance) string {
	// The URL of a shared service gets passed on to colleagues. They can't call the service by name if that name was
	// already taken when it was shared.
	if inst.IsShared() && !inst.HasSharedName {
		return inst.ID
	}

	caller, err := PrincipalOf(ctx)
	if err != nil {
		return inst.ID
	}

	found, err := g.newRouter(v, caller, inst.Workspace).ByName(inst.Name)
	if err != nil || found == nil || found.ID != inst.ID {
		return inst.ID
	}
	return inst.Name
}
