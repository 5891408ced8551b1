package link

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"berth/cluster/trust"
	"berth/model"
)

// peerInfo is what a peer's certificate says about it.
type peerInfo struct {
	peer    trust.Peer
	key     crypto.PublicKey
	keyHash string
	// dateErr is set if the certificate has expired or isn't valid yet, but is otherwise acceptable.
	dateErr error
}

// authenticate identifies the peer that presented the certificates, and checks that it's a cluster member. It accepts
// a certificate that needs renewal, and leaves it to each protocol to decide what such a peer may do.
func (c Config) authenticate(certificates []*x509.Certificate, own *trust.Identity) (peerInfo, error) {
	if len(certificates) == 0 {
		return peerInfo{}, fmt.Errorf("%w: no certificate presented", trust.ErrUnknownAuthority)
	}

	leaf := certificates[0]
	peer, err := trust.VerifyCertificate(leaf, own.Authority(), time.Now())
	if err != nil && !trust.NeedsRenewal(err) {
		return peerInfo{}, err
	}
	if err := c.checkRaftGroup(peer, leaf); err != nil {
		return peerInfo{}, err
	}

	dateErr := err // nil, or the reason why the certificate needs renewal
	info := peerInfo{peer: peer, key: leaf.PublicKey, keyHash: trust.KeyHash(leaf.PublicKey), dateErr: dateErr}
	if err := c.Admit(peer, info.keyHash); err != nil {
		return peerInfo{}, fmt.Errorf("%w: %s: %w", ErrNotInCluster, peer, err)
	}
	return info, nil
}

// checkRaftGroup returns an error that wraps ErrOtherGroup if Config.CheckRaftGroup refuses the Raft group named in the
// peer's certificate.
func (c Config) checkRaftGroup(peer trust.Peer, certificate *x509.Certificate) error {
	if c.CheckRaftGroup == nil {
		return nil
	}

	group, err := trust.RaftGroupOf(certificate)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrOtherGroup, err)
	}
	if err := c.CheckRaftGroup(peer, group); err != nil {
		return fmt.Errorf("%w: %w", ErrOtherGroup, err)
	}
	return nil
}

func certificateOf(i *trust.Identity) tls.Certificate {
	return tls.Certificate{
		Certificate: [][]byte{i.Certificate().Raw, i.Authority().Raw},
		PrivateKey:  i.Key(),
		Leaf:        i.Certificate(),
	}
}

// serverTLS returns the port's TLS configuration. It accepts any client certificate. Port checks the certificate after
// the handshake instead, so that it can tell a refused node why.
func (c Config) serverTLS() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			own := c.Identity()
			isWebClient := !slices.ContainsFunc(hello.SupportedProtos, isNodeProtocol)
			if isWebClient && c.WebCertificate != nil {
				return c.webConfig(hello, own)
			}

			// A client must offer exactly one protocol, so that the checks for one protocol
			// never apply to another.
			if len(hello.SupportedProtos) != 1 || !isNodeProtocol(hello.SupportedProtos[0]) {
				return nil, fmt.Errorf("client must offer exactly one berth protocol (got %q)", hello.SupportedProtos)
			}

			// Session tickets are off, so the client proves in every handshake that it holds its certificate's private
			// key. Nobody else can replay a recorded request.
			return &tls.Config{
				MinVersion:             tls.VersionTLS13,
				Certificates:           []tls.Certificate{certificateOf(own)},
				NextProtos:             hello.SupportedProtos,
				SessionTicketsDisabled: true,
				ClientAuth:             tls.RequireAnyClientCert,
			}, nil
		},
	}
}

// isNodeProtocol reports whether protocol is one of berth's own ALPN protocols, as opposed to HTTP's.
func isNodeProtocol(protocol string) bool {
	return slices.Contains([]string{protocolJoin, protocolRaft, protocolNode}, protocol)
}

// webConfig returns the TLS configuration for an HTTPS client, such as an API client or a browser. These clients
// authenticate with credentials in their requests rather than a certificate.
func (c Config) webConfig(hello *tls.ClientHelloInfo, own *trust.Identity) (*tls.Config, error) {
	certificate, err := c.WebCertificate(hello)
	if err != nil {
		return nil, fmt.Errorf("load API certificate: %w", err)
	}
	if certificate == nil {
		certificate = new(certificateOf(own))
	}

	return &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{*certificate},
		NextProtos:   webProtocols,
	}, nil
}

// The greeting is the first message that a server sends to a node after the TLS handshake. It exists because TLS alone
// would give a refused client only an alert, with no reason. It's a big-endian uint16 length followed by that many
// bytes: the reason for refusal, as a model.Error in JSON. A length of 0 means that the node is accepted.

// maxGreeting is the maximum length of the reason in a greeting, in bytes.
const maxGreeting = 4 << 10

// writeGreeting tells a node why it's refused, or that it's accepted if refusal is nil.
func writeGreeting(conn net.Conn, refusal *model.Error) error {
	var text []byte
	if refusal != nil {
		var err error
		text, err = json.Marshal(refusal)
		if err != nil || len(text) > maxGreeting {
			short := model.Errorf(refusal.Code, "error message too long to send")
			text, _ = json.Marshal(short) // can't fail, because it holds only strings
		}
	}

	greeting := binary.BigEndian.AppendUint16(nil, uint16(len(text)))
	greeting = append(greeting, text...)
	_, err := conn.Write(greeting)
	return err
}

// readGreeting returns nil if the server accepts this node. If it refuses, the error wraps ErrRefused.
func readGreeting(conn net.Conn) error {
	var header [2]byte
	if _, err := io.ReadFull(conn, header[:]); err != nil {
		return fmt.Errorf("wait for server handshake: %w", err)
	}

	length := binary.BigEndian.Uint16(header[:])
	if length == 0 {
		return nil
	}
	if length > maxGreeting {
		return errors.New("server handshake is too long (is berthd running at that address?)")
	}

	text := make([]byte, length)
	refusal := &model.Error{}
	if _, err := io.ReadFull(conn, text); err != nil {
		return fmt.Errorf("%w (reason truncated: %w)", ErrRefused, err)
	}
	if err := json.Unmarshal(text, refusal); err != nil {
		return fmt.Errorf("%w (can't parse reason: %w)", ErrRefused, err)
	}
	return fmt.Errorf("%w: %w", ErrRefused, refusal)
}

// toRefusal converts the reason for refusing a node to the error to send it.
func toRefusal(err error) *model.Error {
	if e, ok := errors.AsType[*model.Error](err); ok {
		return e
	}
	if errors.Is(err, ErrNotInCluster) || errors.Is(err, ErrOtherGroup) {
		return model.Errorf(model.CodeDenied, "%v", err)
	}
	return model.Errorf(model.CodeUnauthorized, "%v", err)
}
