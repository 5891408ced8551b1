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
	"berth/model"
)

// Notify configures the delivery of notifications. The leader delivers, so all servers need the same settings.
type Notify struct {
	Allow            []string `toml:"allow" reload:"true" help:"private, loopback and link-local networks that the notification targets of all users may reach, such as 10.1.2.3/32; empty: only the internet"`
	SMTP             string   `toml:"smtp" reload:"true" help:"mail server for mailto: targets, as smtp://USER@HOST:587 or smtps://USER@HOST; without USER@: no login; empty: none"`
	SMTPPasswordFile string   `toml:"smtp_password_file" reload:"true" help:"file with the password of the user at the mail server"`
	MailFrom         string   `toml:"mail_from" reload:"true" help:"sender of the mails, such as berth@example.org"`
}

// Sender checks the settings, and reads the password.
func (n *Notify) Sender() (s send.Sender, err error) {
	s.Proxy = http.ProxyFromEnvironment
	for _, text := range n.Allow {
		network, err := netip.ParsePrefix(text)
		if ip, ipErr := netip.ParseAddr(text); ipErr == nil {
			network, err = ip.Prefix(ip.BitLen())
		}
		if err != nil {
			return s, fmt.Errorf("config: notify.allow %q: want an IP address or a network, such as 10.1.2.0/24", text)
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
	if err != nil { // the error would quote a password
		return nil, errors.New("config: notify.smtp: want a URL such as smtp://berth@mail.example.org:587")
	}
	if _, hasPassword := u.User.Password(); hasPassword || (u.User == nil) != (n.SMTPPasswordFile == "") {
		return nil, errors.New("config: notify.smtp: " +
			"a login needs the user in the URL, as in smtp://USER@HOST:587, and the password in the file notify.smtp_password_file")
	}
	var password []byte
	if n.SMTPPasswordFile != "" {
		if password, err = trust.ReadKeyFile(n.SMTPPasswordFile, "change the password at the mail server"); err != nil {
			return nil, fmt.Errorf("config: notify.smtp_password_file: %w", err)
		}
	}
	server, err := send.NewMailServer(u, model.NewSecret(strings.TrimRight(string(password), "\r\n")), n.MailFrom)
	if err != nil {
		return nil, fmt.Errorf("config: notify.smtp and notify.mail_from: %w", err)
	}
	return server, nil
}
