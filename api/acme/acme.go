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
	checkInterval = 10 * time.Minute // how often to check whether a certificate is due for renewal
	orderTimeout  = 15 * time.Minute // includes the time that DNS needs to publish a record

	// The delay after a failure backs off from minRetry to maxRetry. Let's Encrypt allows five failures an hour.
	minRetry = 4 * time.Minute
	maxRetry = time.Hour
)

// Config configures a Manager. Names, Directory, Dir, AccountSeed, Log, and HTTPAddress or DNSCommand are required.
type Config struct {
	// Names lists the hostnames to get certificates for. A wildcard name ("*.example.com") requires DNSCommand.
	Names []string
	// Directory is the URL of the certificate authority's ACME directory.
	Directory string
	// Roots is used to verify the connection to the authority. If it's nil, the system's roots are used.
	Roots *x509.CertPool
	// Email is the account's contact address.
	Email string
	// KeyID and MACKey bind the ACME account to an existing account with the authority. MACKey is base64url-encoded.
	KeyID  string
	MACKey string
	// HTTPAddress is where the caller serves HTTP challenges with Manager.Serve.
	HTTPAddress string
	// DNSCommand is the path of a program that updates TXT records. If it's set, HTTP challenges aren't used.
	DNSCommand string
	// Dir is the directory where certificates and keys are stored.
	Dir string
	// AccountSeed is 32 secret bytes, and must be the same on all servers.
	AccountSeed []byte
	Log         *slog.Logger
}

// Manager manages one server's certificates. Call Run once. All other methods are safe for concurrent use.
type Manager struct {
	cfg        Config
	accountKey *ecdsa.PrivateKey
	thumbprint string // accountKey's JWK thumbprint
	httpAddr   *net.TCPAddr
	wake       chan struct{} // signaled by RetryNow

	mu           sync.Mutex
	certificates map[string]*tls.Certificate // keyed by hostname
	failures     map[string]error            // why the last order failed, keyed by hostname
}

// New returns a Manager with the stored certificates loaded. It doesn't contact the authority.
func New(ctx context.Context, c Config) (m *Manager, err error) {
	m = &Manager{
		cfg:          c,
		wake:         make(chan struct{}, 1),
		certificates: map[string]*tls.Certificate{},
		failures:     map[string]error{},
	}

	m.accountKey, err = ecdsa.ParseRawPrivateKey(elliptic.P256(), c.AccountSeed)
	if err != nil {
		return nil, fmt.Errorf("create ACME account key: %w", err)
	}

	account := &acmez.Account{PrivateKey: m.accountKey}
	m.thumbprint, err = account.Thumbprint()
	if err != nil {
		return nil, fmt.Errorf("compute ACME account thumbprint: %w", err)
	}

	m.httpAddr, err = net.ResolveTCPAddr("tcp", c.HTTPAddress)
	if err != nil {
		return nil, fmt.Errorf("resolve HTTP challenge address: %w", err)
	}

	for _, name := range c.Names {
		_ = m.load(ctx, name) // Run orders a missing certificate, and reports other errors
	}
	return m, nil
}

// Certificate returns the certificate for a hostname, which may be a wildcard certificate, or nil if there is none.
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

// FirstCertificate returns the certificate for the first configured name that has one, or nil if none does.
func (m *Manager) FirstCertificate() *tls.Certificate {
	for _, name := range m.cfg.Names {
		if c := m.Certificate(name); c != nil {
			return c
		}
	}
	return nil
}

// Run orders missing certificates and renews expiring ones until ctx is canceled. It retries after any failure.
func (m *Manager) Run(ctx context.Context) error {
	retry := minRetry
	for {
		wait := checkInterval
		if ok := m.renewAll(ctx); ok {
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

// RetryNow wakes Run, so that it doesn't wait for its next attempt.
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
			m.cfg.Log.Warn("certificate order failed; will retry",
				"name", name, "authority", m.cfg.Directory, "error", err)
		}

		m.mu.Lock()
		m.failures[name] = err
		m.mu.Unlock()
	}
	return ok
}

// renew orders a certificate for name if the stored one is missing, corrupt or due for renewal.
func (m *Manager) renew(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()

	// Corrupt files would block a new order, so delete them. Keep the files after a file system error or a timeout,
	// because neither means that anything is wrong with their contents.
	err := m.load(ctx, name)
	corrupt := err != nil && ctx.Err() == nil && !errors.As(err, new(*fs.PathError))
	if corrupt {
		m.removeStored(ctx, name)
	}

	client, stop := m.newClient()
	defer stop()

	if err := client.ManageSync(ctx, []string{name}); err != nil {
		return err
	}
	return m.load(ctx, name)
}

// storageDir returns the directory for this account's files. Each account needs its own directory, because certmagic
// would use an account that it finds there instead of m.accountKey.
func (m *Manager) storageDir() string { return filepath.Join(m.cfg.Dir, m.thumbprint[:16]) }

// removeStored deletes a certificate's files. It ignores errors, since the next order reports any problem with the
// directory.
func (m *Manager) removeStored(ctx context.Context, name string) {
	client, stop := m.newClient()
	defer stop()

	prefix := certmagic.StorageKeys.CertsSitePrefix(client.Issuers[0].IssuerKey(), name)
	_ = client.Storage.Delete(ctx, prefix)
}

// load reads the stored certificate for name and starts serving it.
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

// newClient returns a certmagic client with an empty cache. Use each client for only one call, because once its cache
// is populated, certmagic renews certificates in the background, where errors can't be seen.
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
		DisableTLSALPNChallenge:   true, // only the server that placed the order could answer it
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

// silentIssuer is an ACMEIssuer that never prompts for an email address on the terminal.
type silentIssuer struct{ *certmagic.ACMEIssuer }

// PreCheck implements certmagic.PreChecker.
func (i silentIssuer) PreCheck(ctx context.Context, names []string, _ bool) error {
	const interactive = false
	return i.ACMEIssuer.PreCheck(ctx, names, interactive)
}

// Warning returns a message for the operator about the first certificate that has a problem, or "" if all are fine.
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
