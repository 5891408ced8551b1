package fakecluster

import (
	"context"
	"crypto/tls"
	"net/http"
	"time"

	"berth/cluster/link"
	"berth/cluster/trust"
)

// OpenTLS also serves the API on the cluster's TLS port, which listens on the loopback address. The port accepts both
// HTTP clients and other nodes. It presents the given certificate to HTTP clients, or the node's own certificate if
// that argument is nil. OpenTLS returns the port's address and the hash of the cluster's certificate authority. It must
// be called at most once.
func (s *Server) OpenTLS(certificate *tls.Certificate) (address, authority string, err error) {
	ca, err := trust.NewAuthority(time.Now())
	if err != nil {
		return "", "", err
	}

	identity, err := issueIdentity(ca, trust.Peer{Node: NodeID, Role: trust.Server})
	if err != nil {
		return "", "", err
	}

	s.port, err = link.Listen("127.0.0.1:0", link.Config{
		Identity:       func() *trust.Identity { return identity },
		Admit:          func(trust.Peer, string) error { return nil },
		MaxConnections: s.maxConnections,
		WebCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return certificate, nil },
	})
	if err != nil {
		return "", "", err
	}

	s.mu.Lock()
	s.address = s.port.Addr().String()
	// The cluster's status names the authority only if it issued the certificate that HTTP clients see.
	if certificate == nil {
		s.authority = ca.Hash()
	}
	s.mu.Unlock()

	var ctx context.Context
	ctx, s.closePort = context.WithCancel(context.Background())

	// Serve HTTP clients.
	server := s.api.Server(s.api.RemoteHandler())
	s.servers = append(s.servers, server)
	s.served.Go(func() {
		_ = server.Serve(s.port.WebListener()) // always returns an error after Close
	})

	// Serve the requests that other nodes forward. Errors are ignored here too, because Close causes them.
	nodes := http.NewServeMux()
	link.ServeAPI(nodes, s.requests.wrap(s.api.ForwardedHandler()))
	serveSession := func(session *link.Session) { _ = session.Serve(ctx, nodes) }
	s.served.Go(func() {
		_ = s.port.Run(ctx, http.NotFoundHandler(), serveSession)
	})

	s.authorityKeys = ca
	return s.port.Addr().String(), ca.Hash(), nil
}

// DialAsWorker connects to the port that OpenTLS opened, posing as the worker node with the given ID. The caller must
// close the session.
func (s *Server) DialAsWorker(ctx context.Context, node string) (*link.Session, error) {
	identity, err := issueIdentity(s.authorityKeys, trust.Peer{Node: node, Role: trust.Worker})
	if err != nil {
		return nil, err
	}
	return link.Dial(ctx, s.port.Addr().String(), "", link.Config{
		Identity: func() *trust.Identity { return identity },
		Admit:    func(trust.Peer, string) error { return nil },
	})
}

// issueIdentity creates a key and a certificate for a node.
func issueIdentity(ca *trust.Authority, who trust.Peer) (*trust.Identity, error) {
	key, err := trust.NewKey()
	if err != nil {
		return nil, err
	}
	chain, err := ca.Issue(key.Public(), who, time.Now())
	if err != nil {
		return nil, err
	}
	return trust.NewIdentity(key, chain)
}
