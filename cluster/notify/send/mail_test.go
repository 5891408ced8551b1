package send

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"berth/model"
	"berth/test/support/need"
	"berth/test/support/tier"
)

// mailServers runs Debian's aiosmtpd on three ports, and prints the ports: with STARTTLS, with TLS from the start, and
// without encryption. Each server needs the login anna:right.
const mailServers = `
import asyncio, logging, ssl, sys, warnings
from aiosmtpd.handlers import Mailbox
from aiosmtpd.smtp import SMTP, AuthResult
logging.disable()
warnings.simplefilter("ignore")
tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
tls.load_cert_chain("server.pem")
def check(server, session, envelope, mechanism, data):
    return AuthResult(success=(data.login, data.password) == (b"anna", b"right"), handled=False)
async def listen(starttls, from_start):
    create = lambda: SMTP(Mailbox("mail"), hostname="mail", tls_context=starttls, authenticator=check, auth_required=True, auth_require_tls=False)
    server = await asyncio.get_running_loop().create_server(create, "127.0.0.1", 0, ssl=from_start)
    return server.sockets[0].getsockname()[1]
async def main():
    print(await listen(tls, None), await listen(None, tls), await listen(None, None), flush=True)
    await asyncio.Future()
asyncio.run(main())
`

// writeCertificate writes a certificate for example.com with its key, and returns the pool that trusts the certificate.
func writeCertificate(t *testing.T, file string) *x509.CertPool {
	web := httptest.NewTLSServer(nil)
	web.Close()
	key, err := x509.MarshalPKCS8PrivateKey(web.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(web.Certificate())
	return roots
}

func TestMailWithEncryptionAndLogin(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	installed := exec.Command("/usr/bin/python3", "-c", "import aiosmtpd").Run() == nil
	need.That(t, installed, "the mail server aiosmtpd is missing: install python3-aiosmtpd")

	server := exec.CommandContext(t.Context(), "/usr/bin/python3", "-c", mailServers)
	server.Dir, server.Stderr = t.TempDir(), os.Stderr
	s := &Sender{Allowed: loopback, lookUp: resolveTo("127.0.0.1"), mailRoots: writeCertificate(t, filepath.Join(server.Dir, "server.pem"))}
	out, err := server.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Wait() }) // the end of the test has killed the server
	var startTLS, fromStart, plain string
	if _, err := fmt.Fscan(out, &startTLS, &fromStart, &plain); err != nil {
		t.Fatalf("%v: apt-get install python3-aiosmtpd", err)
	}
	for address, want := range map[string]string{
		"smtp://anna:right@example.com:" + startTLS:   "<nil>",
		"smtps://anna:right@example.com:" + fromStart: "<nil>",
		"smtp://anna:wrong@example.com:" + startTLS:   "code 535",
		"smtp://example.com:" + startTLS:              "code 530",
		"smtp://anna:right@other.org:" + startTLS:     "server certificate",
		"smtps://anna:right@other.org:" + fromStart:   "server certificate",
		"smtp://anna:right@example.com:" + plain:      "won't send the mail password",
	} {
		err := s.Send(t.Context(), model.NewSecret(address+"?from=a@lab.org&to=b@lab.org"),
			model.Secret{}, Message{ID: "id", Title: "x\r\nBcc: c@lab.org", Text: "text"})
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %q", address, err, want)
		}
	}
	mails, _ := filepath.Glob(filepath.Join(server.Dir, "mail", "new", "*"))
	for _, file := range mails {
		if text, err := os.ReadFile(file); err != nil || strings.Contains(string(text), "\nBcc:") {
			t.Errorf("the title has added a header: %s, %v", text, err)
		}
	}
	if len(mails) != 2 {
		t.Errorf("%d mails have arrived", len(mails))
	}
}
