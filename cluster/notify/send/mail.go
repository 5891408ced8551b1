package send

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/mail"
	"net/smtp"
	"net/url"
	"strings"
	"time"

	"berth/model"
)

// Users can specify their own mail server, so berth must check its address before connecting. shoutrrr's SMTP client
// has no way to do that, so this file uses net/smtp instead.

// MailServer is an SMTP server, together with the sender address to use on it.
type MailServer struct {
	host, port   string
	from         *mail.Address
	user         string
	password     model.Secret
	implicitTLS  bool // use TLS from the start of the connection
	usesStartTLS bool // upgrade to TLS if the server offers STARTTLS
}

// NewMailServer parses a URL of the form smtp://USER@HOST:PORT or smtps://USER@HOST:PORT. The option starttls=no turns
// off STARTTLS. Errors never quote the URL.
func NewMailServer(u *url.URL, password model.Secret, from string) (*MailServer, error) {
	isSMTP := u.Scheme == "smtp" || u.Scheme == "smtps"
	if !isSMTP || u.Hostname() == "" {
		return nil, errors.New("mail server must be smtp://HOST:PORT or smtps://HOST:PORT")
	}

	sender, err := mail.ParseAddress(from)
	if err != nil {
		return nil, errors.New("sender (from) must be an email address, e.g. berth@example.org")
	}

	s := &MailServer{
		host:     u.Hostname(),
		port:     cmp.Or(u.Port(), "25"),
		from:     sender,
		user:     u.User.Username(),
		password: password,
	}

	s.implicitTLS = u.Scheme == "smtps" || s.port == "465"
	if s.implicitTLS {
		s.port = cmp.Or(u.Port(), "465")
	}

	s.usesStartTLS = !s.implicitTLS && option(u, "starttls", "usestarttls") != "no"
	return s, nil
}

// option returns the value of a query parameter that has several possible names. Names are case-insensitive, and the
// first one that's present wins.
func option(u *url.URL, names ...string) string {
	query := u.Query()
	for _, name := range names {
		for key := range query {
			if strings.EqualFold(key, name) {
				return query.Get(key)
			}
		}
	}
	return ""
}

// setOwnServer configures t from a user's URL of the form smtp://USER:PASSWORD@HOST:PORT?from=ADDRESS&to=ADDRESS.
func (t *Target) setOwnServer() error {
	const withHint = "%w (expected smtp://USER:PASSWORD@HOST:PORT?from=ADDRESS&to=ADDRESS)"

	password, _ := t.url.User.Password()
	server, err := NewMailServer(t.url, model.NewSecret(password), option(t.url, "from", "fromaddress"))
	if err != nil {
		return fmt.Errorf(withHint, err)
	}
	if err := t.setRecipients(server, option(t.url, "to", "toaddresses")); err != nil {
		return fmt.Errorf(withHint, err)
	}

	t.Service = ownSMTP
	return nil
}

const maxRecipients = 5

// setRecipients makes t send email through server to a comma-separated list of addresses.
func (t *Target) setRecipients(server *MailServer, list string) error {
	if server == nil {
		return errors.New("email needs a mail server, but the cluster has none. Ask a cluster admin to set notify.smtp in berthd.toml, or specify your own server with an smtp:// URL")
	}

	addresses, err := mail.ParseAddressList(list)
	if err != nil || len(addresses) == 0 || len(addresses) > maxRecipients {
		return fmt.Errorf("must have 1 to %d recipients, e.g. anna@example.org", maxRecipients)
	}

	for _, a := range addresses {
		if strings.ContainsAny(a.Address, " <>\"\\\t") {
			return errors.New("email address can't contain whitespace, quotes, backslashes or angle brackets")
		}
		t.to = append(t.to, a.Address)
	}

	t.server = server
	t.Address = strings.Join(t.to, ", ")
	return nil
}

// limitedConn is a connection that limits how many bytes can be read from it.
type limitedConn struct {
	net.Conn
	limited io.Reader // reads from Conn, up to the limit
}

