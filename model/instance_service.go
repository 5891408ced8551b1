package model

import (
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A service is an instance that sleeps (has no container) when nobody is calling it, and wakes on the next request.
// There is no stored "asleep" flag. A service is asleep if its owner wants it running, and its latest run was either
// ended by the cluster or crashed and may be tried again. See Run.LeavesServiceAsleep.

const (
	// ServiceSleeping is what JobStatus returns for a sleeping service. Its Status is StatusStopped.
	ServiceSleeping = "SLEEPING"
	// ReasonSleeping is the reason shown for a sleeping service.
	ReasonSleeping = "sleeping"
	// ReasonUnhealthy means that a service's run failed because its server kept failing health checks.
	ReasonUnhealthy = "unhealthy"

	// ServiceIdleAfter is how long a service must be unused to count as idle. An idle service that is preemptible can
	// be preempted even by runs of equal priority. The delay keeps two busy services from evicting each other on every
	// request.
	ServiceIdleAfter = 2 * time.Minute

	serviceIdleTimeout  = 30 * 60 // in seconds
	serviceProbeTimeout = 30 * 60 // in seconds; the first start may have to download weights
	maxModels           = 64      // model names that one service can answer to
	maxModelName        = 256     // in bytes
)

// The URL paths at which berthd serves services: by model name, and by instance name.
const (
	ModelsPath   = "/models"
	ServicesPath = "/services"
)

// ServiceInfo says how to call a service.
type ServiceInfo struct {
	URL       string `json:"url" doc:"base URL for API clients; only a path if berthd doesn't know its own address"`
	ModelsURL string `json:"models_url,omitempty" doc:"base URL for OpenAI clients, in the same form; omitted if the service has no models"`
	LocalURL  string `json:"local_url,omitempty" doc:"berthd's plain HTTP address on the server itself, which is where an SSH tunnel must lead"`
}

// ReservedName is a name or model name that a service no longer has. It stays reserved for a while, so that clients
// that still use it don't reach another user's service.
type ReservedName struct {
	Key   string    `cbor:"1,keyasint"` // the name and its kind, such as "model llama"
	Owner string    `cbor:"2,keyasint"`
	Until time.Time `cbor:"3,keyasint"`
}

// IsService reports whether the spec describes a service.
func (s *RunSpec) IsService() bool { return s.Serve != 0 }

// Serves reports whether p is the port whose requests wake the service.
func (s *RunSpec) Serves(p Port) bool {
	return s.IsService() && p.Number == strconv.FormatInt(s.Serve, 10)
}

// EffectiveProbe returns the readiness probe with HealthPath applied, or nil if there is no probe.
func (s *RunSpec) EffectiveProbe() *Probe {
	if s.Probe == nil || s.HealthPath == "" {
		return s.Probe
	}

	probe := *s.Probe
	probe.HTTPPath = s.HealthPath
	return &probe
}

// IsShared reports whether the owner has shared the instance's web apps with any workspace member.
func (i *Instance) IsShared() bool { return i.Spec.WebAccess == WebMembers || len(i.WebUsers) > 0 }

// IsSleeping reports whether the instance is a service that will start on the next request.
func (i *Instance) IsSleeping() bool { return i.Reason == ReasonSleeping && i.Status == StatusStopped }

// LeavesServiceAsleep reports whether the run belongs to a service that the next request starts again. That's the case
// if the cluster ended the run, for example because it was idle, preempted or over budget. It's also the case after a
// crash, unless the cluster has given up on the service.
func (r *Run) LeavesServiceAsleep() bool {
	if !r.Spec.IsService() {
		return false
	}
	if r.IsAsleepAfterCrash() {
		return true
	}

	switch r.Phase {
	case PhaseStopped:
		return true
	case PhaseFailed:
		// Two timeouts don't count as the service's own failure: waiting too long to start, and reaching the max
		// duration after it got as far as running.
		ranTooLong := r.Reason == ReasonMaxDuration && !r.Times.Running.IsZero()
		return r.Reason == ReasonStartTimeout || ranTooLong
	default:
		return false
	}
}

// IsAsleepAfterCrash reports whether the run belongs to a service that went to sleep because the run failed.
func (r *Run) IsAsleepAfterCrash() bool { return !r.WakeAfter.IsZero() }

// IsIdleService reports whether the run belongs to a service that has been unused for ServiceIdleAfter.
func (r *Run) IsIdleService() bool { return !r.UnusedSince.IsZero() }

// addServiceDefaults fills in the port, probe and idle timeout that a service needs. layer holds the options that were
// set explicitly, which is how an idle timeout of 0 is told apart from an unset one.
func (s *RunSpec) addServiceDefaults(layer *Spec) {
	if !s.IsService() {
		return
	}

	// Move the served port to the front, or add it there if it's missing.
	number := strconv.FormatInt(s.Serve, 10)
	port := Port{Name: number, Number: number, Protocol: "HTTP"}
	if at := slices.IndexFunc(s.Ports, s.Serves); at >= 0 {
		port = s.Ports[at]
		s.Ports = slices.Concat(s.Ports[:at], s.Ports[at+1:])
	}
	s.Ports = slices.Concat([]Port{port}, s.Ports)

	if s.Probe == nil || s.Probe.Port != number {
		s.Probe = &Probe{HTTPPath: "/health", Port: number, Timeout: serviceProbeTimeout}
	}
	if layer.IdleTimeout == nil {
		s.IdleTimeout = serviceIdleTimeout
	}
}

func (i *Instance) validateService() error {
	s := &i.Spec
	switch {
	case !s.IsService() && len(s.Models) > 0:
		return InvalidField("models", "only a service can have models").Advise("Add --serve PORT")
	case !s.IsService() && s.HealthPath != "":
		return InvalidField("health_path", "only a service can have a health path").Advise("Add --serve PORT")
	case !s.IsService():
		return nil
	case i.Kind != KindInteractive:
		return InvalidField("serve", "a job can't be a service").Advise("Use `berth up --serve %d`", s.Serve)
	case len(s.Ports) == 0 || !s.Serves(s.Ports[0]) || !s.Ports[0].HasWebApp():
		return InvalidField("serve", "port %d must use HTTP or HTTPS", s.Serve)
	case s.WebAccess == WebPublic || len(s.PublicPorts()) > 0:
		return InvalidField("serve", "a service can't be public: anyone could spend your budget").
			Advise("Use --access web=members, and have callers run `berth key create --services-only`")
	case slices.Contains(s.Models, ""):
		return InvalidField("models", "names can't be empty")
	}

	if err := validateCount("models", len(s.Models), maxModels); err != nil {
		return err
	}
	for _, name := range s.Models {
		if err := validateName("models", name, maxModelName); err != nil {
			return err
		}
	}
	return validateHealthPath(s.HealthPath)
}

func validateHealthPath(path string) error {
	if path == "" {
		return nil
	}
	if err := validateName("health_path", path, MaxText); err != nil {
		return err
	}

	_, err := url.ParseRequestURI(path)
	if err != nil || !strings.HasPrefix(path, "/") {
		return InvalidField("health_path", "must be a URL path, such as /ready (got %.80q)", path)
	}
	return nil
}
