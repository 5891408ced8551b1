// Package acme obtains and renews HTTPS certificates from an ACME (RFC 8555) certificate authority. They're never used
// for connections between nodes.
//
// Each server orders its own certificates, but all servers share one ACME account. An HTTP challenge response depends
// only on the challenge and the account key, so any server behind a name can answer for the others without contacting
// them.
package acme

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/caddyserver/certmagic"
	acmez "github.com/mholt/acmez/v3/acme"
	"go.uber.org/zap"

	"berth/internal/words"
)

const (
	checkInterval = 10 * time.Minute // between checks whether a certificate is due for renewal
	orderTimeout  = 15 * time.Minute // includes the time that DNS needs to publish a record
	// After a failure the pause grows from minRetry to maxRetry. Let's Encrypt accepts five failures an hour.
	minRetry, maxRetry = 4 * time.Minute, time.Hour
)

// Config configures a Manager. Names, Directory, Dir, AccountSeed, Log, and HTTPAddress or DNSCommand are required.
type Config struct {
	Names       []string       // each name gets a certificate; a name that begins with "*." needs DNSCommand
	Directory   string         // URL of the authority's directory
	Roots       *x509.CertPool // for the connection to the authority; nil: the roots of the host
	Email       string         // contact of the account
	KeyID       string         // with MACKey: binds the account to an account that the authority already has
	MACKey      string         // base64url
	HTTPAddress string         // the caller serves HTTP challenges there, see Manager.Serve
	DNSCommand  string         // see dnsCommand; if set, no HTTP challenge is used
	Dir         string         // for certificates and keys
	AccountSeed []byte         // 32 secret bytes, the same on all servers
	Log         *slog.Logger
}

// Manager has the certificates of one server. Call Run once; all other methods are safe for concurrent use.
type Manager struct {
	cfg        Config
	accountKey *ecdsa.PrivateKey
	thumbprint string // of accountKey
	httpAddr   *net.TCPAddr
	wake       chan struct{}

	mu           sync.Mutex
	certificates map[string]*tls.Certificate // by name
	failures     map[string]error            // by name: why the latest order failed
}

// New reads the stored certificates. New doesn't contact the authority.
func New(ctx context.Context, c Config) (m *Manager, err error) {
	m = &Manager{
		cfg:          c,
		wake:         make(chan struct{}, 1),
		certificates: map[string]*tls.Certificate{},
		failures:     map[string]error{},
	}

	if m.accountKey, err = ecdsa.ParseRawPrivateKey(elliptic.P256(), c.AccountSeed); err != nil {
		return nil, fmt.Errorf("create ACME account key: %w", err)
	}
	if m.thumbprint, err = (&acmez.Account{PrivateKey: m.accountKey}).Thumbprint(); err != nil {
		return nil, fmt.Errorf("compute ACME account thumbprint: %w", err)
	}
	if m.httpAddr, err = net.ResolveTCPAddr("tcp", c.HTTPAddress); err != nil {
		return nil, fmt.Errorf("resolve HTTP challenge address: %w", err)
	}

	for _, name := range c.Names {
		_ = m.load(ctx, name) // Run orders a missing certificate, and reports other errors
	}
	return m, nil
}

// Certificate returns the certificate for a host name; nil: there is none.
func (m *Manager) Certificate(host string) *tls.Certificate {
	host = strings.ToLower(host)
	m.mu.Lock()
	defer m.mu.Unlock()
	if c := m.certificates[host]; c != nil {
		return c
	}
	_, parent, _ := strings.Cut(host, ".")
	return m.certificates["*."+parent]
}

// FirstCertificate returns the certificate of the first name that has a certificate; nil: there is none.
func (m *Manager) FirstCertificate() *tls.Certificate {
	for _, name := range m.cfg.Names {
		if c := m.Certificate(name); c != nil {
			return c
		}
	}
	return nil
}

// Run orders missing certificates and renews the others in time, until ctx ends. No failure ends Run.
func (m *Manager) Run(ctx context.Context) error {
	for retry := minRetry; ; {
		wait := checkInterval
		if m.renewAll(ctx) {
			retry = minRetry
		} else {
			wait = retry
			retry = min(2*retry, maxRetry)
		}

		select {
		case <-time.After(wait):
		case <-m.wake:
		case <-ctx.Done():
			return nil
		}
	}
}

// RetryNow ends the pause of Run.
func (m *Manager) RetryNow() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// renewAll orders the certificates that are missing or due, and reports whether all orders have succeeded. The orders
// are made one after another, because a name and its wildcard need the same DNS record.
func (m *Manager) renewAll(ctx context.Context) (ok bool) {
	ok = true
	for _, name := range m.cfg.Names {
		err := m.renew(ctx, name)
		if ctx.Err() != nil {
			return false
		}

		if err != nil {
			ok = false
			m.cfg.Log.Warn("certificate order failed; will retry", "name", name, "authority", m.cfg.Directory, "error", err)
		}

		m.mu.Lock()
		m.failures[name] = err
		m.mu.Unlock()
	}
	return ok
}

