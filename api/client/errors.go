package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"mime"
	"net/http"
	"net/url"
	"os"
	"os/user"
	"syscall"

	"berth/model"
	"berth/model/message"
)

// UnknownError is the answer of a daemon that doesn't know a part of a request, for example because the daemon is
// older than the client.
type UnknownError struct {
	Err     *model.Error
	Version string   // of the daemon
	Fields  []string // paths of the unknown fields and query parameters, or of those with an unknown value; empty: the route is unknown
	Values  []string // those of Fields that exist, but have an unknown value
}

func (e *UnknownError) Error() string { return e.Err.Error() }

func (e *UnknownError) Unwrap() error { return e.Err }

// connectionError returns an error that says what to do about a daemon that doesn't answer.
func (c *Client) connectionError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if u, ok := errors.AsType[*url.Error](err); ok {
		err = u.Err // without the URL, which is made up for a socket
	}
	hint := "check systemctl status berthd"
	var unverified *tls.CertificateVerificationError
	switch {
	case errors.Is(err, errAuthorityChanged):
		return model.Errorf(model.CodeUnauthorized,
			"the certificate of %s is not the expected one: %v", c.options.displayAddress(), err).
			Advise("Nothing was sent. If the cluster was reinstalled or has a new certificate, log in with the " +
				"line that '`berth status`' on a server shows; otherwise this may be an attack")
	case errors.As(err, &unverified) && isOutsideValidity(unverified.Err):
		return model.Errorf(model.CodeUnauthorized,
			"the certificate of %s isn't valid now: %v", c.options.displayAddress(), unverified.Err).
			Advise("If the clock of this machine is right, an administrator must renew the certificate " +
				"('`berth status`' on a server names the file)")
	case errors.As(err, &unverified) && errors.As(unverified.Err, new(x509.HostnameError)):
		return model.Errorf(model.CodeUnauthorized,
			"the certificate of %s can't be verified: %v", c.options.displayAddress(), unverified.Err).
			Advise("log in with a name that the certificate has, as in the line that '`berth status`' on a server shows")
	case errors.As(err, &unverified):
		return model.Errorf(model.CodeUnauthorized,
			"the certificate of %s can't be verified: %v", c.options.displayAddress(), unverified.Err).
			Advise("log in with the line that '`berth status`' on a server shows, or name the certificate's "+
				"authority: `berth login %s --ca-file FILE`", c.options.displayAddress())
	case c.options.Addr != "":
		hint = "check the address, and that berthd runs there"
	case !CanRunDaemon && (c.options.Socket == DefaultSocket || c.options.Socket == DefaultAPISocket):
		return model.Errorf(model.CodeUnavailable, "you aren't logged in to a cluster").Advise("run `berth login ADDRESS`")
	case errors.Is(err, os.ErrPermission):
		return model.Errorf(model.CodeDenied,
			"you may not use berthd's control socket %s, which gives the rights of root: %s", c.options.displayAddress(),
			model.LoginAdvice(userName()))
	case errors.Is(err, os.ErrNotExist):
		hint = "the socket doesn't exist. If berthd should run here, check systemctl status berthd. For a remote cluster, run berth login ADDRESS"
	case errors.Is(err, syscall.ECONNREFUSED):
		hint = "berthd isn't running; check systemctl status berthd"
	}
	return model.Errorf(model.CodeUnavailable, "can't reach berthd at %s: %v: %s", c.options.displayAddress(), err, hint)
}

// isOutsideValidity reports whether a certificate was refused because of its period of validity.
func isOutsideValidity(err error) bool {
	var invalid x509.CertificateInvalidError
	return errors.As(err, &invalid) && invalid.Reason == x509.Expired
}

// userName returns the login name of the caller on this host, or a placeholder.
func userName() string {
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return "NAME"
}

// decodeProblem returns the error of an unsuccessful response (RFC 9457).
func decodeProblem(res *http.Response) error {
	var p struct {
		message.Text
		Code      model.Code        `json:"code"`
		Detail    string            `json:"detail"`
		Fields    map[string]string `json:"fields"`
		RequestID string            `json:"request_id"`
		Unknown   *struct {
			Version string   `json:"version"`
			Fields  []string `json:"fields"`
			Values  []string `json:"values"`
		} `json:"unknown"`
	}
	text, err := io.ReadAll(io.LimitReader(res.Body, 1<<20))
	kind, _, _ := mime.ParseMediaType(res.Header.Get("Content-Type"))
	if err != nil || kind != "application/problem+json" || json.Unmarshal(text, &p) != nil || p.Code == "" {
		return foreignResponseError(res)
	}
	if p.Code == model.CodeInternal && p.RequestID != "" {
		p.Detail += " (request " + p.RequestID + " in berthd's log)"
	}
	p.Message = p.Detail
	e := &model.Error{Code: p.Code, Text: p.Text, Fields: p.Fields}
	if p.Unknown != nil {
		return &UnknownError{Err: e, Version: p.Unknown.Version, Fields: p.Unknown.Fields, Values: p.Unknown.Values}
	}
	return e
}

// foreignResponseError explains an unsuccessful response that another program has sent, such as a reverse proxy.
func foreignResponseError(res *http.Response) error {
	code, advice := model.CodeInternal, "check the address"
	switch res.StatusCode {
	case http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		code, advice = model.CodeUnavailable, "a proxy gets no answer from berthd: try again, or ask an operator whether berthd runs"
	case http.StatusRequestEntityTooLarge:
		advice = "a proxy limits the size of uploads: ask an operator to remove the limit"
	}
	return model.Errorf(code, "the response (%s) isn't from berthd: %s", res.Status, advice)
}
