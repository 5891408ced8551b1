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

// The requests that a run token permits, as method and escaped path. A new route is closed until it's added here.
var (
	servicesLevelRequest = regexp.MustCompile(`^([A-Z]+ /(models|services)/.*|GET /version)$`)
	jobsLevelRequest     = regexp.MustCompile(`^(` + strings.NewReplacer(" ", " "+apiPath, "ID", "[^/]+").Replace(strings.Join([]string{
		`GET (me|queue|usage|uploads/chunks|volumes)`,
		`GET (templates|prices|instances|runs)(/ID)?`,
		`GET instances/ID/(explain|files|files/content|files/list|logs|metrics|results|runs|source|utilization|wait)`,
		`GET runs/ID/results`,
		`POST (instances|uploads)`,
		`POST instances/ID/(again|image|restart|start|stop)`,
		`DELETE instances/ID`,
	}, "|")) + `)$`)
)

func checkRunRoute(level, method, path string) error {
	switch request := method + " " + path; {
	case servicesLevelRequest.MatchString(request):
	case !jobsLevelRequest.MatchString(request) || path == apiPath+"runs/metrics": // not an ID
		return model.InsideError("do this")
	case level != model.APIJobs:
		return model.Errorf(model.CodeDenied, "this instance can only call services").Advise("To submit jobs from inside, start it with --api jobs")
	}
	return nil
}

type runKey struct{}

// WithRun says that a request comes from a run's container.
func WithRun(ctx context.Context, run string) context.Context {
	return context.WithValue(ctx, runKey{}, run)
}

// RunOf returns the argument of WithRun, or "".
func RunOf(ctx context.Context) string {
	run, _ := ctx.Value(runKey{}).(string)
	return run
}

// CheckInside is the part of the check of a container's request that also works on a worker. So other credentials
// never leave the node, and routes that need none stay closed. path is escaped, and has no workspace prefix.
func CheckInside(r *http.Request, path string) error {
	if _, password, _ := r.BasicAuth(); !model.IsRunToken(credential(r.Header)) && !model.IsRunToken(password) {
		return model.Errorf(model.CodeUnauthorized, "this address only accepts the token in $BERTH_TOKEN").
			Advise("To use your own key with another server, also set its address (OPENAI_BASE_URL or BERTH_ADDR)")
	}
	return checkRunRoute(model.APIJobs, r.Method, path)
}

var errRunToken = model.Errorf(model.CodeUnauthorized, "invalid run token: it only works inside its own container, while the run is active and has API access")

// authenticateRun accepts a token only from its own run, so one that leaks through a log or a file is useless.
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
	if level == "" { // this server may be behind
		if err := g.countRequest("run " + run); err != nil {
			return Principal{}, session{}, err
		}
		view = g.api.Cluster.Current(r.Context())
		if by, level = view.RunCaller(run); level == "" {
			return Principal{}, session{}, errRunToken
		}
	}

	caller := Principal{
		User:      by.Principal,
		Role:      by.Role,
		Workspace: by.Workspace,
		Run:       run,
		Instance:  by.Instance,
		level:     level,
	}

	caller.NameScope = view.NameScope(run, "")
	return caller, session{Key: token}, checkRunRoute(level, r.Method, r.URL.EscapedPath())
}

// hasLostRun reports whether the caller has a run token that no longer allows what it did.
func (p Principal) hasLostRun(v state.View) bool {
	if p.Run == "" {
		return false
	}
	_, level := v.RunCaller(p.Run)
	return model.LesserAPI(level, p.level) != p.level
}
