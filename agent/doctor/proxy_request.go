package doctor

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// errProxyLogin is returned by Host.FetchThrough if the proxy rejects the user name or password.
var errProxyLogin = errors.New("the proxy rejected the login")

// fetchThrough implements Host.FetchThrough.
func fetchThrough(ctx context.Context, proxy *url.URL, address string) ([]*x509.Certificate, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	transport := &http.Transport{
		Proxy:             http.ProxyURL(proxy),
		DisableKeepAlives: true,
		OnProxyConnectResponse: func(_ context.Context, _ *url.URL, _ *http.Request, response *http.Response) error {
			if response.StatusCode == http.StatusProxyAuthRequired {
				return errProxyLogin
			}
			return nil
		},
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodHead, "https://"+address+"/", nil)
	if err != nil {
		return nil, err
	}

	response, err := transport.RoundTrip(request)
	if err != nil {
		return explainFetchError(err)
	}
	defer response.Body.Close()

	// Some proxies use their own certificate only to say that a server is forbidden.
	if response.StatusCode == http.StatusForbidden {
		return nil, errors.New(response.Status)
	}
	return response.TLS.PeerCertificates, nil
}

// explainFetchError converts a failed request to the results of fetchThrough. If the request failed only because the
// server's certificates aren't trusted, it returns those certificates and no error.
func explainFetchError(err error) ([]*x509.Certificate, error) {
	// The standard library has no types for the errors of SOCKS, or for those of the connection to the proxy itself.
	text := err.Error()
	if strings.HasPrefix(text, "socks") && strings.Contains(text, "authentication") {
		return nil, errProxyLogin
	}

	proxyConnectionFailed := strings.HasPrefix(text, "proxy")
	if untrusted, ok := errors.AsType[*tls.CertificateVerificationError](err); ok && !proxyConnectionFailed {
		return untrusted.UnverifiedCertificates, nil
	}
	return nil, err
}

// Where Debian, Red Hat and SUSE keep certificate authorities.
var (
	// trustedAuthorities are bundles of every authority that the host trusts.
	trustedAuthorities = []string{
		"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem",
	}
	// publicAuthorities come with the distribution, so images trust them too.
	publicAuthorities = []string{
		"/usr/share/ca-certificates/mozilla/*", "/usr/share/pki/ca-trust-source/*.p11-kit", "/usr/share/pki/trust/*.pem",
	}
	// localAuthorities were installed by the operator.
	localAuthorities = []string{
		"/usr/local/share/ca-certificates/*", "/etc/pki/ca-trust/source/anchors/*", "/etc/pki/trust/anchors/*",
	}
)

// adviseAuthority returns the fix if containers won't trust a chain of certificates, or else "". configured is the
// value of SSL_CERT_FILE under [env].
func (e *checker) adviseAuthority(chain []*x509.Certificate, configured string) string {
	public := e.globAll(publicAuthorities)
	trusted := e.globAll(trustedAuthorities)

	// With SSL_CERT_FILE, containers also get the host's authorities.
	inContainers := public
	if configured != "" {
		inContainers = slices.Concat(public, trusted, []string{configured})
	}
	if e.isIssuedBy(chain, inContainers) {
		return ""
	}

	// Without the distribution's list, the issuer could be a public authority, unless the operator has installed it.
	local := e.isIssuedBy(chain, e.globAll(localAuthorities))
	if len(public) == 0 && !local {
		return ""
	}

	// If the host itself trusts the issuer, suggest the host's bundle.
	for _, bundle := range trusted {
		if e.isIssuedBy(chain, []string{bundle}) {
			return setCommand("env.SSL_CERT_FILE", bundle) + " && systemctl reload-or-restart berthd"
		}
	}
	return "get the certificate of that authority, run berthd config set env.SSL_CERT_FILE FILE, and reload berthd"
}

// isIssuedBy reports whether a chain of certificates leads to an authority in one of the files. A chain that has
// expired passes too, because another authority wouldn't help, and the clock has its own check.
func (e *checker) isIssuedBy(chain []*x509.Certificate, files []string) bool {
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
	for _, file := range files {
		options.Roots.AppendCertsFromPEM([]byte(e.read(file)))
	}
	for _, certificate := range chain {
		options.Intermediates.AddCert(certificate)
	}

	_, err := chain[0].Verify(options)
	_, unknown := errors.AsType[x509.UnknownAuthorityError](err)
	return !unknown
}

// globAll returns the paths that match any of the patterns.
func (h Host) globAll(patterns []string) (names []string) {
	for _, pattern := range patterns {
		names = append(names, h.glob(pattern)...)
	}
	return names
}
