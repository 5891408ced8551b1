// Package send sends a single message by chat, email or webhook. The URLs are user-supplied and secret, so it connects
// only to allowed addresses, and its errors never include a URL or response.
package send

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"net/textproto"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"time"

	"berth/model"
	"berth/runtime"
)

// Sender sends messages according to the operator's settings. The zero value can reach only public addresses and has no
// mail server. All methods are safe for concurrent use.
type Sender struct {
	Allowed []netip.Prefix   // internal networks that users may reach
	Denied  runtime.DenyList // public networks that users may not reach
	// Mail is the server to use for mailto: URLs, or nil if there is none.
	Mail *MailServer
	// Proxy works like http.Transport.Proxy. If it's nil, no proxy is used.
	Proxy func(*http.Request) (*url.URL, error)

	// lookUp lets tests replace host name resolution. If it's nil, the default resolver is used.
	lookUp func(ctx context.Context, network, host string) ([]netip.Addr, error)
	// mailRoots lets tests replace the root certificates for mail servers. If it's nil, the system's are used.
	mailRoots *x509.CertPool
}

// Message is a notification ready to be sent. Chats and email use Title and Text, and webhooks use Payload.
type Message struct {
	ID          string // stays the same across retries
	Title, Text string
	Payload     any
}

// timeout limits each delivery attempt.
const timeout = 15 * time.Second

// Names of the services that aren't chats.
const (
	Webhook = "webhook"
	mailto  = "mailto" // email through the operator's mail server
	ownSMTP = "smtp"   // email through a server that the user specifies
)

// Services returns all values that Target.Service can have.
func Services() []string {
	services := []string{Webhook, mailto, ownSMTP}
	return append(services, slices.Sorted(maps.Keys(chats))...)
}

// Target is a parsed and validated notification URL.
type Target struct {
	Service string
	Address string // safe to display, since it contains no secrets
	url     *url.URL

	// server and to are set only for email.
	server *MailServer
	to     []string
}

// Parse validates a target's URL without using the network. Errors are of type *model.Error.
func (s *Sender) Parse(secret model.Secret) (*Target, error) {
	t, err := s.parse(strings.TrimSpace(secret.Reveal()))
	if err != nil {
		return nil, model.InvalidField("url", "%v", err)
	}
	return t, nil
}

func (s *Sender) parse(text string) (*Target, error) {
	if len(text) > model.MaxTargetURL {
		return nil, fmt.Errorf("too long (max %d bytes)", model.MaxTargetURL)
	}

	// Accept a bare email address.
	if !strings.Contains(text, ":") && strings.Contains(text, "@") {
		text = "mailto:" + text
	}

	u, err := url.Parse(rewriteChatWebhook(text))
	if err != nil {
		// Don't return err, because it quotes the secret URL.
		return nil, errors.New("not a valid URL. Percent-encode any special characters in the password. For examples: berth notify add --help")
	}

	t := &Target{Service: u.Scheme, url: u}
	switch u.Scheme {
	case mailto:
		// mailto:anna@example.org parses as Opaque, but mailto://anna@example.org as User and Host.
		recipients := u.Opaque + strings.TrimPrefix(u.User.String()+"@"+u.Host, "@")
		return t, t.setRecipients(s.Mail, recipients)
	case "smtp", "smtps":
		if err := t.setOwnServer(); err != nil {
			return nil, err
		}
		return t, s.checkHost(u.Hostname())
	case "http", "https":
		t.Service = Webhook
		t.Address = u.Host
		return t, s.checkHost(u.Hostname())
	}

	// Any other scheme must name a chat service.
	endpoint, err := findChatEndpoint(u)
	if err != nil {
		return nil, err
	}

	t.Address = endpoint.Host
	return t, s.checkHost(endpoint.Hostname())
}

// checkHost rejects a host that's empty, or that's localhost or an IP address and isn't allowed. It doesn't resolve
// other names, which dial checks later.
func (s *Sender) checkHost(host string) error {
	switch host {
	case "":
		return errors.New("missing host name. For examples: berth notify add --help")
	case "localhost":
		host = "127.0.0.1"
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return s.checkAddress(ip)
	}
	return nil
}

// Send makes one attempt to deliver a message. Only webhooks need signingSecret. The error is safe to show to the user.
func (s *Sender) Send(ctx context.Context, address, signingSecret model.Secret, m Message) error {
	t, err := s.parse(address.Reveal())
	if err != nil {
		return err // the settings have changed since the target was added
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	switch t.Service {
	case mailto, ownSMTP:
		err = s.sendMail(ctx, t, m)
	case Webhook:
		err = s.sendWebhook(ctx, t.url, signingSecret, m)
	default:
		err = sendChat(t.url, m, func(r *http.Request) (*http.Response, error) {
			return s.do(r.WithContext(ctx))
		})
	}

	if err != nil && ctx.Err() != nil {
		err = ctx.Err()
	}
	return explain(err)
}

// maxResponseBytes limits how much is read from a response body or a mail server.
const maxResponseBytes = 1 << 20

// do sends a request to a permitted address. A status other than 2xx is an error, and redirects aren't followed.
func (s *Sender) do(r *http.Request) (*http.Response, error) {
	var proxy *url.URL
	if s.Proxy != nil {
		var err error
		proxy, err = s.Proxy(r)
		if err != nil {
			return nil, failure("berthd's proxy setting is invalid. Contact a cluster admin")
		}
	}

	client := http.Client{
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			DisableKeepAlives:      true,
			MaxResponseHeaderBytes: 64 << 10,
			TLSHandshakeTimeout:    timeout,
			DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
				return s.dial(r.Context(), address, proxy)
			},
		},
	}

	response, err := client.Do(r) // #nosec G704 -- dial checks the address
	if err != nil {
		return nil, err
	}

	status := response.StatusCode
	if status < 200 || status >= 300 {
		_ = response.Body.Close() // only the status matters
		text := strings.TrimSpace(fmt.Sprintf("server returned %d %s", status, http.StatusText(status)))
		if status >= 300 && status < 400 {
			text += ". Redirects aren't followed, so use the final URL"
		}
		return nil, failure(text)
	}

	response.Body = http.MaxBytesReader(nil, response.Body, maxResponseBytes)
	return response, nil
}

// failure is an error whose message contains no secrets.
type failure string

func (f failure) Error() string { return string(f) }

// explain converts err to a failure, which is safe to show. Library errors aren't, because they can quote URLs and
// responses.
func explain(err error) error {
	if err == nil {
		return nil
	}
	if known, ok := errors.AsType[failure](err); ok {
		return known
	}
	if reply, ok := errors.AsType[*textproto.Error](err); ok {
		const format = "mail server rejected the message (code %d). Check the addresses and credentials"
		return failure(fmt.Sprintf(format, reply.Code))
	}
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return failure("can't resolve host name")
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return failure("server certificate doesn't match the host name or isn't trusted by berthd")
	}

	netErr, isNetErr := errors.AsType[net.Error](err)
	switch {
	case isNetErr && netErr.Timeout():
		return failure("request timed out")
	case errors.Is(err, syscall.ECONNREFUSED):
		return failure("connection refused")
	case errors.Is(err, syscall.ENETUNREACH), errors.Is(err, syscall.EHOSTUNREACH):
		return failure("no route to host")
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		return failure("connection closed by server")
	}
	return failure("unexpected response from server. Check the URL's scheme, port and token")
}
