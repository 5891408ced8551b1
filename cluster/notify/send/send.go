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

// Sender has the settings of the operator. The zero value reaches only the internet, and has no mail server. All methods
// are safe for concurrent use.
type Sender struct {
	Allowed []netip.Prefix                        // internal networks that users may reach
	Denied  runtime.DenyList                      // public networks that users may not reach
	Mail    *MailServer                           // for mailto: URLs; nil: none
	Proxy   func(*http.Request) (*url.URL, error) // as in http.Transport; nil: none

	lookUp    func(ctx context.Context, network, host string) ([]netip.Addr, error) // nil: DNS
	mailRoots *x509.CertPool                                                        // nil: the root certificates of the host
}

// Message is what a target gets. Chats and mailboxes get Title and Text, webhooks get Payload.
type Message struct {
	ID          string // the same in each attempt
	Title, Text string
	Payload     any
}

// timeout limits one attempt.
const timeout = 15 * time.Second

// Names of the services that aren't chats.
const (
	Webhook = "webhook"
	mailto  = "mailto"
	ownSMTP = "smtp"
)

// Services returns all values that Target.Service can have.
func Services() []string {
	services := []string{Webhook, mailto, ownSMTP}
	return append(services, slices.Sorted(maps.Keys(chats))...)
}

// Target is a checked URL.
type Target struct {
	Service string
	Address string // for people; no secret
	url     *url.URL
	server  *MailServer // of a mail
	to      []string    // of a mail
}

// Parse checks the URL of a target without using the network. Errors are of type *model.Error.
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

	if !strings.Contains(text, ":") && strings.Contains(text, "@") {
		text = "mailto:" + text
	}

	u, err := url.Parse(rewriteChatWebhook(text))
	if err != nil { // the error quotes the URL
		return nil, errors.New("not a valid URL. Percent-encode any special characters in the password. For examples: berth notify add --help")
	}

	t := &Target{Service: u.Scheme, url: u}
	switch u.Scheme {
	case mailto:
		return t, t.setRecipients(s.Mail, u.Opaque+strings.TrimPrefix(u.User.String()+"@"+u.Host, "@"))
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

	first, err := findChatEndpoint(u)
	if err != nil {
		return nil, err
	}

	t.Address = first.Host
	return t, s.checkHost(first.Hostname())
}

// checkHost refuses an empty host, and localhost or an IP address that dial would refuse. It resolves no name.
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

// Send makes one attempt to deliver a message. Only webhooks need the signing secret. The user may see the error.
func (s *Sender) Send(ctx context.Context, address, signingSecret model.Secret, m Message) error {
	t, err := s.parse(address.Reveal())
	if err != nil { // the settings have changed
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	switch t.Service {
	case mailto, ownSMTP:
		err = s.sendMail(ctx, t, m)
	case Webhook:
		err = s.sendWebhook(ctx, t.url, signingSecret, m)
	default:
		err = sendChat(t.url, m, func(r *http.Request) (*http.Response, error) { return s.do(r.WithContext(ctx)) })
	}

	if err != nil && ctx.Err() != nil {
		err = ctx.Err()
	}
	return explain(err)
}

// maxAnswer limits the body of an answer, in bytes.
const maxAnswer = 1 << 20

// do sends a request to a permitted address. A status other than 2xx is an error, and redirects aren't followed.
func (s *Sender) do(r *http.Request) (*http.Response, error) {
	var proxy *url.URL
	if s.Proxy != nil {
		var err error
		if proxy, err = s.Proxy(r); err != nil {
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

	if status := response.StatusCode; status/100 != 2 {
		_ = response.Body.Close()
		text := strings.TrimSpace(fmt.Sprintf("server returned %d %s", status, http.StatusText(status)))
		if status/100 == 3 {
			text += ". Redirects aren't followed, so use the final URL"
		}
		return nil, failure(text)
	}

	response.Body = http.MaxBytesReader(nil, response.Body, maxAnswer)
	return response, nil
}

// failure is an error whose text has no secret.
type failure string

func (f failure) Error() string { return string(f) }

// explain replaces an error by a failure, because the errors of libraries quote URLs and answers.
func explain(err error) error {
	if err == nil {
		return nil
	}
	if known, ok := errors.AsType[failure](err); ok {
		return known
	}
	if reply, ok := errors.AsType[*textproto.Error](err); ok {
		return failure(fmt.Sprintf("mail server rejected the message (code %d). Check the addresses and credentials", reply.Code))
	}
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return failure("can't resolve host name")
	}

	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return failure("server certificate doesn't match the host name or isn't trusted by berthd")
	}

	network, isNetwork := errors.AsType[net.Error](err)
	switch {
	case isNetwork && network.Timeout():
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
