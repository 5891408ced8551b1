package registry

import (
	"context"
	"net/http"
	"sync/atomic"

	"github.com/containerd/containerd/v2/core/remotes"
	"github.com/containerd/containerd/v2/core/remotes/docker"

	"berth/internal/resume"
	"berth/runtime"
)

// endpoint is a source from which one pull can fetch its image: the registry, a mirror, or other hosts of the cluster, which
// count as a mirror. A pull tries its endpoints in order, the registry last.
type endpoint struct {
	registry string // as in references, such as docker.io
	address  address
	isMirror bool
	// known is true for Docker Hub, and for a registry with a configuration or a login. Only then may an error say
	// that the host name doesn't exist: users must not explore the network of the host.
	known    bool
	password string // removed from all errors
	resolver remotes.Resolver
	fetcher  remotes.Fetcher
	progress resume.Progress
	broken   atomic.Bool // a mirror has failed and isn't used again
	after    *endpoint   // the endpoint is used only after the failure of this mirror; nil: always
}

// isUsable reports whether a pull may use the endpoint at this time.
func (e *endpoint) isUsable() bool {
	return !e.broken.Load() && (e.after == nil || e.after.broken.Load())
}

func (e *endpoint) name() string {
	if e.address.host == peerHost {
		return "another node"
	}
	if e.isMirror {
		return "mirror " + e.address.host
	}
	return "registry " + e.registry
}

// createClients creates the clients of the endpoint. No request is sent.
func (e *endpoint) createClients(ctx context.Context, c *connections, full string, login runtime.ImageSource) error {
	e.password = login.Password
	authorizer := docker.NewDockerAuthorizer(docker.WithAuthClient(c.tokenClient()), docker.WithAuthCreds(func(host string) (string, string, error) {
		if host != e.address.host {
			return "", "", nil
		}
		return login.Username, login.Password, nil
	}))
	e.resolver = e.newResolver(c.documentClient(), authorizer)
	var err error
	e.fetcher, err = e.newResolver(c.blobClient(), authorizer).Fetcher(ctx, full)
	return err
}

// newResolver returns a client of containerd's library that sends all requests to the endpoint. authorizer may be nil.
func (e *endpoint) newResolver(client *http.Client, authorizer docker.Authorizer) remotes.Resolver {
	host := docker.RegistryHost{
		Client:       client,
		Authorizer:   authorizer,
		Host:         e.address.host,
		Scheme:       e.address.scheme,
		Path:         e.address.path,
		Capabilities: docker.HostCapabilityPull | docker.HostCapabilityResolve,
	}

	return docker.NewResolver(docker.ResolverOptions{
		Headers: http.Header{"User-Agent": {"berth"}},
		Hosts:   func(string) ([]docker.RegistryHost, error) { return []docker.RegistryHost{host}, nil },
	})
}
