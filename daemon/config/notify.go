package config

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"berth/cluster/notify/send"
	"berth/cluster/trust"
	"berth/internal/message"
	"berth/model"
)

// Notify configures how notifications are delivered. Whichever server is the leader sends them, so all servers need
// the same settings.
type Notify struct {
	Allow            []string `toml:"allow" reload:"true" help:"private, loopback or link-local networks that notifications can be sent to, e.g. 10.1.2.3/32 (default: public addresses only)"`
	SMTP             string   `toml:"smtp" reload:"true" help:"SMTP server for mailto: targets, as smtp://USER@HOST:587 or smtps://USER@HOST; omit USER@ to skip authentication"`
	SMTPPasswordFile string   `toml:"smtp_password_file" reload:"true" help:"file with the SMTP password"`
	MailFrom         string   `toml:"mail_from" reload:"true" help:"sender address for email, e.g. berth@example.org"`
}

// Sender validates the settings, reads the SMTP password, and returns a sender that uses them.
func (n *Notify) Sender() (s send.Sender, err error) {
	s.Proxy = http.ProxyFromEnvironment
	for _, text := range n.Allow {
		network, err := netip.ParsePrefix(text)
		if ip, ipErr := netip.ParseAddr(text); ipErr == nil {
			network, err = ip.Prefix(ip.BitLen())
		}
		if err != nil {
			return s, fmt.Errorf("config: notify.allow must list IP addresses or CIDRs, e.g. 10.1.2.0/24 (got %q)", text)
		}
		s.Allowed = append(s.Allowed, network)
	}

	if n.SMTP != "" {
		s.Mail, err = n.mailServer()
	}
	return s, err
}

func (n *Notify) mailServer() (*send.MailServer, error) {
	u, err := url.Parse(n.SMTP)
	if err != nil {
		// Leave out err, because it quotes the URL, which might contain a password.
		return nil, errors.New("config: notify.smtp must be a URL, e.g. smtp://berth@mail.example.org:587")
	}
	if _, hasPassword := u.User.Password(); hasPassword || (u.User == nil) != (n.SMTPPasswordFile == "") {
		return nil, message.Errorf("config: invalid notify.smtp credentials").
			Advise("Put the user in the URL (smtp://USER@HOST:587) and the password in notify.smtp_password_file")
	}

	var password []byte
	if n.SMTPPasswordFile != "" {
		if password, err = trust.ReadKeyFile(n.SMTPPasswordFile, "change the SMTP password"); err != nil {
			return nil, fmt.Errorf("config: notify.smtp_password_file: %w", err)
		}
	}

	server, err := send.NewMailServer(u, model.NewSecret(strings.TrimRight(string(password), "\r\n")), n.MailFrom)
	if err != nil {
		return nil, fmt.Errorf("config: notify.smtp and notify.mail_from: %w", err)
	}
	return server, nil
}
