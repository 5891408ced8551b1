package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/test/support/tier"
)

func TestProxyAddresses(t *testing.T) {
	for address, want := range map[string]string{
		"https://GPU.example.com/": "https://gpu.example.com gpu.example.com:443", "https://gpu.lab:443": "https://gpu.lab gpu.lab:443",
		"https://gpu:8443": "https://gpu:8443 gpu:8443",
		"http://gpu.lab":   "", "gpu.lab": "", "https://gpu.lab/berth": "", "https://me@gpu.lab": "", "https://gpu.lab?x": "", "https://192.0.2.1": "", "": "",
	} {
		c := Config{Proxy: Proxy{URL: address, SecretFile: "/secret", WebApps: true}}
		got := ""
		if c.validateProxy() == nil {
			got = c.PublicURL().String() + " " + c.Proxy.Address()
		}
		if got != want {
			t.Errorf("%q: %q, want %q", address, got, want)
		}
	}
	c := Config{Proxy: Proxy{URL: "https://192.0.2.1", SecretFile: "/secret"}}
	if err := c.validateProxy(); err != nil || c.PublicURL() != nil {
		t.Errorf("a proxy without pages: %v, pages at %v", err, c.PublicURL())
	}
	c = Config{Proxy: Proxy{URL: "https://gpu.lab", SecretFile: "/secret", WebApps: true}, TLS: TLS{Domain: "other.lab"}}
	if c.validateProxy() == nil {
		t.Error("the pages may have two domains")
	}
}

func TestProxySecret(t *testing.T) {
	tier.Invariant(t)
	secret := strings.Repeat("a", minProxySecretLen)
	for text, valid := range map[string]bool{secret + "\n": true, secret[1:] + "\n": false, secret + "\n" + secret: false} {
		c := Proxy{URL: "https://gpu.lab", SecretFile: filepath.Join(t.TempDir(), "secret")}
		if err := os.WriteFile(c.SecretFile, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if p, err := c.Load(); (err == nil) != valid || valid && p.Secret != secret {
			t.Errorf("%q: %+v, %v", text, p, err)
		}
		if err := os.Chmod(c.SecretFile, 0o644); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Load(); err == nil || !strings.Contains(err.Error(), "accessible to other users") {
			t.Errorf("a secret that all users can read: %v", err)
		}
	}
}
