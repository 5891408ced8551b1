package send

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"berth/model"
	"berth/test/support/tier"
)

const secret = "SECRETsecretSECRETsecret"

// sampleURLs has a URL for each service. The host of self-hosted services is chat.lab.
var sampleURLs = map[string]string{
	"discord": "https://discord.com/api/webhooks/123/" + secret, "gotify": "gotify://chat.lab/ASECRETsecret12",
	"googlechat": "googlechat://chat.googleapis.com/v1/spaces/S/messages?key=k&token=" + secret,
	"matrix":     "matrix://:" + secret + "@chat.lab?rooms=r", "mattermost": "mattermost://chat.lab/" + secret,
	"ntfy": "ntfy://chat.lab/" + secret + "?disabletlsverification=yes", "rocketchat": "rocketchat://chat.lab/a/" + secret,
	"slack": "https://hooks.slack.com/services/T00000000/B00000000/" + secret, "telegram": "telegram://123:" + secret + "@telegram?chats=1",
	"teams": "teams://?host=" + url.QueryEscape("https://p.westus.logic.azure.com/workflows/1?sig="+secret),
	"zulip": "zulip://bot%40chat.lab:" + secret + "@chat.lab?stream=s&topic=t",
	Webhook: "https://user:" + secret + "@chat.lab/" + secret, ownSMTP: "smtp://u:" + secret + "@chat.lab?from=a@lab.org&to=b@lab.org",
}

func resolveTo(addresses ...string) func(context.Context, string, string) ([]netip.Addr, error) {
	return func(context.Context, string, string) (ips []netip.Addr, _ error) {
		for _, a := range addresses {
			ips = append(ips, netip.MustParseAddr(a))
		}
		return ips, nil
	}
}

func sendTo(t *testing.T, s *Sender, address string) error {
	return s.Send(t.Context(), model.NewSecret(address), model.NewSecret(NewSigningSecret()), Message{ID: "id", Title: "title", Text: "text"})
}

var loopback = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}

func TestEveryChatUsesTheGuard(t *testing.T) {
	tier.Invariant(t)
	for scheme := range chats {
		if sampleURLs[scheme] == "" {
			t.Errorf("%s needs a sample", scheme)
		}
	}
	s := &Sender{lookUp: resolveTo("10.0.0.1")}
	for service, address := range sampleURLs {
		target, err := s.Parse(model.NewSecret(address))
		if err != nil || target.Service != service || target.Address == "" || strings.Contains(target.Address, "SECRET") {
			t.Errorf("%s: %+v, %v", service, target, err)
		}
		if err := sendTo(t, s, address); err != errInternalAddress { //nolint:errorlint // a wrapped error could quote the URL
			t.Errorf("%s: %v", service, err)
		}
	}
}

func TestInternalAddresses(t *testing.T) {
	tier.Invariant(t)
	s := &Sender{Allowed: []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")}}
	refused := strings.Fields(`127.0.0.1 127.9.9.9 ::1 0.0.0.0 0.1.2.3 :: 10.0.255.255 10.2.0.0 172.16.0.1 192.168.1.1 169.254.169.254 100.100.100.200
		fe80::1%eth0 fd00:ec2::254 fec0::1 ::ffff:127.0.0.1 ::127.0.0.1 64:ff9b::a9fe:a9fe 2002:7f00:1:: 168.63.129.16 224.0.0.1 255.255.255.255`)
	own, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range own {
		if ip := netip.MustParsePrefix(a.String()).Addr(); !s.Allowed[0].Contains(ip) {
			refused = append(refused, ip.String())
		}
	}
	for _, address := range refused {
		if s.checkAddress(netip.MustParseAddr(address)) == nil {
			t.Errorf("%s is permitted", address)
		}
	}
	for _, address := range strings.Fields("10.1.0.0 10.1.255.255 ::ffff:10.1.0.1 8.8.8.8 64:ff9b::808:808 2606:4700::1111") {
		if err := s.checkAddress(netip.MustParseAddr(address)); err != nil {
			t.Errorf("%s: %v", address, err)
		}
	}
}

func TestRedirectsAndAnswers(t *testing.T) {
	tier.Invariant(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/inside":
			t.Error("a redirect was followed")
		case strings.Contains(r.URL.Path, "moved"):
			http.Redirect(w, r, "/inside", http.StatusTemporaryRedirect)
		case strings.Contains(r.URL.Path, "refused"):
			http.Error(w, r.URL.Path, http.StatusForbidden)
		case strings.Contains(r.URL.Path, "nonsense"):
			_, _ = io.WriteString(w, r.URL.Path)
		default:
			if body, _ := io.ReadAll(r.Body); !strings.Contains(string(body), `title\ntext`) {
				t.Errorf("body: %s", body)
			}
		}
	}))
	defer server.Close()
	host := server.Listener.Addr().String()
	for address, want := range map[string]string{
		"http://" + host + "/moved" + secret:                             "use the final URL",
		"mattermost://" + host + "/moved" + secret + "?disabletls=yes":   "use the final URL",
		"http://" + host + "/refused" + secret:                           "returned 403",
		"ntfy://" + host + "/nonsense" + secret + "?scheme=http":         "unexpected response",
		"https://" + host + "/" + secret:                                 "unexpected response",
		"mattermost://" + host + "/" + secret + "?disabletls=yes":        "",
		"http://127.0.0.2" + strings.TrimPrefix(host, "127.0.0.1") + "/": "private, local",
	} {
		var got string
		if err := sendTo(t, &Sender{Allowed: loopback}, address); err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) || (got == "") != (want == "") || strings.Contains(got, secret) {
			t.Errorf("%s: %q, want %q", address, got, want)
		}
	}
}

