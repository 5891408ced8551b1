package doctor

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/pelletier/go-toml/v2"

	"berth/internal/webproxy"
)

// internetProbe is a server that nearly every setup downloads from.
const internetProbe = "pypi.org:443"

// checkProxy checks that containers use a web proxy if the host needs one. A host without a proxy gets no result.
func (e *checker) checkProxy(ctx context.Context) {
	text := e.read(configFile)
	if text == "" && e.exists(configFile) && e.UID != 0 {
		return // the file is private, probably because it has the proxy's password
	}

	// If berthd.toml has a proxy setting, test that.
	var config struct{ Env map[string]string }
	if err := toml.Unmarshal([]byte(text), &config); err != nil {
		return // berthd reports an invalid file itself
	}
	for name := range config.Env {
		if webproxy.IsURLVariable(name) {
			e.checkOwnProxy(ctx, config.Env)
			return
		}
	}

	// Otherwise, see whether other programs on the host use a proxy, and whether the internet is reachable without it.
	found, ok := e.findProxy()
	if !ok {
		return
	}
	if e.Dial(ctx, internetProbe) == nil {
		e.ok("proxy", "%s names a web proxy, but %s is reachable without it", found.source, internetProbe)
		return
	}

	// The suggested command copies the setting from its source, so that the doctor doesn't have to print the password.
	e.warn("proxy", "berthd config copy-proxy "+shellWord(found.source)+" && systemctl reload-or-restart berthd",
		"containers can't download anything: %s is unreachable, and they don't use the web proxy %s from %s "+
			`(if they shouldn't, set HTTPS_PROXY = "" under [env] in %s)`,
		internetProbe, found.url.Host, found.source, configFile)
}

// checkOwnProxy checks that the proxy in berthd.toml works for containers. variables is the file's [env] table.
func (e *checker) checkOwnProxy(ctx context.Context, variables map[string]string) {
	settings := webproxy.FromVariables(variables)
	text := cmp.Or(settings.HTTPS, settings.HTTP)
	if text == "" {
		e.ok("proxy", "turned off in %s", configFile)
		return
	}

	if !strings.Contains(text, "://") {
		text = "http://" + text
	}
	proxy, err := url.Parse(text)
	if err != nil || strings.Contains(proxy.Path+proxy.RawQuery+proxy.Fragment, "@") {
		// An "@" after the host means that the password has an unescaped "/", "?" or "#". Don't quote any part of a
		// malformed URL, because it may belong to the password.
		e.fail("proxy", "berthd config check", "the proxy in %s isn't a valid URL", configFile)
		return
	}

	info, err := os.Stat(e.path(configFile))
	worldReadable := err == nil && info.Mode()&0o004 != 0
	if worldReadable && proxy.User != nil {
		e.warn("proxy", "chmod 600 "+configFile, "all users can read the proxy's password in %s", configFile)
		return
	}

	const socksPort = "1080"
	defaultPorts := map[string]string{"http": "80", "https": "443"}
	address := net.JoinHostPort(proxy.Hostname(), cmp.Or(proxy.Port(), defaultPorts[proxy.Scheme], socksPort))
	if err := e.Dial(ctx, address); err != nil {
		e.warn("proxy", "start the proxy, or correct it under [env] in "+configFile+" and reload berthd",
			"can't connect to the web proxy %s: %v", address, err)
		return
	}

	// Send a request through the proxy. A rejected login is the only error that counts, because any other may just
	// mean that the proxy blocks this one server.
	chain, err := e.FetchThrough(ctx, proxy, internetProbe)
	if errors.Is(err, errProxyLogin) {
		e.warn("proxy", "correct USER:PASSWORD@ in the proxy's URL under [env] in "+configFile+" and reload berthd",
			"containers can't download anything: the web proxy %s wants another user name or password", address)
		return
	}

	// A proxy that inspects TLS presents its own certificates, which containers have to trust.
	if len(chain) > 0 && settings.HTTPS != "" {
		if fix := e.adviseAuthority(chain, variables["SSL_CERT_FILE"]); fix != "" {
			e.warn("proxy", fix, "HTTPS fails in containers: the web proxy %s inspects TLS, and they don't trust %q",
				address, chain[len(chain)-1].Issuer)
			return
		}
	}
	e.ok("proxy", "containers use the web proxy %s", address)
}

// dial implements Host.Dial.
func dial(ctx context.Context, address string) error {
	dialer := net.Dialer{Timeout: 5 * time.Second}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	return conn.Close()
}