func (c limitedConn) Read(p []byte) (int, error) { return c.limited.Read(p) }

// sendMail emails m to the target's recipients, over a new SMTP connection.
func (s *Sender) sendMail(ctx context.Context, t *Target, m Message) (err error) {
	// A mailto: target uses the operator's mail server, which is trusted. A user's own server goes through s.dial,
	// which checks its address. Neither uses a proxy.
	var tcp net.Conn
	address := net.JoinHostPort(t.server.host, t.server.port)
	if t.Service == mailto {
		tcp, err = connect(ctx, address, nil)
	} else {
		tcp, err = s.dial(ctx, address, nil)
	}
	if err != nil {
		return err
	}
	defer tcp.Close()

	// net/smtp doesn't take a context, so interrupt it by closing the connection.
	stop := context.AfterFunc(ctx, func() { _ = tcp.Close() })
	defer stop()

	conn := limitedConn{Conn: tcp, limited: io.LimitReader(tcp, maxResponseBytes)}
	client, err := t.server.logIn(conn, s.mailRoots)
	if err != nil {
		return err
	}

	if err := client.Mail(t.server.from.Address); err != nil {
		return err
	}
	for _, to := range t.to {
		if err := client.Rcpt(to); err != nil {
			return err
		}
	}

	data, err := client.Data()
	if err != nil {
		return err
	}
	if err := t.writeMail(data, m); err != nil {
		return err
	}
	if err := data.Close(); err != nil {
		return err
	}

	_ = client.Quit() // the server has already accepted the message
	return nil
}

// logIn starts an SMTP session. It sends the password only over an encrypted connection or to a server on this host.
func (s *MailServer) logIn(conn net.Conn, roots *x509.CertPool) (*smtp.Client, error) {
	config := &tls.Config{ServerName: s.host, RootCAs: roots, MinVersion: tls.VersionTLS12}
	if s.implicitTLS {
		conn = tls.Client(conn, config)
	}

	client, err := smtp.NewClient(conn, s.host)
	if err != nil {
		return nil, err
	}
	if err := client.Hello(s.domain()); err != nil {
		return nil, err
	}

	if offered, _ := client.Extension("STARTTLS"); offered && s.usesStartTLS {
		if err := client.StartTLS(config); err != nil {
			return nil, err
		}
	}

	if s.user == "" {
		return client, nil
	}

	_, encrypted := client.TLSConnectionState()
	local := s.host == "localhost" || s.host == "127.0.0.1"
	if !encrypted && !local {
		return nil, failure("won't send the mail password over an unencrypted connection. Use a TLS port such as 587 or 465")
	}
	return client, client.Auth(smtp.PlainAuth("", s.user, s.password.Reveal(), s.host))
}

// domain returns the domain of the sender's address.
func (s *MailServer) domain() string {
	return s.from.Address[strings.LastIndex(s.from.Address, "@")+1:]
}

// writeMail writes m to w as a plain-text email, including the header.
func (t *Target) writeMail(w io.Writer, m Message) error {
	header := strings.Join([]string{
		"From: " + t.server.from.String(),
		"To: " + t.Address,
		"Subject: " + mime.QEncoding.Encode("utf-8", m.Title),
		"Date: " + time.Now().Format(time.RFC1123Z),
		"Message-ID: <" + m.ID + "@" + t.server.domain() + ">",
		"Auto-Submitted: auto-generated",
		"MIME-Version: 1.0",
		"Content-Type: text/plain; charset=utf-8",
		"Content-Transfer-Encoding: quoted-printable",
		"", "", // a blank line ends the header
	}, "\r\n")
	if _, err := io.WriteString(w, header); err != nil {
		return err
	}

	body := quotedprintable.NewWriter(w)
	if _, err := io.WriteString(body, m.Text+"\n"); err != nil {
		return err
	}
	return body.Close()
}
