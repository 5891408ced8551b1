// Package nginx runs a real nginx in front of berth, configured with docs/examples/nginx.conf.
package nginx

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"berth/test/support/need"
)

// Proxy is an nginx server that answers to localhost and *.localhost.
type Proxy struct {
	URL         *url.URL
	Secret      string // nginx sends this to berth in the X-Berth-Proxy-Secret header
	SecretFile  string // path of a file that contains Secret
	Certificate string // path of the self-signed certificate, in PEM format

	t        *testing.T
	dir      string
	listener *net.TCPListener // nginx inherits the socket, so no other program can take the port
}

// New sets up a proxy's address, secret and certificate, without starting it.
func New(t *testing.T) *Proxy {
	t.Helper()
	need.Programs(t, "nginx")
	l, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })

	p := &Proxy{t: t, dir: t.TempDir(), listener: l, Secret: rand.Text() + rand.Text()}
	port := l.Addr().(*net.TCPAddr).Port
	p.URL = &url.URL{Scheme: "https", Host: fmt.Sprint("localhost:", port)}
	p.SecretFile = p.write("secret", p.Secret+"\n")
	p.write("berth-secret.conf", "proxy_set_header X-Berth-Proxy-Secret "+p.Secret+";\n")
	p.writeCertificate()
	return p
}

// Address returns the proxy's IP address and port.
func (p *Proxy) Address() string { return p.listener.Addr().String() }

// Start runs nginx in front of berth's API socket until the test ends. Clients can connect immediately, because New has
// already opened the port.
func (p *Proxy) Start(socket string) {
	p.t.Helper()

	// Adapt the example from the docs to this test's address and paths.
	example, err := os.ReadFile("../../docs/examples/nginx.conf")
	p.check(err)
	replacer := strings.NewReplacer(
		"listen 443", "listen "+p.Address(),
		"gpu.example.com", "localhost",
		"/run/berth/api.sock", socket,
		"/etc/ssl/berth", p.dir,
		"/etc/nginx", p.dir,
		"/var/log/nginx", p.dir,
	)
	p.write("berth.conf", replacer.Replace(string(example)))

	// The main configuration includes that file, and keeps all of nginx's own files in the proxy's directory.
	account, err := user.Current()
	p.check(err)
	mainConfig := "user " + account.Username +
		" nogroup; daemon off; pid nginx.pid; error_log error.log; events {}\nhttp { include berth.conf;\n"
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		mainConfig += kind + "_temp_path " + kind + ";\n"
	}

	// Start nginx, passing it the listening socket as file descriptor 3.
	inherited, err := p.listener.File()
	p.check(err)
	defer inherited.Close()

	configPath := p.write("nginx.conf", mainConfig+"}\n")
	cmd := exec.Command("nginx", "-p", p.dir, "-e", "error.log", "-c", configPath)
	cmd.Env = []string{"NGINX=3;"} // tells nginx which file descriptors are inherited sockets
	cmd.ExtraFiles = []*os.File{inherited}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	p.check(cmd.Start())

	// Close our copy of the socket, so that connections are refused if nginx exits.
	p.check(p.listener.Close())

	p.t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // also stops the worker process
		_ = cmd.Wait()

		if p.t.Failed() {
			log, _ := os.ReadFile(filepath.Join(p.dir, "error.log")) // empty if nginx never wrote it
			p.t.Logf("log of nginx:\n%s", log)
		}
	})
}

// writeCertificate writes a self-signed certificate and its key to the proxy's directory, and sets p.Certificate.
func (p *Proxy) writeCertificate() {
	p.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	p.check(err)
	template := &x509.Certificate{
		DNSNames:  []string{"localhost", "*.localhost"},
		NotBefore: time.Now().Add(-time.Hour),
		NotAfter:  time.Now().Add(24 * time.Hour),
	}

	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	p.check(err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	p.check(err)

	certificatePEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})
	keyPEM := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})
	p.Certificate = p.write("proxy.crt", string(certificatePEM))
	p.write("proxy.key", string(keyPEM))
}

// write creates a file in the proxy's directory and returns its path.
func (p *Proxy) write(name, text string) string {
	p.t.Helper()
	path := filepath.Join(p.dir, name)
	p.check(os.WriteFile(path, []byte(text), 0o600))
	return path
}

func (p *Proxy) check(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatalf("nginx: %v", err)
	}
}
