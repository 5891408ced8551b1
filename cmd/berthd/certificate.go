package main

import (
	"crypto/tls"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"berth/api/acme"
	"berth/daemon/config"
)

// certificates holds the certificates that berthd presents to HTTPS clients. They come from the operator's files or
// from ACME. Connections between nodes use the node's own certificate instead, which the cluster's CA issues.
type certificates struct {
	api     atomic.Pointer[certificateFiles] // nil unless tls.certificate is set
	acme    atomic.Pointer[acme.Manager]     // nil unless acme.names is set
	metrics *certificateFiles                // nil unless metrics.tls_cert is set
}

// loadAPICertificate loads the files named by tls.certificate and tls.key. It returns nil if tls.certificate isn't set.
func loadAPICertificate(c config.TLS) (*certificateFiles, error) {
	if c.Certificate == "" {
		return nil, nil
	}
	f := &certificateFiles{cert: c.Certificate, key: c.Key}
	if _, err := f.load(); err != nil {
		return nil, fmt.Errorf("tls.certificate, tls.key: %w", err)
	}
	return f, nil
}

// metricsCertificate returns the files named by metrics.tls_cert and metrics.tls_key, without loading them yet.
// It returns nil if metrics.tls_cert isn't set.
func metricsCertificate(c config.Metrics) *certificateFiles {
	if c.TLSCert == "" {
		return nil
	}
	return &certificateFiles{cert: c.TLSCert, key: c.TLSKey}
}

// forAPI returns the callback for cluster.Config.WebCertificate, or nil if the API isn't served over TLS.
//
// The callback prefers the operator's files to ACME. If there are no files and ACME has no certificate for the
// requested name, it returns nil and the client gets the node's own certificate. That way, logging in by IP address
// never depends on ACME.
func (c *certificates) forAPI(settings config.TLS) func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	if !settings.API {
		return nil
	}

	return func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		if files := c.api.Load(); files != nil {
			return files.get(hello)
		}
		if manager := c.acme.Load(); manager != nil {
			return manager.Certificate(hello.ServerName), nil
		}
		return nil, nil
	}
}

// reload switches the API to the given certificate files, which may be nil, and retries any failed ACME orders.
func (c *certificates) reload(files *certificateFiles) {
	c.api.Store(files)
	if manager := c.acme.Load(); manager != nil {
		manager.RetryNow()
	}
}

// describeLogin returns the address and --ca-hash that users pass to "berth login". advertised is the address at which
// other nodes reach this one, and domain is the tls.domain setting. Both results are empty if the API is served with
// the node's own certificate.
func (c *certificates) describeLogin(advertised, domain string) (address, caHash string) {
	if files := c.api.Load(); files != nil {
		return files.describeLogin(advertised, domain)
	}

	manager := c.acme.Load()
	if manager == nil {
		return "", ""
	}
	acmeCert := manager.FirstCertificate()
	if acmeCert == nil {
		return "", ""
	}

	// Wrap the certificate in a certificateFiles that has no files, just to reuse its choice of host name.
	issued := &certificateFiles{loaded: acmeCert, caHash: untrustedCAHash(acmeCert)}
	return issued.describeLogin(advertised, domain)
}

// warnings returns the certificate problems that an operator should know about.
func (c *certificates) warnings(now time.Time) (warnings []string) {
	for _, files := range []*certificateFiles{c.api.Load(), c.metrics} {
		if files != nil {
			warnings = append(warnings, files.warning(now))
		}
	}
	if manager := c.acme.Load(); manager != nil {
		warnings = append(warnings, manager.Warning(now))
	}
	return slices.DeleteFunc(warnings, func(warning string) bool { return warning == "" })
}