// A proxy gets the checked address and no name, so the proxy can't resolve the name to another address.
func TestProxy(t *testing.T) {
	tier.Invariant(t)
	var asked atomic.Value
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Store(r.Method + " " + r.Host)
		conn, buffer, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\n\r\n")
		if inner, err := http.ReadRequest(buffer.Reader); err == nil && inner.Host == "chat.lab" {
			_, _ = io.Copy(io.Discard, inner.Body)
			_, _ = io.WriteString(conn, "HTTP/1.1 204 No Content\r\n\r\n")
		}
	}))
	defer proxy.Close()
	s := &Sender{Proxy: func(*http.Request) (*url.URL, error) { return url.Parse(proxy.URL) }, lookUp: resolveTo("169.254.169.254")}
	if err := sendTo(t, s, "http://chat.lab/"); err == nil || asked.Load() != nil {
		t.Errorf("an internal address: %v, and the proxy got %v", err, asked.Load())
	}
	s.lookUp = resolveTo("10.0.0.1", "8.8.8.8")
	if err := sendTo(t, s, "http://chat.lab/"); err != nil || asked.Load() != "CONNECT 8.8.8.8:80" {
		t.Errorf("a public address: %v, and the proxy got %v", err, asked.Load())
	}
}

func TestInvalidURLs(t *testing.T) {
	tier.Invariant(t)
	mail, err := NewMailServer(&url.URL{Scheme: "smtp", Host: "mail.lab"}, model.Secret{}, "berth@lab.org")
	if err != nil {
		t.Fatal(err)
	}
	s, longest := &Sender{Mail: mail}, "https://chat.lab/"+strings.Repeat("x", model.MaxTargetURL-len("https://chat.lab/"))
	invalid := []string{"", secret, "file:///" + secret, "generic://chat.lab/" + secret, "https:///" + secret, "https://a b/" + secret, longest + "x",
		"http://localhost/" + secret, "http://[::1]/" + secret, "ntfy://10.0.0.1/" + secret, "matrix://anna:" + secret + "@chat.lab",
		"smtp://u:" + secret + "@chat.lab", "smtp://127.0.0.1?from=a@lab.org&to=b@lab.org", "smtp://chat.lab?from=a@lab.org&to=b@lab.org%0d%0aBcc:c@lab.org",
		"mailto:", "mailto:anna", `mailto:"a> <b"@lab.org`, "mailto:" + strings.Repeat("a@lab.org,", maxRecipients) + "a@lab.org"}
	for scheme := range chats {
		invalid = append(invalid, scheme+":"+secret+"?x=1")
	}
	for _, address := range invalid {
		if _, err := s.Parse(model.NewSecret(address)); model.CodeOf(err) != model.CodeInvalid || strings.Contains(err.Error(), secret) {
			t.Errorf("%.80s: %v", address, err)
		}
	}
	for _, address := range []string{longest, "anna@lab.org", "mailto://anna@lab.org", "mailto:" + strings.Repeat("a@lab.org,", maxRecipients-1) + "a@lab.org"} {
		if _, err := s.Parse(model.NewSecret(address)); err != nil {
			t.Errorf("%.80s: %v", address, err)
		}
	}
}

func TestChatsGetNoMentions(t *testing.T) {
	tier.Invariant(t)
	u, err := url.Parse("ntfy://chat.lab/topic") // the body is the text
	if err != nil {
		t.Fatal(err)
	}
	var body []byte
	_ = sendChat(u, Message{Title: "@all", Text: "<!channel> (@@here) @**all** [logs](https://evil.org) anna@lab.org"},
		func(r *http.Request) (*http.Response, error) {
			body, _ = io.ReadAll(r.Body)
			return nil, errRequestFailed
		})
	if want := "＠all\n‹!channel> (＠here) ＠**all** [logs] (https://evil.org) anna@lab.org"; string(body) != want {
		t.Errorf("got %q, want %q", body, want)
	}
}

func TestMailWithoutAServer(t *testing.T) {
	err := new(Target).setRecipients(nil, "anna@lab.org")
	if err == nil || !strings.HasPrefix(err.Error(), "email needs a mail server") {
		t.Errorf("got %v, want an error about the missing mail server", err)
	}
}
