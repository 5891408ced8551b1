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

// certificates are the certificates for HTTPS clients. Connections between nodes use none of them.
type certificates struct {
	api     atomic.Pointer[certificateFiles] // nil: tls.certificate is empty
	acme    atomic.Pointer[acme.Manager]     // nil: acme.names is empty
	metrics *certificateFiles                // nil: metrics.tls_cert is empty
}

// loadAPICertificate returns nil if tls.certificate is empty.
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

func metricsCertificate(c config.Metrics) *certificateFiles {
	if c.TLSCert == "" {
		return nil
	}
	return &certificateFiles{cert: c.TLSCert, key: c.TLSKey}
}

// forAPI returns the value of cluster.Config.WebCertificate. If ACME has no certificate for the name that a client asks
// for, the function returns nil, and the client gets the certificate of the node. So logins at an IP address never depend
// on ACME.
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

// reload replaces the files of the API's certificate, and repeats the failed orders of ACME.
func (c *certificates) reload(api *certificateFiles) {
	c.api.Store(api)
	if manager := c.acme.Load(); manager != nil {
		manager.RetryNow()
	}
}

// describeLogin returns the address and the --ca-hash that users give to berth login. advertised is the address that
// other nodes use for this host. Both results are empty if the API has the certificate of the node.
func (c *certificates) describeLogin(advertised, domain string) (address, authority string) {
	if files := c.api.Load(); files != nil {
		return files.describeLogin(advertised, domain)
	}
	if manager := c.acme.Load(); manager != nil {
		if first := manager.FirstCertificate(); first != nil {
			return (&certificateFiles{loaded: first, authority: unknownAuthority(first)}).describeLogin(advertised, domain)
		}
	}
	return "", ""
}

// warnings returns what an operator must know about the certificates.
func (c *certificates) warnings(now time.Time) (all []string) {
	for _, files := range []*certificateFiles{c.api.Load(), c.metrics} {
		if files != nil {
			all = append(all, files.warning(now))
		}
	}
	if manager := c.acme.Load(); manager != nil {
		all = append(all, manager.Warning(now))
	}
	return slices.DeleteFunc(all, func(warning string) bool { return warning == "" })
}
