package model

import (
	"slices"
	"strconv"
	"strings"

	"berth/internal/keyset"
)

// A run token is the credential that lets code inside a container call berth's API without a login. It's a signature of
// the run's ID, so the cluster doesn't have to store it. "Inside" refers to requests that are made this way.

// Values of the API option, which says what a container can ask berth to do. Each level includes the one before it.
const (
	APINone     = "none" // stored as "" in a RunSpec
	APIServices = "services"
	APIJobs     = "jobs"
)

// LesserAPI returns the more restrictive of two API levels. As in a RunSpec, "" stands for APINone.
func LesserAPI(a, b string) string {
	// From lowest to highest, the levels are "", APIServices and APIJobs. b is the lesser one if a is the highest or b
	// is the lowest. In all other cases, a is no higher than b.
	if a == APIJobs || b == "" {
		return b
	}
	return a
}

// The address at which a container can reach berth if its API option is set.
const (
	InsidePort = 7180
	InsideHost = "127.0.0.1:7180"
)

// RunTokenKey is the run token's key in Assignment.Secrets. The space keeps it from colliding with a template variable.
const RunTokenKey = "run token" // #nosec G101 -- a name

const (
	runTokenPrefix  = "berth_run_" // #nosec G101 -- a prefix
	runTokenPurpose = "run tokens" // #nosec G101 -- a name
)

// RunToken returns the credential for a new container of a run.
func RunToken(keys keyset.Source, run string) Secret {
	return NewSecret(runTokenPrefix + keys.DeriveKeys(runTokenPurpose).Newest().Sign(run))
}

// AllRunTokens returns every token that is valid for a run, one per signing key.
func AllRunTokens(keys keyset.Source, run string) (tokens []string) {
	for _, key := range keys.DeriveKeys(runTokenPurpose) {
		tokens = append(tokens, runTokenPrefix+key.Sign(run))
	}
	return tokens
}

// VerifyRunToken checks that token is one of AllRunTokens. It returns the errors of keyset.Set.Verify.
func VerifyRunToken(keys keyset.Source, run, token string) error {
	signature, isRunToken := strings.CutPrefix(token, runTokenPrefix)
	if !isRunToken {
		return keyset.ErrInvalid
	}
	return keys.DeriveKeys(runTokenPurpose).Verify(run, signature)
}

// IsRunToken reports whether text looks like a run token. It doesn't verify the token.
func IsRunToken(text string) bool { return strings.HasPrefix(text, runTokenPrefix) }

// InsideError returns the error for an action that a run token isn't allowed to take. what is a verb phrase.
func InsideError(what string) *Error {
	return Errorf(CodeDenied, "can't %s from inside an instance", what).
		Advise("Run the command outside, with your own login")
}

// CallingInstance describes the instance whose container made a request. Jobs submitted from that container use these
// settings by default.
type CallingInstance struct {
	Name    string       `json:"name"`
	Image   string       `json:"image"`
	Secrets []SecretRef  `json:"secrets,omitempty"`
	Shares  []ShareMount `json:"shares,omitempty"`
}

// AdmitsOthers reports whether the instance has a web app or port that's open to anyone besides its owner and admins.
func (i *Instance) AdmitsOthers() bool {
	return i.Spec.WebAccess != WebOwner || len(i.WebUsers) > 0 || len(i.Spec.PublicPorts()) > 0
}

// validateAPI checks that the instance's API option is compatible with its other settings.
func (i *Instance) validateAPI() error {
	if i.Spec.API == "" {
		return nil
	}

	insidePort := strconv.Itoa(InsidePort)
	if slices.ContainsFunc(i.Spec.Ports, func(p Port) bool { return p.Number == insidePort }) {
		return InvalidField("api", "needs port %d in the container", InsidePort).
			Advise("Use another port for your program")
	}

	// The remaining rules apply only to instances that can submit jobs.
	if i.Spec.API != APIJobs {
		return nil
	}
	switch {
	case i.Parent != "":
		return InvalidField("api", "a job submitted from inside an instance can't submit jobs itself").
			Advise("Use --api services or --api none")
	case i.Budget != nil:
		return InvalidField("api", "a job with a budget can't submit jobs: its budget wouldn't cover them").
			Advise("To cap the total cost, use a separate workspace with its own budget")
	case i.AdmitsOthers():
		return InvalidField("api",
			"can't allow jobs with a shared web app or a public port: visitors could submit jobs as %s", i.Owner).
			Advise("Restrict access to the owner, or use --api services")
	}
	return nil
}
