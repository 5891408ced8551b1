package link

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"berth/cluster/trust"
	"berth/internal/connlimit"
)

// A machine that isn't a cluster member yet can't open a session, which is the usual connection between nodes. Instead,
// it sends single HTTP requests with the ALPN protocol protocolJoin. It recognizes the cluster by the hash of the
// cluster's certificate authority, which is in the join token.

// JoinClient returns a client for sending a join request to the server at address. The host in request URLs is ignored.
//
// The client sends nothing until the server has proved that its certificate was issued by the authority with
// authorityHash. The client then proves that it holds the private key of own, whose certificate can have any issuer.
func JoinClient(address, authorityHash string, own *trust.Identity) *http.Client {
	config := joinTLS(authorityHash, own)
	return &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true, // the port answers one request per connection
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return dialTLS(ctx, own, address, config, skipGreeting)
		},
	}}
}

// skipGreeting is dialTLS's afterHandshake for protocolJoin, in which the server sends nothing after the handshake.
func skipGreeting(net.Conn) error { return nil }

// Identify returns the node ID of the server at address, provided that it's in the same cluster as own. It only does a
// TLS handshake, so it works even without a leader or with an expired certificate.
func Identify(ctx context.Context, address string, own *trust.Identity) (node string, err error) {
	config := joinTLS(trust.AuthorityHash(own.Authority()), own)
	conn, err := dialTLS(ctx, own, address, config, skipGreeting)
	if err != nil {
		return "", err
	}
	defer conn.Close()

	leaf := conn.(*tls.Conn).ConnectionState().PeerCertificates[0]
	peer, err := trust.VerifyCertificate(leaf, own.Authority(), time.Now())
	return peer.Node, err
}

func joinTLS(authorityHash string, own *trust.Identity) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		NextProtos:         []string{protocolJoin},
		Certificates:       []tls.Certificate{certificateOf(own)},
		InsecureSkipVerify: true, // VerifyConnection checks the certificate instead
		VerifyConnection: func(state tls.ConnectionState) error {
			return checkJoinServer(state.PeerCertificates, authorityHash, time.Now())
		},
	}
}

// checkJoinServer checks that a certificate chain belongs to a server and comes from the authority with authorityHash.
func checkJoinServer(certificates []*x509.Certificate, authorityHash string, now time.Time) error {
	isAuthority := func(c *x509.Certificate) bool { return trust.AuthorityHash(c) == authorityHash }
	i := slices.IndexFunc(certificates, isAuthority)
	// The first certificate is the server's own, so the authority's must come later.
	if i < 1 {
		return fmt.Errorf("%w: the token is for a different cluster", trust.ErrUnknownAuthority)
	}

	peer, err := trust.VerifyCertificate(certificates[0], certificates[i], now)
	if err != nil {
		return err
	}
	if peer.Role != trust.Server {
		return fmt.Errorf("%w (%s)", ErrWrongNode, peer)
	}
	return nil
}

// joinConn hides a connection's ALPN protocol from http.Server, which only understands HTTP's own protocols.
type joinConn struct{ *tls.Conn }

// joinServer returns the HTTP server for join requests, which serves one request per connection. A connection counts
// toward the port's limit on anonymous connections until its whole request has arrived.
func (p *Port) joinServer(ctx context.Context, join http.Handler) *http.Server {
	server := &http.Server{
		BaseContext:    func(net.Listener) context.Context { return ctx },
		ReadTimeout:    handshakeTimeout,
		MaxHeaderBytes: 8 << 10,
		ErrorLog:       slog.NewLogLogger(p.config.Log.Handler(), slog.LevelDebug),
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			// Read the whole body first, so that a slow sender keeps counting toward the limit.
			body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxJoinBytes))
			if err != nil {
				writeError(w, bodyError(err))
				return
			}
			r.Body = io.NopCloser(bytes.NewReader(body))

			connlimit.FromContext(r.Context()).StopCounting()
			join.ServeHTTP(w, r)
		}),
	}

	connlimit.Watch(server) // report each connection's state to the port's limiter
	server.SetKeepAlivesEnabled(false)

	// Put the connection in the request context, for JoiningMachine.
	next := server.ConnContext
	server.ConnContext = func(ctx context.Context, conn net.Conn) context.Context {
		return context.WithValue(next(ctx, conn), joinConnKey{}, conn)
	}
	return server
}

// joinConnKey is the context key for a join request's connection.
type joinConnKey struct{}

// JoiningMachine returns the certificate and IP address of the machine that sent a join request. The certificate can have
// any issuer, but the machine has proved in the handshake that it holds the private key.
func JoiningMachine(ctx context.Context) (certificate *x509.Certificate, address string) {
	conn := ctx.Value(joinConnKey{}).(*joinConn)
	if from, err := netip.ParseAddrPort(conn.RemoteAddr().String()); err == nil {
		address = from.Addr().Unmap().String()
	}
	return conn.ConnectionState().PeerCertificates[0], address // TLS requires a certificate
}
