package nodeenv

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/netutil"
	socks "golang.org/x/net/proxy"
)

// RelayPort is the port on a container's loopback address where berthd serves the Relay.
const RelayPort = 7183

var relayURL = fmt.Sprint("http://127.0.0.1:", RelayPort)

// Limits that keep a container from tying up berthd's memory.
const (
	maxConnections = 512 // per container; further ones wait
	maxHeaderBytes = 64 << 10
	connectTimeout = time.Minute // until the proxy has opened a tunnel
	idleTimeout    = 90 * time.Second
)

// Relay is an HTTP proxy that passes a container's requests on to the node's proxy. berthd serves it inside the
// container's network namespace, so the firewall needs no opening, and the container never sees the proxy's password.
type Relay struct {
	// Env returns the node's current variables, so that a new proxy or password also applies to running containers.
	Env      func() *Env
	Firewall Firewall
}

// Serve serves one container until ctx is done, and closes the listener.
func (r Relay) Serve(ctx context.Context, l net.Listener) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	transport := &http.Transport{
		Proxy:              func(request *http.Request) (*url.URL, error) { return r.proxyFor(request), nil },
		DisableCompression: true,
		IdleConnTimeout:    idleTimeout,
		MaxIdleConns:       16,
	}
	defer transport.CloseIdleConnections()

	quiet := slog.NewLogLogger(slog.DiscardHandler, slog.LevelError) // errors go to the container instead
	forwarder := &httputil.ReverseProxy{
		Rewrite:        func(p *httputil.ProxyRequest) { p.Out.URL.RawQuery = p.In.URL.RawQuery },
		Transport:      transport,
		FlushInterval:  -1,
		ErrorLog:       quiet,
		ModifyResponse: checkLogin,
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			refuse(w, http.StatusBadGateway, explainProxyError(err))
		},
	}

	targets := &targetChecker{firewall: r.Firewall}
	handler := func(w http.ResponseWriter, request *http.Request) { r.serve(w, request, targets, forwarder) }
	server := &http.Server{
		Handler:           http.HandlerFunc(handler),
		BaseContext:       func(net.Listener) context.Context { return ctx },
		ReadHeaderTimeout: idleTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		ErrorLog:          quiet,
	}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	return server.Serve(netutil.LimitListener(l, maxConnections))
}

// proxyFor returns the node's proxy for a request, or nil if there is none.
func (r Relay) proxyFor(request *http.Request) *url.URL {
	if request.URL.Scheme == "http" {
		return r.Env().http
	}
	return r.Env().https
}

var errNoProxy = errors.New("this node no longer has a proxy. Restart the instance or job")

func (r Relay) serve(w http.ResponseWriter, request *http.Request, targets *targetChecker, forwarder http.Handler) {
	// A proxy may answer TRACE with a copy of the request, which would include the password.
	if request.URL.Host == "" || strings.EqualFold(request.Method, http.MethodTrace) {
		refuse(w, http.StatusBadRequest, errors.New("this node's relay doesn't support this request"))
		return
	}

	proxy := r.proxyFor(request)
	if proxy == nil {
		refuse(w, http.StatusBadGateway, errNoProxy)
		return
	}
	if err := targets.check(request.Context(), proxy, request.URL.Hostname()); err != nil {
		refuse(w, http.StatusForbidden, err)
		return
	}

	if request.Method == http.MethodConnect {
		tunnel(w, request, proxy)
		return
	}
	forwarder.ServeHTTP(w, request)
}

// refuse responds with an error. Its text goes in the status line too, because that's all that pip and apt show.
func refuse(w http.ResponseWriter, status int, cause error) {
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return // the container has gone
	}
	defer conn.Close()

	text := strings.Join(strings.Fields(cause.Error()), " ")
	_ = conn.SetWriteDeadline(time.Now().Add(idleTimeout))
	_, _ = fmt.Fprintf(conn, "HTTP/1.1 %d %s\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s\n",
		status, text, len(text)+1, text)
}

// checkLogin returns an error if the proxy rejected the login. The container can't fix that, because the login comes
// from the operator.
func checkLogin(response *http.Response) error {
	if response.StatusCode == http.StatusProxyAuthRequired {
		return errors.New("wrong user name or password")
	}
	return nil
}

func explainProxyError(err error) error {
	return fmt.Errorf("the proxy under [env] in this node's berthd.toml failed: %w", err)
}

// tunnel handles a CONNECT request.
func tunnel(w http.ResponseWriter, request *http.Request, proxy *url.URL) {
	server, err := dialThrough(request.Context(), proxy, request.URL.Host)
	if err != nil {
		refuse(w, http.StatusBadGateway, explainProxyError(err))
		return
	}
	defer server.Close()

	client, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return // the container has gone
	}
	defer client.Close()

	if _, err := io.WriteString(client, "HTTP/1.1 200 Connection established\r\n\r\n"); err != nil {
		return
	}

	closeBoth := func() {
		_ = client.Close()
		_ = server.Close()
	}
	stop := context.AfterFunc(request.Context(), closeBoth)
	defer stop()

	// As with other proxies, the tunnel ends when either side closes it.
	var upload sync.WaitGroup
	upload.Go(func() {
		_, _ = io.Copy(server, buffered.Reader)
		closeBoth()
	})
	_, _ = io.Copy(client, server)
	closeBoth()
	upload.Wait()
}

// dialThrough connects to target, a host:port, through a proxy.
func dialThrough(ctx context.Context, proxy *url.URL, target string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()

	var dialer socks.ContextDialer = &net.Dialer{}
	switch proxy.Scheme {
	case "https":
		dialer = &tls.Dialer{}
	case "socks5", "socks5h":
		socksDialer, err := socks.FromURL(proxy, socks.Direct)
		if err != nil {
			return nil, err
		}
		return socksDialer.(socks.ContextDialer).DialContext(ctx, "tcp", target)
	}

	conn, err := dialer.DialContext(ctx, "tcp", proxy.Host)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()

	reader := bufio.NewReader(conn)
	if err := requestTunnel(conn, reader, proxy, target); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return bufferedConn{Conn: conn, reader: reader}, nil
}

// requestTunnel sends a CONNECT request to a proxy, and reads the response's header.
func requestTunnel(w io.Writer, r *bufio.Reader, proxy *url.URL, target string) error {
	request := &http.Request{
		Method: http.MethodConnect,
		URL:    &url.URL{Opaque: target},
		Host:   target,
		Header: http.Header{},
	}
	if proxy.User != nil {
		password, _ := proxy.User.Password()
		login := base64.StdEncoding.EncodeToString([]byte(proxy.User.Username() + ":" + password))
		request.Header.Set("Proxy-Authorization", "Basic "+login)
	}
	if err := request.Write(w); err != nil {
		return err
	}

	response, err := http.ReadResponse(r, request) //nolint:bodyclose // the body is the tunnel
	if err != nil {
		return err
	}
	if err := checkLogin(response); err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("it answered %.80s", response.Status)
	}
	return nil
}

// bufferedConn is a connection that reads through a bufio.Reader, so that bytes that are already buffered aren't lost.
type bufferedConn struct {
	net.Conn
	reader *bufio.Reader
}

func (c bufferedConn) Read(p []byte) (int, error) { return c.reader.Read(p) }