func (m *Manager) renew(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()
	if err := m.load(ctx, name); err != nil && ctx.Err() == nil && !errors.As(err, new(*fs.PathError)) {
		m.removeStored(ctx, name) // the files are damaged, and would prevent a new order
	}
	client, stop := m.newClient()
	defer stop()
	if err := client.ManageSync(ctx, []string{name}); err != nil {
		return err
	}
	return m.load(ctx, name)
}

// storageDir differs for each account, because certmagic prefers a stored account to the account's key in Manager.
func (m *Manager) storageDir() string { return filepath.Join(m.cfg.Dir, m.thumbprint[:16]) }

// removeStored deletes the files of a certificate. The next order reports problems of the directory.
func (m *Manager) removeStored(ctx context.Context, name string) {
	client, stop := m.newClient()
	defer stop()
	_ = client.Storage.Delete(ctx, certmagic.StorageKeys.CertsSitePrefix(client.Issuers[0].IssuerKey(), name))
}

// load makes the stored certificate of a name the current certificate.
func (m *Manager) load(ctx context.Context, name string) error {
	client, stop := m.newClient()
	defer stop()

	stored, err := client.CacheManagedCertificate(ctx, name)
	if err != nil {
		return err
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	if old := m.certificates[name]; old == nil || !old.Leaf.Equal(stored.Leaf) {
		m.cfg.Log.Info("loaded certificate", "name", name, "expires", stored.Leaf.NotAfter)
		m.certificates[name] = &stored.Certificate
	}
	return nil
}

// newClient returns a client with an empty cache. A client is used for one call only: with a filled cache, certmagic
// would renew in the background, where the errors can't be seen.
func (m *Manager) newClient() (client *certmagic.Config, stop func()) {
	cache := certmagic.NewCache(certmagic.CacheOptions{
		GetConfigForCert: func(certmagic.Certificate) (*certmagic.Config, error) { return client, nil },
		Logger:           zap.NewNop(),
	})

	client = certmagic.New(cache, certmagic.Config{
		Storage: &certmagic.FileStorage{Path: m.storageDir()},
		OCSP:    certmagic.OCSPConfig{DisableStapling: true},
		Logger:  zap.NewNop(),
	})

	template := certmagic.ACMEIssuer{
		CA:                        m.cfg.Directory,
		TrustedRoots:              m.cfg.Roots,
		Email:                     m.cfg.Email,
		Agreed:                    true,
		Logger:                    zap.NewNop(),
		AltHTTPPort:               m.httpAddr.Port,
		DisableDistributedSolvers: true,
		DisableTLSALPNChallenge:   true, // only the server that has ordered could answer
		NewAccountFunc: func(_ context.Context, _ *certmagic.ACMEIssuer, account acmez.Account) (acmez.Account, error) {
			account.PrivateKey = m.accountKey
			return account, nil
		},
	}

	if m.httpAddr.IP != nil {
		template.ListenHost = m.httpAddr.IP.String()
	}
	if m.cfg.KeyID != "" {
		template.ExternalAccount = &acmez.EAB{KeyID: m.cfg.KeyID, MACKey: m.cfg.MACKey}
	}
	if m.cfg.DNSCommand != "" {
		template.DNS01Solver = dnsCommand(m.cfg.DNSCommand)
	}

	client.Issuers = []certmagic.Issuer{silentIssuer{certmagic.NewACMEIssuer(client, template)}}
	return client, cache.Stop
}

// silentIssuer never asks for a mail address on the terminal.
type silentIssuer struct{ *certmagic.ACMEIssuer }

func (i silentIssuer) PreCheck(ctx context.Context, names []string, _ bool) error {
	return i.ACMEIssuer.PreCheck(ctx, names, false)
}

// Warning returns what an operator must know about the first certificate with a problem; empty: nothing.
func (m *Manager) Warning(now time.Time) string {
	m.mu.Lock()
	certificates := maps.Clone(m.certificates)
	failures := maps.Clone(m.failures)
	m.mu.Unlock()

	for _, name := range m.cfg.Names {
		effect := "browsers can't connect to " + name + " until it has a certificate"
		if c := certificates[name]; c != nil {
			verb := "expires"
			if !now.Before(c.Leaf.NotAfter) {
				verb = "expired"
			}
			effect = fmt.Sprintf("the certificate for %s %s at %s", name, verb, words.Time(c.Leaf.NotAfter))
		}

		if err := failures[name]; err != nil {
			return fmt.Sprintf("%s; the certificate request to %s failed (%v). berthd will retry automatically. To retry now: systemctl reload berthd",
				effect, m.cfg.Directory, err)
		}
		if certificates[name] == nil {
			return effect + " (waiting for " + m.cfg.Directory + ")"
		}
	}
	return ""
}
