// Package demo runs berth without GPUs, as a fictional lab on three simulated nodes. The state, leader, scheduler, API
// and web UI are real, and all data is in memory. See DESIGN.md for what's simulated.
package demo

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"berth/api"
	"berth/api/server"
	"berth/cluster/notify"
	"berth/cluster/notify/send"
	"berth/model"
)

// welcome is printed when the demo is ready. Its arguments are the visitor's username, the sign-in URL, the port, the
// listen address and the visitor's API key.
const welcome = `berth demo: 15 fictional users on three simulated nodes. No containers are started and no files are written.

Open this URL to sign in as %[1]s (an admin):

    %[2]s

Add ?as=grebe to the URL to view the lab as a member. To connect from another machine, first run: ssh -N -L %[3]s:%[4]s HOST

To try the CLI, run this in another terminal:

    export BERTH_ADDR=http://%[4]s BERTH_TOKEN=%[5]s
    berth ps

Press Ctrl-C to stop the demo.
`

// allInterfaces is printed if the demo listens on all interfaces. Its argument is the port.
const allInterfaces = `The demo is listening on all interfaces, without TLS. In a container, publish it with: -p 127.0.0.1:%[1]s:%[1]s

`

// Run simulates the lab's past, prints instructions for reaching the demo at the first listener's address, and serves
// the demo on all listeners. It returns nil once ctx is done.
func Run(ctx context.Context, listeners []net.Listener, version string, log *slog.Logger, out io.Writer) error {
	err := run(ctx, listeners, version, log, out)
	if ctx.Err() != nil {
		return nil // any error is just a result of stopping
	}
	return err
}

func run(ctx context.Context, listeners []net.Listener, version string, log *slog.Logger, out io.Writer) error {
	address := listeners[0].Addr().String()
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return err
	}

	// Without TLS, browser sessions only work on loopback addresses. So even if the demo listens on all interfaces,
	// print a loopback address, which a remote visitor can reach by forwarding the port.
	if net.ParseIP(host).IsUnspecified() {
		fmt.Fprintf(out, allInterfaces, port)
		host = "127.0.0.1"
		address = net.JoinHostPort(host, port)
	}

	// Browsers share cookies between all ports of a host. Calling the host localhost keeps the demo's session cookie
	// from replacing the cookie of a real berthd at 127.0.0.1.
	if host == "127.0.0.1" || host == "::1" {
		host = "localhost"
	}

	config := api.Config{Version: version, Log: log}
	config.LocalURL = &url.URL{Scheme: "http", Host: net.JoinHostPort(host, port)}
	l, err := newLab(ctx, config, time.Now)
	if err != nil {
		return err
	}
	if err := l.catchUp(ctx); err != nil {
		return err
	}

	signInPath := "/demo/" + strings.ToLower(rand.Text())
	fmt.Fprintf(out, welcome, visitor, config.LocalURL.JoinPath(signInPath), port, address, l.visitorKey)
	return l.serve(ctx, listeners, withSignIn(l.api, signInPath))
}

// serve serves handler on the listeners and keeps the simulation running until ctx is done.
func (l *lab) serve(ctx context.Context, listeners []net.Listener, handler http.Handler) error {
	services, ctx := errgroup.WithContext(ctx)
	web := l.api.Server(handler)
	notifier := &notify.Notifier{
		Log: l.api.Log,
		Send: func(context.Context, model.Secret, model.Secret, send.Message) error {
			return errors.New("notifications are disabled in the demo")
		},
	}

	for _, listener := range listeners {
		services.Go(func() error { return web.Serve(listener) })
	}

	services.Go(func() error { return l.runInRealTime(ctx) })
	services.Go(func() error { return l.api.Run(ctx) })
	services.Go(func() error {
		// The notifier runs until ctx is done, so this goroutine also takes care of shutting down the server.
		notifier.Run(ctx, l.cluster)
		l.api.StartShutdown()
		return web.Close()
	})
	return services.Wait()
}

// withSignIn returns the API's handler plus a secret path that signs browsers in as one of the fictional users.
func withSignIn(a *server.API, secretPath string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if subtle.ConstantTimeCompare([]byte(r.URL.Path), []byte(secretPath)) != 1 {
			a.Handler().ServeHTTP(w, r)
			return
		}

		user := cmp.Or(r.URL.Query().Get("as"), visitor)
		if !slices.ContainsFunc(people, func(p person) bool { return p.name == user }) {
			http.Error(w, "Demo user not found. See the People page for a list of users.", http.StatusNotFound)
			return
		}
		a.Gate.SignInAs(w, r, principalOf(user))
	})
}
