package access

import (
	"context"
	"errors"
	"net/http"
	"regexp"
	"strings"

	"berth/internal/keyset"
	"berth/model"
	"berth/state"
)

// A run is one execution of an instance in a container. Code in that container can call berth with a run token, which
// it finds in $BERTH_TOKEN. The token's access level is either model.APIServices, which only allows calling services,
// or model.APIJobs, which also allows submitting and managing jobs.

// The requests that a run token allows, matched as a method and an escaped path. A new route is closed to run tokens
// until it's added here.
var (
	// servicesLevelRequest matches the requests that every run token can make.
	servicesLevelRequest = regexp.MustCompile(`^([A-Z]+ /(models|services)/.*|GET /version)$`)

	// jobsLevelRequest matches the additional requests that a token with the level model.APIJobs can make.
	jobsLevelRequest = compileAPIRoutes(
		`GET (me|queue|usage|uploads/chunks|volumes)`,
		`GET (templates|prices|instances|runs)(/ID)?`,
		`GET instances/ID/(explain|files|files/content|files/list|logs|metrics|results|runs|source|utilization|wait)`,
		`GET runs/ID/results(/size)?`,
		`POST (instances|uploads)`,
		`POST instances/ID/(again|image|restart|start|stop)`,
		`DELETE instances/ID`,
	)
)

// compileAPIRoutes returns a regular expression that matches any of routes. Their paths are relative to apiPath, and ID
// stands for one path segment.
func compileAPIRoutes(routes ...string) *regexp.Regexp {
	expand := strings.NewReplacer(" ", " "+apiPath, "ID", "[^/]+")
	alternatives := expand.Replace(strings.Join(routes, "|"))
	return regexp.MustCompile(`^(` + alternatives + `)$`)
}

// checkRunRoute returns an error if a run token with the given access level isn't allowed to make a request.
func checkRunRoute(level, method, path string) error {
	request := method + " " + path
	if servicesLevelRequest.MatchString(request) {
		return nil
	}

	// runs/metrics matches runs/ID, but it's a different route.
	if !jobsLevelRequest.MatchString(request) || path == apiPath+"runs/metrics" {
		return model.InsideError("do this")
	}
	if level != model.APIJobs {
		return model.Errorf(model.CodeDenied, "this instance can only call services").
			Advise("To submit jobs from inside, start it with --api jobs")
	}
	return nil
}

type runKey struct{}

// WithRun marks a request as coming from the given run's container.
func WithRun(ctx context.Context, run string) context.Context {
	return context.WithValue(ctx, runKey{}, run)
}

// RunOf returns the run ID stored by WithRun, or "" if there is none.
func RunOf(ctx context.Context) string {
	run, _ := ctx.Value(runKey{}).(string)
	return run
}

// CheckInside makes the checks on a request from a container that don't need the cluster's state, so it also works on a
// worker node. It ensures that no credential other than a run token leaves the node, and that containers can't reach
// the routes that need no credential. path must be escaped, with no workspace prefix.
func CheckInside(r *http.Request, path string) error {
	_, password, _ := r.BasicAuth()
	if !model.IsRunToken(credential(r.Header)) && !model.IsRunToken(password) {
		return model.Errorf(model.CodeUnauthorized, "this address only accepts the token in $BERTH_TOKEN").
			Advise("To use your own key with another server, also set its address (OPENAI_BASE_URL or BERTH_ADDR)")
	}
	// The token's own level is unknown here, so allow whatever the highest level does.
	return checkRunRoute(model.APIJobs, r.Method, path)
}

var errRunToken = model.Errorf(model.CodeUnauthorized,
	"invalid run token: it only works inside its own container, while the run is active and has API access")

// authenticateRun returns the caller for a run token. It accepts the token only from the run that it was issued to, so
// a token that leaks through a log or a file is useless.
func (g *Gate) authenticateRun(r *http.Request, token string) (Principal, session, error) {
	run := RunOf(r.Context())
	err := model.VerifyRunToken(g.api.Cluster, run, token)
	if unknown, ok := errors.AsType[keyset.UnknownKeyError](err); ok && run != "" {
		return Principal{}, session{}, model.Errorf(model.CodeUnauthorized, "invalid run token: %v", unknown)
	}
	if run == "" || err != nil {
		return Principal{}, session{}, errRunToken
	}

	view := g.api.Cluster.View()
	by, level := view.RunCaller(run)
	if level == "" {
		// An empty level means that the token is invalid. This server may be behind, though, so sync with the leader
		// and try again.
		if err := g.countRequest("run " + run); err != nil {
			return Principal{}, session{}, err
		}
		view = g.api.Cluster.Current(r.Context())
		by, level = view.RunCaller(run)
	}
	if level == "" {
		return Principal{}, session{}, errRunToken
	}

	caller := Principal{
		User:      by.Principal,
		Role:      by.Role,
		Workspace: by.Workspace,
		Run:       run,
		Instance:  by.Instance,
		NameScope: view.NameScope(run, ""),
		level:     level,
	}
	return caller, session{Key: token}, checkRunRoute(level, r.Method, r.URL.EscapedPath())
}

// hasLostRun reports whether the caller uses a run token whose access has been reduced or revoked since the request was
// authenticated.
func (p Principal) hasLostRun(v state.View) bool {
	if p.Run == "" {
		return false
	}
	_, level := v.RunCaller(p.Run)
	stillHasAccess := model.LesserAPI(level, p.level) == p.level // the current level is at least the original one
	return !stillHasAccess
}
