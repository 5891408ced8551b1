package registry

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"syscall"
	"unicode"

	"github.com/containerd/containerd/v2/core/remotes/docker"
	remoteerrors "github.com/containerd/containerd/v2/core/remotes/errors"
	"github.com/containerd/errdefs"

	"berth/runtime"
)

// maxErrorText limits the text of an error in characters, because the text may contain a message of
// the registry.
const maxErrorText = 300

// Advice for errors of registries.
const (
	adviceImport   = "import the image from a file (berth image import FILE)"
	adviceSettings = " in a [[registry]] of that host in the daemon's configuration"
)

// explainError returns the cause of a failed request to the endpoint. The text of the libraries isn't
// used: it contains complete URLs, and a URL may contain a secret signature.
func (e *endpoint) explainError(err error) *runtime.PullError {
	if errors.Is(err, runtime.ErrInvalid) {
		return newContentError(err)
	}
	explained := e.classifyError(err)
	text := explained.Reason
	if e.password != "" {
		text = strings.ReplaceAll(text, e.password, "…")
	}
	text = strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, text)
	explained.Reason = fmt.Sprintf("%s %.*s", e.name(), maxErrorText, text)
	return explained
}

// classifyError returns the cause of an error without the name of the endpoint.
func (e *endpoint) classifyError(err error) *runtime.PullError {
	var status remoteerrors.ErrUnexpectedStatus
	switch {
	case errors.Is(err, errNoTLS):
		return &runtime.PullError{Kind: runtime.ErrRegistry, Reason: "leads to " + withoutURL(err).Error(),
			Advice: "if that is right, set plain_http" + adviceSettings}
	case hasType[*http.MaxBytesError](err) || errdefs.IsFailedPrecondition(err):
		return &runtime.PullError{Kind: runtime.ErrInvalid, Reason: "sends more bytes than it announced, or more bytes than any image needs",
			Advice: "check that it is a registry"}
	case errors.As(err, &status):
		return e.explainStatus(status, err)
	case errors.Is(err, docker.ErrInvalidAuthorization):
		return e.explainDenial("")
	case errdefs.IsNotFound(err):
		return newMissingError("")
	}
	return e.explainConnection(err)
}

// newContentError returns the error for an image whose content can't be used. err must wrap ErrInvalid.
func newContentError(err error) *runtime.PullError {
	return &runtime.PullError{Kind: runtime.ErrInvalid, Reason: strings.TrimPrefix(err.Error(), runtime.ErrInvalid.Error()+": "),
		Advice: "build the image again, and push it"}
}

// newMissingError returns the error for an image that a registry doesn't have. message quotes the registry
// and is appended to the reason; it may be empty.
func newMissingError(message string) *runtime.PullError {
	return &runtime.PullError{Kind: runtime.ErrNotFound, Reason: "has no such image or tag" + message, Advice: "check the name, or " + adviceImport}
}

// explainDenial describes a refused access. Registries give the same answer for an image that doesn't
// exist and for a private image. message is as for newMissingError.
func (e *endpoint) explainDenial(message string) *runtime.PullError {
	login := "berth admin registry login " + e.registry + " -u USER"
	if e.password != "" {
		return &runtime.PullError{Kind: runtime.ErrDenied, Reason: "has no such image, or refuses it to the saved login" + message,
			Advice: "check the name, or save another login (" + login + ")"}
	}
	return &runtime.PullError{Kind: runtime.ErrDenied, Reason: "has no such image, or the image is private" + message,
		Advice: "check the name, save a login (" + login + "), or " + adviceImport}
}

// explainStatus describes an answer with an unexpected HTTP status.
func (e *endpoint) explainStatus(status remoteerrors.ErrUnexpectedStatus, err error) *runtime.PullError {
	message := ""
	if words, ok := errors.AsType[docker.Errors](err); ok {
		message = " (its message: " + words.Error() + ")"
	}
	aboutContent := strings.Contains(status.RequestURL, "/manifests/") || strings.Contains(status.RequestURL, "/blobs/")
	switch {
	case status.StatusCode == http.StatusUnauthorized || status.StatusCode == http.StatusForbidden:
		return e.explainDenial(message)
	case status.StatusCode == http.StatusNotFound && aboutContent:
		return newMissingError(message)
	case status.StatusCode == http.StatusTooManyRequests:
		return &runtime.PullError{Kind: runtime.ErrRegistry, Reason: "allows no more pulls for now (rate limit)",
			Advice: "try again later, or save a login, which has a higher limit (berth admin registry login " + e.registry + " -u USER)"}
	}
	return &runtime.PullError{Kind: runtime.ErrRegistry, Reason: fmt.Sprintf("answers %.50s%s", status.Status, message), Advice: "try again later"}
}

// explainConnection describes a failed connection. Users must not explore the private network of the host, so a missing
// DNS name and a name with a forbidden address get the same text. The exception is e.isKnown: Docker Hub, a configured
// registry, or a registry with a saved login.
func (e *endpoint) explainConnection(err error) *runtime.PullError {
	var invalid x509.CertificateInvalidError
	var timeout net.Error
	reason, advice := "", ""
	switch {
	case hasType[*net.DNSError](err) && e.isKnown:
		reason, advice = "its name can't be resolved", "check the network and the DNS of the node, or "+adviceImport
	case hasType[*net.DNSError](err), errors.Is(err, errForbidden):
		reason, advice = "its name has no public address", "check the name and the node's DNS. A registry in a private network needs a login "+
			"(berth admin registry login HOST -u USER), or a [[registry]] with its host and port in the daemon's configuration"
	case errors.Is(err, syscall.ECONNREFUSED):
		reason, advice = "nothing listens there", "check the port, and that the registry runs"
	case hasType[x509.UnknownAuthorityError](err):
		reason, advice = "its certificate is signed by an authority that this node doesn't trust", "set ca_file"+adviceSettings
	case hasType[x509.HostnameError](err):
		reason, advice = "its certificate is for another name", "check the name"
	case errors.As(err, &invalid):
		reason, advice = "its certificate isn't valid: "+invalid.Error(), "check the registry, and the clock of this node"
	case hasType[tls.RecordHeaderError](err), strings.Contains(err.Error(), "HTTP response to HTTPS client"):
		reason, advice = "it doesn't speak TLS", "if that is right, set plain_http"+adviceSettings
	case errors.Is(err, errRedirect):
		reason, advice = "it "+errRedirect.Error(), "check the registry"
	case errors.As(err, &timeout) && timeout.Timeout():
		reason, advice = "it doesn't answer in time", "check the network, and whether this node needs a proxy"
	default:
		reason, advice = withoutURL(err).Error(), "check the network, and that it is a registry"
	}
	return &runtime.PullError{Kind: runtime.ErrRegistry, Reason: "can't be reached: " + reason, Advice: advice}
}

// withoutURL returns the cause of an error of the HTTP client without the URL of the request.
func withoutURL(err error) error {
	if request, ok := errors.AsType[*url.Error](err); ok {
		err = request.Err
	}
	if dial, ok := errors.AsType[*net.OpError](err); ok {
		err = dial.Err
	}
	return err
}

// hasType reports whether err is or wraps an error of the type E.
func hasType[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}
