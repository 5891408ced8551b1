package link

import (
	"cmp"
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

// peerInfo is what the certificate of a peer says.
type peerInfo struct {
	peer    trust.Peer
	key     crypto.PublicKey
	keyHash string
	dateErr error // see trust.NeedsRenewal; nil: the certificate is valid now
}

// authenticate returns the owner of the certificates, if the owner is a member. It accepts a
// certificate that needs renewal: the protocol decides whether such a peer may do anything.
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

	info := peerInfo{peer: peer, key: leaf.PublicKey, keyHash: trust.KeyHash(leaf.PublicKey), dateErr: err}
	if err := c.Admit(peer, info.keyHash); err != nil {
		return peerInfo{}, fmt.Errorf("%w: %s: %w", ErrNotInCluster, peer, err)
	}
	return info, nil
}

func (c Config) checkRaftGroup(peer trust.Peer, certificate *x509.Certificate) error {
	if c.CheckRaftGroup == nil {
		return nil
	}
	group, err := trust.RaftGroupOf(certificate)
	if err == nil {
		err = c.CheckRaftGroup(peer, group)
	}
	if err != nil {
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

// serverTLS returns the TLS configuration of the port. It accepts any client certificate; Port
// checks the certificate after the handshake, so that a refused node can get a readable reason.
func (c Config) serverTLS() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			own := c.Identity()
			if !slices.ContainsFunc(hello.SupportedProtos, isNodeProtocol) && c.WebCertificate != nil {
				return c.webConfig(hello, own)
			}

			// A client must offer exactly one protocol, so that the checks for one protocol
			// never apply to another.
			if len(hello.SupportedProtos) != 1 || !isNodeProtocol(hello.SupportedProtos[0]) {
				return nil, fmt.Errorf("client must offer exactly one berth protocol (got %q)", hello.SupportedProtos)
			}

			// With its certificate, a client proves in each handshake that it has the private key.
			// So nobody else can repeat a recorded request.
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

func isNodeProtocol(protocol string) bool {
	return slices.Contains([]string{protocolJoin, protocolRaft, protocolNode}, protocol)
}

// webConfig returns the TLS configuration for an HTTPS client (an API client or a browser). Such a client has no client
// certificate; its requests have credentials.
func (c Config) webConfig(hello *tls.ClientHelloInfo, own *trust.Identity) (*tls.Config, error) {
	certificate, err := c.WebCertificate(hello)
	if err != nil {
		return nil, fmt.Errorf("load API certificate: %w", err)
	}
	certificate = cmp.Or(certificate, new(certificateOf(own)))
	return &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{*certificate},
		NextProtos:   webProtocols,
	}, nil
}

// A greeting is the first message of the port to a node: a length (uint16, big endian), and
// then so many bytes with the reason of a refusal, a model.Error as JSON. Length 0 means that
// the node is accepted. TLS alone would give a refused client only an alert without a reason.
const maxGreeting = 4 << 10

func writeGreeting(conn net.Conn, refusal *model.Error) error {
	var text []byte
	if refusal != nil {
		var err error
		if text, err = json.Marshal(refusal); err != nil || len(text) > maxGreeting {
			text, _ = json.Marshal(model.Errorf(refusal.Code, "error message too long to send")) // strings only
		}
	}
	_, err := conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(text))), text...))
	return err
}

func readGreeting(conn net.Conn) error {
	var length [2]byte
	if _, err := io.ReadFull(conn, length[:]); err != nil {
		return fmt.Errorf("wait for server handshake: %w", err)
	}

	n := binary.BigEndian.Uint16(length[:])
	if n == 0 {
		return nil
	}
	if n > maxGreeting {
		return errors.New("server handshake is too long (is berthd running at that address?)")
	}

	text := make([]byte, n)
	refusal := &model.Error{}
	if _, err := io.ReadFull(conn, text); err != nil {
		return fmt.Errorf("%w (reason truncated: %w)", ErrRefused, err)
	}
	if err := json.Unmarshal(text, refusal); err != nil {
		return fmt.Errorf("%w (can't parse reason: %w)", ErrRefused, err)
	}
	return fmt.Errorf("%w: %w", ErrRefused, refusal)
}

// toRefusal converts the reason of a refusal into the form for the refused node.
func toRefusal(err error) *model.Error {
	if e, ok := errors.AsType[*model.Error](err); ok {
		return e
	}
	if errors.Is(err, ErrNotInCluster) || errors.Is(err, ErrOtherGroup) {
		return model.Errorf(model.CodeDenied, "%v", err)
	}
	return model.Errorf(model.CodeUnauthorized, "%v", err)
}
