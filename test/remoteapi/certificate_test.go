package remoteapi

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"berth/api/client"
	"berth/model"
	"berth/test/support/fakecluster"
	"berth/test/support/testenv"
)

// issueCertificate returns a certificate for an address that is also its own authority.
func issueCertificate(t *testing.T, key *ecdsa.PrivateKey, address string) *tls.Certificate {
	t.Helper()
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.ParseIP(address)}, IsCA: true, BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

// A client checks the server name in the operator's certificate, wherever the client's trusted
// authorities come from.
func TestOperatorsCertificate(t *testing.T) {
	for address, right := range map[string]bool{"127.0.0.1": true, "127.0.0.2": false} {
		shown := issueCertificate(t, newKey(t), address)
		dir := testenv.SocketDir(t)
		socket, file := filepath.Join(dir, "s"), filepath.Join(dir, "ca.pem")
		s, err := fakecluster.Start(socket, socket+".refused", fakecluster.Config{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(s.Close)
		at, _, err := s.OpenTLS(shown)
		if err != nil {
			t.Fatal(err)
		}
		text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: shown.Certificate[0]})
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
		hash := sha256.Sum256(shown.Certificate[0])
		key := createKey(t, adminClient(t, socket), model.KeyAdmin)
		for name, test := range map[string]struct {
			o    client.Options
			want bool
		}{
			"its file":        {client.Options{CAFile: file}, right},
			"its fingerprint": {client.Options{CAHash: hex.EncodeToString(hash[:])}, right},
			"nothing":         {client.Options{}, false},
		} {
			test.o.Addr, test.o.Token = "https://"+at, key
			c, err := client.New(test.o)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if _, err := c.Status(t.Context()); (err == nil) != test.want || err != nil && model.CodeOf(err) != model.CodeUnauthorized {
				t.Errorf("a certificate for %s, by %s: %v", address, name, err)
			}
		}
	}
}
