// Package fakecluster provides a single-node cluster for client tests. The API and state are real, the leader applies
// commands immediately, and the agent is a scriptable fake with no containers.
package fakecluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/api/dialects"
	"berth/api/server"
	"berth/cluster/link"
	"berth/cluster/trust"
	"berth/gpu"
	"berth/model"
	"berth/scheduler"
)

// Config configures a Server. The zero value describes a node with two simulated A100 GPUs and the image demo:latest.
type Config struct {
	// Templates are the cluster's built-in templates.
	Templates []model.Template
	// WithoutImage leaves out the image demo:latest.
	WithoutImage bool
	// API, if set, can change the API's configuration before the server starts.
	API func(*api.Config)
	// MaxConnections limits the number of connections from callers with an API key.
	MaxConnections int
}

// Server serves the API until Close is called. All methods are safe for concurrent use.
type Server struct {
	*cluster
	api           *server.API
	closePort     context.CancelFunc // stops serving port
	servers       []*http.Server
	requests      *requestTracker
	port          *link.Port       // the TLS port; nil until OpenTLS is called
	authorityKeys *trust.Authority // issues the nodes' certificates; nil until OpenTLS is called

	maxConnections int

	served sync.WaitGroup // goroutines that Close waits for
}

// Start serves the API on two Unix sockets. Every client of adminSocket is an administrator, and every client of
// deniedSocket is denied access.
func Start(adminSocket, deniedSocket string, c Config) (*Server, error) {
	s := &Server{cluster: newCluster(), requests: newRequestTracker(), maxConnections: c.MaxConnections}
	if err := s.bootstrap(c); err != nil {
		return nil, err
	}

	config := api.Config{
		Cluster:      s.cluster,
		Version:      "1.2.3-test",
		NodeID:       NodeID,
		Log:          slog.New(slog.DiscardHandler),
		Explain:      s.explain,
		DescribeWait: scheduler.NewPlanner().DescribeWait,
		Forecaster:   scheduler.NewPlanner(),
		DryRun:       s.dryRun,
		Dialects:     dialects.All(),
		Config:       access.Config{LocalURL: &url.URL{Scheme: "http", Host: "127.0.0.1:7180"}},
	}
	if c.API != nil {
		c.API(&config)
	}

	var err error
	s.api, err = server.New(config)
	if err != nil {
		return nil, err
	}

	s.served.Go(func() { _ = s.api.SaveSetups(s.api.Shutdown) }) // never fails

	admin := access.WithPrincipal(context.Background(), access.Principal{User: "root", Role: model.RoleClusterAdmin})
	denied := model.Errorf(model.CodeDenied, "user mallory isn't allowed to use this socket").
		Advise("%s", model.LoginAdvice("mallory"))
	nobody := access.WithAuthError(context.Background(), denied)
	return s, errors.Join(s.serveSocket(admin, adminSocket), s.serveSocket(nobody, deniedSocket))
}

// Listen also serves the API on the loopback address for callers with an API key, and returns
// the URL.
func (s *Server) Listen() (url string, err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", fmt.Errorf("listen for the test: %w", err)
	}
	s.serveListener(context.Background(), l)
	return "http://" + l.Addr().String(), nil
}

// ListenSocket also serves the API on a Unix socket for callers with an API key.
func (s *Server) ListenSocket(path string) error {
	return s.serveSocket(context.Background(), path)
}

// serveSocket is like serveListener, for a new Unix socket at the given path.
func (s *Server) serveSocket(callerCtx context.Context, socket string) error {
	l, err := net.Listen("unix", socket)
	if err != nil {
		return fmt.Errorf("listen for the test: %w", err)
	}
	s.serveListener(callerCtx, l)
	return nil
}

// serveListener serves the API on l in the background. Every request inherits callerCtx, which may carry the caller's
// identity or an authentication error. If it carries neither, callers must send an API key.
func (s *Server) serveListener(callerCtx context.Context, l net.Listener) {
	handler := s.requests.wrap(s.api.Handler())
	httpServer := s.api.Server(handler)
	httpServer.ConnContext = func(context.Context, net.Conn) context.Context { return callerCtx }
	s.servers = append(s.servers, httpServer)

	s.served.Go(func() {
		_ = httpServer.Serve(l) // always returns an error after Close
	})
}

// Close stops the server and its open requests.
func (s *Server) Close() {
	for _, h := range s.servers {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		if err := errors.Join(h.Shutdown(ctx), s.api.Wait(ctx)); err != nil {
			_ = h.Close() // the server stops even if this fails
		}
		cancel()
	}

	if s.port != nil {
		s.closePort()
	}
	s.api.StartShutdown()
	s.served.Wait()
}

// AwaitWaiter blocks until a client is waiting for the next change to an instance.
func (s *Server) AwaitWaiter(ctx context.Context, name string) error {
	return s.requests.waitUntil(ctx, func(open map[string]int) bool {
		inst := s.instance(name)
		return inst != nil && open[fmt.Sprintf("wait %d", inst.ModifyIndex)] > 0
	})
}

// AwaitEventStreams blocks until at least the given number of event streams are open. If listed is set, it also waits
// until a list request has been served while a stream was open.
func (s *Server) AwaitEventStreams(ctx context.Context, streams int, listed bool) error {
	return s.requests.waitUntil(ctx, func(open map[string]int) bool {
		return open["events"] >= streams && (!listed || open["listed"] > 0)
	})
}

// AwaitRequest blocks until a request of the given kind, "logs" or "exec", is open. If wantOpen is false, it blocks
// until none is open instead.
func (s *Server) AwaitRequest(ctx context.Context, kind string, wantOpen bool) error {
	return s.requests.waitUntil(ctx, func(open map[string]int) bool {
		anyOpen := open[kind] > 0
		return anyOpen == wantOpen
	})
}

// simulatedDevices returns two GPUs whose UUIDs sort in a different order than their indexes, as they do on real
// machines.
func simulatedDevices() *gpu.Inventory {
	inventory := &gpu.Inventory{Source: "simulated"}
	for i := range 2 {
		inventory.Devices = append(inventory.Devices, gpu.Info{
			UUID:      fmt.Sprintf("GPU-00000000-0000-0000-0000-%012d", i),
			Index:     1 - i,
			Minor:     int64(1 - i),
			Model:     "NVIDIA A100-SXM4-80GB",
			Type:      "A100-SXM4-80GB",
			Vendor:    "NVIDIA",
			MemoryMiB: 81920,
			PCIBusID:  fmt.Sprintf("00000000:%02x:00.0", 8-i),
			NUMANode:  -1,
			Simulated: true,
			Serial:    fmt.Sprintf("1324%09d", i),
		})
	}
	return inventory
}
