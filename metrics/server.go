package metrics

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"time"

	"berth/internal/connlimit"
	"berth/internal/message"
)

// Server serves GET /metrics, and nothing else, to other machines.
type Server struct {
	ServerConfig
	listener net.Listener
}

// ServerConfig configures the server that a Prometheus on another machine scrapes.
type ServerConfig struct {
	// Address is the host and port to listen on.
	Address string
	// BearerFile is the path of the file with the token that scrapes must send. If it's "", no token is required.
	BearerFile string
	// Certificate returns the TLS certificate. If the function is nil, the server uses plain HTTP.
	Certificate func(*tls.ClientHelloInfo) (*tls.Certificate, error)
	Log         *slog.Logger
}

// The server is reachable from other machines, so it limits the time and size of each request.
const (
	headerTimeout   = 5 * time.Second
	requestTimeout  = 10 * time.Second
	responseTimeout = 30 * time.Second
	idleTimeout     = 2 * time.Minute
	maxHeaderBytes  = 16 << 10
	maxTokenBytes   = 4 << 10
)

// Listen starts listening on c.Address. Call Serve to handle requests.
func Listen(c ServerConfig) (*Server, error) {
	l, err := net.Listen("tcp", c.Address)
	if err != nil {
		return nil, fmt.Errorf("metrics.listen: %w", err)
	}

	l = connlimit.New(0).Listen(l) // 0 means no limit on authenticated connections.
	if c.Certificate != nil {
		l = tls.NewListener(l, &tls.Config{MinVersion: tls.VersionTLS13, GetCertificate: c.Certificate})
	} else if isNetworkAddress(c.Address) {
		c.Log.Warn("serving metrics on the network without TLS; set metrics.tls_cert and metrics.tls_key",
			"address", c.Address, "token", c.BearerFile != "")
	}
	return &Server{c, l}, nil
}

// isNetworkAddress reports whether address is an IP address and port other than loopback.
func isNetworkAddress(address string) bool {
	addrPort, err := netip.ParseAddrPort(address)
	return err == nil && !addrPort.Addr().IsLoopback()
}

// Addr returns the address that the server listens on.
func (s *Server) Addr() net.Addr { return s.listener.Addr() }

// Close closes the listener. It is needed only if Serve is never called.
func (s *Server) Close() error { return s.listener.Close() }

// Serve passes scrapes to the handler until ctx is done, and then aborts any that are still in progress.
func (s *Server) Serve(ctx context.Context, scrape http.Handler) error {
	server := &http.Server{
		Handler:           s.authorize(scrape),
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       requestTimeout,
		WriteTimeout:      responseTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		ErrorLog:          slog.NewLogLogger(s.Log.Handler(), slog.LevelDebug),
	}
	// Let the listener's connection limiter track the state of each connection.
	connlimit.Watch(server)

	stop := context.AfterFunc(ctx, func() {
		_ = server.Close() // We're shutting down, so there's nothing to do about an error.
	})
	defer stop()

	if err := server.Serve(s.listener); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve metrics on %s: %w", s.Addr(), err)
	}
	return nil
}

// authorize wraps scrape so that it only sees GET /metrics requests that carry the token, if one is required.
func (s *Server) authorize(scrape http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet || r.URL.Path != "/metrics" {
			http.NotFound(w, r)
			return
		}

		if s.BearerFile != "" {
			if !s.checkToken(r) {
				w.Header().Set("WWW-Authenticate", `Bearer realm="berth metrics"`)
				http.Error(w, "bearer token required", http.StatusUnauthorized)
				return
			}

			// Tell the connection limiter that this connection is authenticated.
			connlimit.FromContext(r.Context()).SetClient("scrapes")
		}

		scrape.ServeHTTP(w, r)
	})
}

// checkToken reports whether r carries the token in BearerFile. If the file can't be read, it logs the error and
// rejects the request.
func (s *Server) checkToken(r *http.Request) bool {
	token, err := ReadToken(s.BearerFile)
	if err != nil {
		s.Log.Error("can't read metrics token; rejecting all scrapes", "file", s.BearerFile, "error", err)
		return false
	}
	return hasBearerToken(r, token)
}

// ReadToken returns the token stored in a file. The server calls it on every scrape, so a new token works immediately.
func ReadToken(path string) (string, error) {
	f, err := os.Open(path) // #nosec G304 -- the operator names the file
	if err != nil {
		return "", err
	}
	defer f.Close()

	raw, err := io.ReadAll(io.LimitReader(f, maxTokenBytes+1))
	if err != nil {
		return "", err
	}
	if len(raw) > maxTokenBytes {
		return "", fmt.Errorf("%s is larger than %d bytes", path, maxTokenBytes)
	}

	token := strings.TrimSpace(string(raw))
	if token == "" {
		return "", message.Errorf("token file %s is empty", path).Advise("To generate a token: openssl rand -hex 32")
	}
	return token, nil
}

// hasBearerToken reports whether r carries the token. It compares hashes in constant time, so the timing reveals
// neither the token nor its length.
func hasBearerToken(r *http.Request, token string) bool {
	scheme, sent, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	got := sha256.Sum256([]byte(sent))
	want := sha256.Sum256([]byte(token))
	return subtle.ConstantTimeCompare(got[:], want[:]) == 1 && strings.EqualFold(scheme, "Bearer")
}
