package access

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"berth/model"
	"berth/state"
)

// Services are also reachable below two paths of berth's own hostname, which needs no wildcard DNS record. A container
// then answers on berth's origin, so cookies are never accepted here, and responses are confined (confineToMount).

// IsServicePath reports whether a path, without a workspace prefix, leads to services.
func IsServicePath(path string) bool {
	return strings.HasPrefix(path+"/", model.ModelsPath+"/") || strings.HasPrefix(path+"/", model.ServicesPath+"/")
}

// ServeServicePath answers a request for which IsServicePath is true.
func (g *Gate) ServeServicePath(w http.ResponseWriter, r *http.Request) {
	if allowCrossOrigin(w.Header(), r) {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	r = r.Clone(r.Context())
	r.Header.Del("Cookie")
	acceptKeyAsPassword(r)
	r = r.WithContext(g.Authenticate(r))
	if err := g.serveServicePath(w, r); err != nil {
		g.refuseOnServicePath(w, r, err)
	}
}

// allowCrossOrigin lets any web page call services with a key that it has. It reports whether r is only a preflight.
func allowCrossOrigin(h http.Header, r *http.Request) (isPreflight bool) {
	method := r.Header.Get("Access-Control-Request-Method")
	if isPreflight = r.Method == http.MethodOptions && method != ""; isPreflight {
		h.Set("Access-Control-Allow-Methods", method)
		h.Set("Access-Control-Allow-Headers", r.Header.Get("Access-Control-Request-Headers"))
	}
	if isPreflight || credential(r.Header) != "" {
		h.Set("Access-Control-Allow-Origin", "*")
		h.Set("Access-Control-Expose-Headers", "*")
	}
	return isPreflight
}

// acceptKeyAsPassword is for clients that only know basic authentication.
func acceptKeyAsPassword(r *http.Request) {
	if _, password, _ := r.BasicAuth(); isAPIKey(password) {
		r.Header.Set("Authorization", "Bearer "+password)
	}
}

func (g *Gate) serveServicePath(w http.ResponseWriter, r *http.Request) error {
	caller, err := PrincipalOf(r.Context())
	if err != nil {
		return err
	}
	if caller.ReadOnly {
		return model.Errorf(model.CodeDenied, "a read-only API key can't call services").Advise("To create a key that can: `berth key create --services-only`")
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
	if "/"+shiftPath(r.URL) == model.ModelsPath {
		return g.serveModels(w, r, workspace)
	}
	ref := shiftPath(r.URL)
	inst := g.findService(r, workspace, func(s *model.Instance) bool {
		return s.ID == ref || s.Name == ref && (s.Owner == caller.User || !s.IsNamesake)
	})
	if v := g.api.Cluster.View(); inst == nil && v.Instance(ref) != nil && v.CanCall(caller.StateCaller(), v.Instance(ref)) {
		inst = v.Instance(ref)
	}
	if inst == nil {
		return model.Errorf(model.CodeNotFound, "service %.80q not found in workspace %s, or you don't have access to it", ref, workspace.Slug)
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

// callableServices returns the services that a request may call by name, the caller's own first. An admin needs the
// ID of someone's private service, so requests never end up there by accident.
func callableServices(v state.View, r *http.Request, workspace *model.Workspace) []*model.Instance {
	var own, others []*model.Instance
	for inst := range v.Services(workspace.ID) {
		switch caller := callerOf(r); {
		case !v.CanCall(caller.StateCaller(), inst):
		case inst.Owner == caller.User:
			own = append(own, inst)
		case inst.IsSharedWith(caller.User):
			others = append(others, inst)
		}
	}
	return append(own, others...)
}

// findService returns nil only after asking the leader, because another server may have just created the service.
func (g *Gate) findService(r *http.Request, workspace *model.Workspace, matches func(*model.Instance) bool) *model.Instance {
	all := callableServices(g.api.Cluster.View(), r, workspace)
	if !slices.ContainsFunc(all, matches) {
		all = callableServices(g.api.Cluster.Current(r.Context()), r, workspace)
	}
	if at := slices.IndexFunc(all, matches); at >= 0 {
		return all[at]
	}
	return nil
}

func (g *Gate) enterService(w http.ResponseWriter, r *http.Request, inst *model.Instance, mount string) error {
	if err := g.recordVisit(r, inst, &inst.Spec.Ports[0]); err != nil {
		return err
	}
	removeHeadersWith(r.Header, credential(r.Header)) // may be a token from the identity provider
	return g.callService(w, r, inst, mount)
}

// ServiceInfo returns the URLs of a service, or nil for any other instance.
func (g *Gate) ServiceInfo(ctx context.Context, v state.View, inst *model.Instance) *model.ServiceInfo {
	w := v.Workspace(inst.Workspace)
	if !inst.Spec.IsService() || w == nil {
		return nil
	}
	base, name := g.config.PublicURL.String(), inst.Name
	if g.hasLocalWebApps(ctx) {
		base = g.config.LocalURL.String()
	}
	if !w.IsDefault {
		base += "/w/" + w.Slug
	}
	if inst.IsNamesake {
		name = inst.ID
	}
	info := &model.ServiceInfo{URL: base + model.ServicesPath + "/" + name}
	if len(inst.Spec.Models) > 0 {
		info.ModelsURL = base + model.ModelsPath + "/v1"
	}
	return info
}
