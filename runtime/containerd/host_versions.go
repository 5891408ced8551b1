package containerd

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	apitypes "github.com/containerd/containerd/api/types"
	"github.com/containerd/typeurl/v2"
	"github.com/opencontainers/runtime-spec/specs-go/features"
	"golang.org/x/mod/semver"

	"berth/internal/message"
	"berth/runtime"
	"berth/runtime/advisory"
)

const (
	// minVersion is the oldest containerd that reports the version of its runc.
	minVersion = "v2.0.0"
	// runcVersionKey is the annotation that holds the version in the output of "runc features".
	runcVersionKey = "org.opencontainers.runc.version"
	// runcCacheTime is how long runc's version is cached. Reading it starts two processes.
	runcCacheTime = 10 * time.Minute
)

// runcCache stores the version of the runc that containerd uses.
type runcCache struct {
	mu      sync.Mutex
	version string
	readAt  time.Time
}

// Info implements runtime.Runtime. It returns runtime.ErrInsecure if containerd is too old, or if containerd or runc
// has a known container escape and Config.AllowInsecure isn't set.
func (r *Runtime) Info(ctx context.Context) (runtime.Info, error) {
	version, err := r.client.Version(ctx)
	if err != nil {
		return runtime.Info{}, r.client.WrapError(err, "get containerd version")
	}

	info := runtime.Info{
		Name:     "containerd",
		Version:  strings.TrimSuffix(version.Version, "+unknown"),
		Address:  r.cfg.Address,
		Weakness: r.weakness,
	}

	parsed := advisory.ParseVersion(info.Version)
	if parsed == "" || semver.Compare(parsed, minVersion) < 0 {
		return info, fmt.Errorf("%w: containerd at %s is version %q, but berth requires %s or later",
			runtime.ErrInsecure, r.cfg.Address, info.Version, minVersion[1:])
	}

	info.Runc, err = r.runcVersion(ctx)
	if err != nil {
		return info, err
	}

	if escapes := breakouts(info.Version, info.Runc); escapes != "" {
		warning := fmt.Sprintf("runtime at %s has known container escape vulnerabilities: %s", r.cfg.Address, escapes)
		if !r.cfg.AllowInsecure {
			return info, message.Errorf("%w: %s", runtime.ErrInsecure, warning).
				Advise("Upgrade to a fixed version, or set containerd.allow_insecure_runtime to use it anyway")
		}

		if info.Weakness != "" {
			info.Weakness += "; "
		}
		info.Weakness += warning
	}
	return info, nil
}

// runcVersion returns the version of the runc that containerd uses.
func (r *Runtime) runcVersion(ctx context.Context) (string, error) {
	r.runc.mu.Lock()
	defer r.runc.mu.Unlock()

	if r.runc.version != "" && time.Since(r.runc.readAt) < runcCacheTime {
		return r.runc.version, nil
	}

	request := &apitypes.RuntimeRequest{RuntimePath: runcRuntime}
	response, err := r.client.IntrospectionService().PluginInfo(ctx, "io.containerd.runtime.v2", "task", request)
	if err != nil {
		return "", r.client.WrapError(err, "get runc version")
	}

	var info apitypes.RuntimeInfo
	if err := typeurl.UnmarshalTo(response.Extra, &info); err != nil {
		return "", fmt.Errorf("read runc info: %w", err)
	}

	var supported features.Features
	if info.Features != nil {
		if err := typeurl.UnmarshalTo(info.Features, &supported); err != nil {
			return "", fmt.Errorf("read runc features: %w", err)
		}
	}

	version := strings.TrimSpace(supported.Annotations[runcVersionKey])
	if version == "" { // runc has reported its version since 1.1
		return "", fmt.Errorf("%w: runc for containerd at %s doesn't report its version",
			runtime.ErrInsecure, r.cfg.Address)
	}

	r.runc.version = version
	r.runc.readAt = time.Now()
	return version, nil
}

// breakouts describes the known container escapes in the given versions of containerd and runc. It returns "" if there
// are none.
func breakouts(containerd, runc string) string {
	programs := []struct {
		name, version string
		known         []advisory.Advisory
	}{
		{"containerd", containerd, advisory.Containerd},
		{"runc", runc, advisory.Runc},
	}

	var found []string
	for _, program := range programs {
		for _, a := range advisory.Affecting(program.known, advisory.ParseVersion(program.version)) {
			if a.Breakout {
				found = append(found, program.name+" "+program.version+": "+a.Describe(a.CVEs))
			}
		}
	}
	return strings.Join(found, "; ")
}
