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

	"berth/internal/message"
	"berth/model"
)

// UnknownError is returned when the daemon doesn't recognize part of a request, for example because it's older than
// the client.
type UnknownError struct {
	Err     *model.Error
	Version string // the daemon's version

	// Fields lists the paths of the fields and query parameters that are unknown or have an unknown value.
	// It's empty if the route itself is unknown.
	Fields []string
}

func (e *UnknownError) Error() string { return e.Err.Error() }

func (e *UnknownError) Unwrap() error { return e.Err }

// connectionError turns a failure to connect into an error that tells the user what to do.
func (c *Client) connectionError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}

	if u, ok := errors.AsType[*url.Error](err); ok {
		err = u.Err // drop the URL, which is only a placeholder when connecting to a socket
	}

	address := c.options.displayAddress()
	if certErr := explainCertificateError(address, err); certErr != nil {
		return certErr
	}
	if c.options.Addr != "" {
		return unreachableDaemonError(address, err, "Check the address, and that berthd is running there")
	}
	return c.socketError(address, err)
}

// explainCertificateError explains why the server's certificate was rejected. It returns nil if err is about something
// else.
func explainCertificateError(address string, err error) error {
	if errors.Is(err, errAuthorityChanged) {
		return model.Errorf(model.CodeUnauthorized,
			"unexpected certificate from %s: %v", address, err).
			Advise("No credentials or data were sent. If the cluster was reinstalled or has a new certificate, use the login " +
				"command that '`berth status`' prints on a server. Otherwise, someone may be intercepting the connection")
	}

	var unverified *tls.CertificateVerificationError
	if !errors.As(err, &unverified) {
		return nil
	}

	switch {
	case isOutsideValidity(unverified.Err):
		return model.Errorf(model.CodeUnauthorized,
			"certificate for %s is expired or not yet valid: %v", address, unverified.Err).
			Advise("If this machine's clock is correct, ask an admin to renew the certificate " +
				"('`berth status`' on a server shows its path)")
	case errors.As(unverified.Err, new(x509.HostnameError)):
		return model.Errorf(model.CodeUnauthorized,
			"can't verify the certificate for %s: %v", address, unverified.Err).
			Advise("Use a hostname that's on the certificate. For the correct login command, run '`berth status`' on a server")
	default:
		return model.Errorf(model.CodeUnauthorized,
			"can't verify the certificate for %s: %v", address, unverified.Err).
			Advise("Use the login command that '`berth status`' prints on a server, or specify "+
				"the CA: `berth login %s --ca-file FILE`", address)
	}
}

// socketError explains a failure to connect to a Unix socket.
func (c *Client) socketError(address string, err error) error {
	// Where berthd can't run, nothing listens on the default sockets. The user needs a remote cluster.
	defaultSocket := c.options.Socket == DefaultSocket || c.options.Socket == DefaultAPISocket
	if !CanRunDaemon && defaultSocket {
		return model.Errorf(model.CodeUnavailable, "not logged in to a cluster").
			Advise("To log in: `berth login ADDRESS`")
	}
	if errors.Is(err, os.ErrPermission) {
		return model.Errorf(model.CodeDenied,
			"permission denied on berthd's control socket %s, which grants root access", address).
			Advise("%s", model.LoginAdvice(userName()))
	}

	hint := "To check berthd: systemctl status berthd"
	switch {
	case errors.Is(err, os.ErrNotExist):
		hint = "If berthd should be running here, check systemctl status berthd. For a remote cluster, run berth login ADDRESS"
	case errors.Is(err, syscall.ECONNREFUSED):
		hint = "Is berthd running? Check with systemctl status berthd"
	}
	return unreachableDaemonError(address, err, hint)
}

func unreachableDaemonError(address string, err error, hint string) error {
	return model.Errorf(model.CodeUnavailable, "can't reach berthd at %s: %v", address, err).Advise("%s", hint)
}

// isOutsideValidity reports whether a certificate was rejected because it has expired or isn't valid yet.
func isOutsideValidity(err error) bool {
	var invalid x509.CertificateInvalidError
	return errors.As(err, &invalid) && invalid.Reason == x509.Expired
}

// userName returns the current user's login name, or a placeholder if it's unknown.
func userName() string {
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return "NAME"
}

// maxProblemBytes limits how much of an error response is read.
const maxProblemBytes = 1 << 20

// problemDetails is an error as the daemon sends it.
type problemDetails struct {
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

// decodeProblem converts the problem details (RFC 9457) in a failed response to an error.
func decodeProblem(res *http.Response) error {
	body, err := io.ReadAll(io.LimitReader(res.Body, maxProblemBytes))
	if err != nil {
		return foreignResponseError(res)
	}

	mediaType, _, _ := mime.ParseMediaType(res.Header.Get("Content-Type")) // an invalid type fails the check below
	if mediaType != "application/problem+json" {
		return foreignResponseError(res)
	}

	var problem problemDetails
	if err := json.Unmarshal(body, &problem); err != nil || problem.Code == "" {
		return foreignResponseError(res)
	}
	return problem.asError()
}

func (problem problemDetails) asError() error {
	if problem.Code == model.CodeInternal && problem.RequestID != "" {
		problem.Detail += " (request ID " + problem.RequestID + ")"
	}

	problem.Message = problem.Detail // Message is a field of the embedded Text
	e := &model.Error{Code: problem.Code, Text: problem.Text, Fields: problem.Fields}
	if unknown := problem.Unknown; unknown != nil {
		return &UnknownError{Err: e, Version: unknown.Version, Fields: unknown.Fields}
	}
	return e
}

// foreignResponseError explains a failed response that came from something other than berthd, such as a reverse proxy.
func foreignResponseError(res *http.Response) error {
	code := model.CodeInternal
	advice := "Check the address"
	switch res.StatusCode {
	case http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		code = model.CodeUnavailable
		advice = "A proxy can't reach berthd. Try again, or ask an operator whether berthd is running"
	case http.StatusRequestEntityTooLarge:
		advice = "A proxy is limiting the upload size. Ask an operator to remove the limit"
	}
	return model.Errorf(code, "got a response that isn't from berthd (%s)", res.Status).Advise("%s", advice)
}
